package topics

import (
	"iter"
	"time"

	"github.com/shoalmq/shoal/broker/topic"
)

// A tenant sees nothing that was observed or read before it was added: its mountpoint may have been somebody else's.

// createdAt returns the zero time for the operator.
func createdAt(ns *topic.Namespace) time.Time {
	if ns == nil {
		return time.Time{}
	}
	return time.UnixMicro(int64(ns.CreatedUs))
}

// recount counts a topic for a tenant that was added after its first message. Taps report only totals, so it begins when the tenant
// first lists the topic, with the last message.
type recount struct {
	counter
	from int64 // the time of that message, in Unix milliseconds
}

// stateSince returns what is known of a topic from a time on, without its name.
func (x *index) stateSince(t *topicState, created time.Time) (own topicState) {
	if t.retainedIn >= created.UnixMicro() {
		own.retainedIn = t.retainedIn
	}
	from := created.UnixMilli()
	if t.lastAt < from {
		return own
	}
	if own.counter, own.lastFrom = t.counter, t.lastFrom; t.firstAt >= from {
		return own
	}
	if t.recount == nil {
		t.recount, x.room = new(recount), x.room-countBytes
	}
	if t.recount.from < from {
		*t.recount = recount{counter{messages: 1}, t.lastAt}
	}
	own.counter = t.recount.counter
	return own
}

// belowInTenant is below with the names of a tenant, if ns is not nil. Each topic is valid only until the next one.
func (x *index) belowInTenant(branch string, ns *topic.Namespace) iter.Seq[*topicState] {
	if ns == nil {
		return x.below(branch)
	}
	branches := []string{ns.Mount(branch)}
	if branch == "" {
		branches = []string{topic.JoinTenant(ns.Tenant, ""), ns.Mountpoint}
	}
	return func(yield func(*topicState) bool) {
		var own topicState
		created := createdAt(ns)
		for _, b := range branches {
			for t := range x.below(b) {
				name, ok := ns.Unmount(t.name)
				if !ok {
					continue
				}
				own = x.stateSince(t, created)
				if own.name = name; (own.messages > 0 || own.retainedIn != 0) && !yield(&own) {
					return
				}
			}
		}
	}
}
