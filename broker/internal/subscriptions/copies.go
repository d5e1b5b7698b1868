package subscriptions

import (
	"cmp"
	"slices"
)

// Copies are the copies of a message for a session with overlapping subscriptions ([MQTT-3.3.4-5]): one for all
// subscriptions without a Subscription Identifier, then one for each of the others, ascending by identifier.
type Copies[S any] []Copy[S]

// Copy is one of Copies.
type Copy[S any] struct {
	Target[S]
	// id and filter are those of its subscription; zero for the subscriptions without an identifier.
	id     uint32
	filter string
}

// IsFor reports whether copy i is for the subscription with a filter that matches the message.
func (c Copies[S]) IsFor(i int, filter string) bool {
	if c[i].id != 0 {
		return c[i].filter == filter
	}
	return !slices.ContainsFunc(c, func(other Copy[S]) bool { return other.filter == filter })
}

func (c *Copies[S]) add(sub *subscription[S]) {
	next := Copy[S]{Target: Target[S]{To: sub.session}}
	if sub.ID != 0 {
		next.id, next.filter = sub.ID, sub.group.filter
	}
	i, known := slices.BinarySearchFunc(*c, next, func(a, b Copy[S]) int {
		return cmp.Or(cmp.Compare(a.id, b.id), cmp.Compare(a.filter, b.filter))
	})
	if !known {
		*c = slices.Insert(*c, i, next)
	}
	(*c)[i].add(&sub.Subscription, known)
}
