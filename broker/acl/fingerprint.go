package acl

import (
	"fmt"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/access"
)

// Fingerprint stands for the rules that are in force. It ignores comments, spelling, and order where
// that has no effect: within a list, and among neighbouring rules that all allow or all deny.
func (s *Set) Fingerprint() access.Fingerprint {
	r := s.rules.Load()
	if known := r.fingerprint.Load(); known != nil {
		return *known
	}
	items, run := []string{fmt.Sprint("default ", r.allow)}, 0
	for i := range r.rules {
		// A pattern also ends the list for clients with unsafe names, so its place matters.
		if i > 0 && (r.rules[i].deny != r.rules[i-1].deny || r.rules[i].pattern != r.rules[i-1].pattern) {
			run++
		}
		items = append(items, fmt.Sprint(run, " ", r.rules[i].meaning()))
	}
	f := access.NewFingerprint(items)
	f.Count-- // the default is no rule
	r.fingerprint.Store(&f)
	return f
}

// meaning returns the same text for rules that do the same. It omits conditions that are not set, so
// that a new kind of condition does not change the text of other rules.
func (r *rule) meaning() string {
	var b strings.Builder
	fmt.Fprintln(&b, r.deny, r.publish, r.receive, r.connect, r.pattern, r.literal)
	writeSet(&b, "filters", r.filters)
	writeSet(&b, "users", r.users)
	writeSet(&b, "clients", r.clients)
	writeSet(&b, "groups", r.groups)
	writeSet(&b, "certificates", r.certificates)
	writeSet(&b, "addresses", r.addresses)
	writeSet(&b, "listeners", r.listeners)
	for _, qos := range slices.Compact(slices.Sorted(slices.Values(r.qos))) {
		fmt.Fprintln(&b, "qos", int(qos))
	}
	if len(r.claims) > 0 {
		fmt.Fprintf(&b, "claims %q\n", r.claims) // fmt sorts the keys
	}
	if r.user != nil {
		fmt.Fprintf(&b, "user %q\n", *r.user)
	}
	if r.anonymous != nil {
		fmt.Fprintln(&b, "anonymous", *r.anonymous)
	}
	if r.retain != nil {
		fmt.Fprintln(&b, "retain", *r.retain)
	}
	return b.String()
}

func writeSet[T any](b *strings.Builder, name string, items []T) {
	if items == nil {
		return
	}
	texts := make([]string, len(items))
	for i, item := range items {
		texts[i] = fmt.Sprint(item)
	}
	slices.Sort(texts)
	fmt.Fprintf(b, "%s %q\n", name, slices.Compact(texts))
}
