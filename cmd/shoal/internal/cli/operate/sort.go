package operate

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/cluster/report"
)

// orders are the values of a list's flag --sort. Texts sort in ascending order, and figures with the
// largest first.
type orders[T any] struct {
	byDefault string
	compare   map[string]func(a, b T) int
}

func ascending[T any](key func(T) string) func(a, b T) int {
	return func(a, b T) int { return strings.Compare(key(a), key(b)) }
}

func largestFirst[T any](key func(T) uint64) func(a, b T) int {
	return func(a, b T) int { return cmp.Compare(key(b), key(a)) }
}

var sessionOrders = orders[report.Session]{"client", map[string]func(a, b report.Session) int{
	"client":  ascending(func(s report.Session) string { return s.Client }),
	"node":    ascending(func(s report.Session) string { return s.Node }),
	"user":    ascending(func(s report.Session) string { return s.User }),
	"address": compareAddresses,
	"queued":  largestFirst(func(s report.Session) uint64 { return s.Queued }),
	"dropped": largestFirst(func(s report.Session) uint64 { return s.Dropped }),
}}

var subscriptionOrders = orders[report.Subscription]{"client", map[string]func(a, b report.Subscription) int{
	"client": ascending(func(s report.Subscription) string { return s.Client }),
	"filter": ascending(func(s report.Subscription) string { return s.Filter }),
}}

var retainedOrders = orders[report.Register]{"topic", map[string]func(a, b report.Register) int{
	"topic": ascending(func(r report.Register) string { return r.Topic }),
	"bytes": largestFirst(func(r report.Register) uint64 { return r.Bytes }),
	"age":   largestFirst(func(r report.Register) uint64 { return r.AgeSeconds }),
}}

// compareAddresses puts 10.0.0.9 before 10.0.0.10. Addresses that are no IP addresses come first.
func compareAddresses(a, b report.Session) int {
	x, _ := netip.ParseAddrPort(a.Address)
	y, _ := netip.ParseAddrPort(b.Address)
	return x.Compare(y)
}

func (o orders[T]) names() string { return strings.Join(slices.Sorted(maps.Keys(o.compare)), ", ") }

// check returns an error if name is neither "" nor an order.
func (o orders[T]) check(name string) error {
	if name != "" && o.compare[name] == nil {
		return fmt.Errorf("--sort %q: want one of %s", name, o.names())
	}
	return nil
}

// sort sorts by the named order, and then by the default one. A list without orders stays as it is.
func (o orders[T]) sort(list []T, name string) {
	if o.compare == nil {
		return
	}
	first, second := o.compare[cmp.Or(name, o.byDefault)], o.compare[o.byDefault]
	slices.SortStableFunc(list, func(a, b T) int { return cmp.Or(first(a, b), second(a, b)) })
}
