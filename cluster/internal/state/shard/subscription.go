package shard

import (
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// subscription is one session's subscription to one filter.
type subscription struct {
	session *session
	filter  *filter
	from    *queue.Origin // Subscription Identifier and Shared Subscription, or nil
	place   uint32        // index in filter.subs
	options options
}

// options are the Subscription Options in the bits of MQTT 5 §3.8.3.1.
type options uint8

const (
	optQoS               options = 3
	optNoLocal           options = 1 << 2
	optRetainAsPublished options = 1 << 3
	optRetainHandling            = 4 // a shift, not a mask
)

func optionsOf(s *shoalpb.Subscription) options {
	o := options(s.Qos&3) | options(s.RetainHandling&3)<<optRetainHandling
	if s.NoLocal {
		o |= optNoLocal
	}
	if s.RetainAsPublished {
		o |= optRetainAsPublished
	}
	return o
}

func (o options) qos() uint8 { return uint8(o & optQoS) }

// setIdentifier sets the Subscription Identifier, 0 for none.
func (sub *subscription) setIdentifier(identifier uint32) {
	sub.from = nil
	if identifier != 0 {
		sub.from = &queue.Origin{IDs: []uint32{identifier}}
	}
	if isShared(sub.filter.name) {
		if sub.from == nil {
			sub.from = &queue.Origin{}
		}
		sub.from.Share = sub.filter.name
	}
}

// originFor returns the origin of entries that sub's session gets because p has chosen it.
func (sub *subscription) originFor(p *shoalpb.Pick) *queue.Origin {
	if len(p.Passed) == 0 {
		return sub.from
	}
	return &queue.Origin{IDs: sub.from.IDs, Share: queue.PickText(p)}
}

// row returns the subscription as the client requested it.
func (sub *subscription) row() *shoalpb.Subscription {
	s := &shoalpb.Subscription{
		Filter:            sub.filter.name,
		Qos:               uint32(sub.options.qos()),
		NoLocal:           sub.options&optNoLocal != 0,
		RetainAsPublished: sub.options&optRetainAsPublished != 0,
		RetainHandling:    uint32(sub.options>>optRetainHandling) & 3,
	}
	if ids := sub.from.List(); ids != nil {
		s.Identifier = ids[0]
	}
	return s
}

// subscriptions are the subscriptions of one session, ascending by filter.
type subscriptions []*subscription

// find returns the index of a filter.
func (subs subscriptions) find(filter string) (int, bool) {
	return slices.BinarySearchFunc(subs, filter, func(sub *subscription, f string) int {
		return strings.Compare(sub.filter.name, f)
	})
}

// Has implements backlog.Shares.
func (subs *subscriptions) Has(filter string) bool {
	_, has := subs.find(filter)
	return has
}

// countWith returns how many subscriptions there would be with added. It may be too high: a new
// filter that occurs twice in added counts twice.
func (subs subscriptions) countWith(added []*shoalpb.Subscription) int {
	n := len(subs)
	for _, sub := range added {
		if _, has := subs.find(sub.Filter); !has {
			n++
		}
	}
	return n
}

// withPrefix returns the subscriptions whose filters begin with prefix.
func (subs subscriptions) withPrefix(prefix string) (list []*shoalpb.Subscription) {
	first, _ := subs.find(prefix)
	for _, sub := range subs[first:] {
		if !strings.HasPrefix(sub.filter.name, prefix) {
			break
		}
		list = append(list, sub.row())
	}
	return list
}

// haveShared reports whether there are Shared Subscriptions. There may be thousands, and this is asked
// for each message.
func (subs subscriptions) haveShared() bool {
	first, _ := subs.find("$share/")
	return first < len(subs) && isShared(subs[first].filter.name)
}

// shared returns the Shared Subscriptions.
func (subs subscriptions) shared() subscriptions {
	first, _ := subs.find("$share/")
	end := first
	for end < len(subs) && isShared(subs[end].filter.name) {
		end++
	}
	return subs[first:end]
}

// isShared reports whether a valid filter is a Shared Subscription.
func isShared(filter string) bool { return strings.HasPrefix(filter, "$share/") }

// isInvalidSubscription reports whether a subscription has an invalid filter, or No Local on a Shared
// Subscription. The client's node should have refused it already.
func isInvalidSubscription(s *shoalpb.Subscription) bool {
	_, _, shared, err := topic.ParseShare(s.Filter)
	return shared && s.NoLocal || err != nil
}

// filter is a Topic Filter with durable subscribers in this shard.
type filter struct {
	name string
	subs []*subscription // in no order
	// qos1 and qos2 count the subs with that granted QoS.
	qos1, qos2 uint32
	// route is the outbox number of the latest route change, unless the filter is shared.
	route uint64
	statefile.Tracked
}

// qos returns the highest granted QoS.
func (f *filter) qos() uint8 {
	switch {
	case f.qos2 > 0:
		return 2
	case f.qos1 > 0:
		return 1
	}
	return 0
}

// count adds by to the number of subs with a granted QoS; by is ^0 to subtract one.
func (f *filter) count(qos uint8, by uint32) {
	switch qos {
	case 1:
		f.qos1 += by
	case 2:
		f.qos2 += by
	}
}

// add makes a subscription to f.
func (f *filter) add(s *session, o options) *subscription {
	sub := &subscription{session: s, filter: f, place: uint32(len(f.subs)), options: o}
	f.count(o.qos(), 1)
	f.subs = append(f.subs, sub)
	return sub
}

// remove removes a subscription from f.
func (f *filter) remove(sub *subscription) {
	f.count(sub.options.qos(), ^uint32(0))
	last := len(f.subs) - 1
	moved := f.subs[last]
	f.subs[sub.place], moved.place = moved, sub.place
	f.subs[last] = nil
	f.subs = f.subs[:last]
}

// Key implements statefile.Object.
func (f *filter) Key() (bucket, name string, number uint64) {
	return statefile.BucketFilters, f.name, 0
}

// Row implements statefile.Object.
func (f *filter) Row(statefile.Encoder) []byte {
	return statefile.Encode(&shoalpb.FilterRow{Route: f.route, Filter: statefile.NameInside(f.name)})
}
