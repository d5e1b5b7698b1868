package retained

import (
	"iter"
	"maps"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	shoalpb "github.com/shoalmq/shoal/proto"
)

const (
	// Scan limits how many topic levels one read visits, even if none of them matches. Apply waits during the read, for about a
	// millisecond.
	Scan = 4096
	// shortScan is the same limit for MayMatch. It must be above topic.MaxLevels, or a long filter would always seem to match.
	shortScan = 2 * topic.MaxLevels
)

// View reads a Store. Its methods may run at the same time as each other.
//
// Those that take a filter visit the topics that match it and come behind after, in order. They read a limited number. If more
// is set, call again with place as after.
type View struct{ st *Store }

// View returns the read-only side of the Store.
func (st *Store) View() View { return View{st} }

// Messages visits the messages that have not expired, with the rest of their Message Expiry Interval at now. They are read
// only. One that was evicted from memory is nil.
func (v View) Messages(filter, after string, now uint64, yield func(*shoalpb.Message, body.Stored) bool) (place string, more bool) {
	return v.st.topics.MatchNamesAfter(filter, after, Scan, func(_ string, r *register) bool {
		return r.body.IsExpired(now) || yield(r.body.Remaining(now), r.body.Stored())
	})
}

// Describe visits the same messages without their contents, so they need not be in memory.
func (v View) Describe(filter, after string, now uint64, yield func(*shoalpb.RegisterInfo) bool) (place string, more bool) {
	return v.st.topics.MatchNamesAfter(filter, after, Scan, func(_ string, r *register) bool {
		b := r.body
		if b.IsExpired(now) {
			return true
		}
		i := &shoalpb.RegisterInfo{Topic: r.topic, Bytes: uint64(b.Size), Qos: uint32(b.QoS), AgeMs: b.Age(now)}
		if b.Until != body.Never {
			i.ExpiresMs = new(b.Until - now)
		}
		return yield(i)
	})
}

// Bodies visits the bodies of the messages, also the expired ones. They are read only.
func (v View) Bodies(filter, after string, visit func(name string, b *body.Body)) (place string, more bool) {
	return v.st.topics.MatchNamesAfter(filter, after, Scan, func(_ string, r *register) bool {
		visit(r.topic, r.body)
		return true
	})
}

// MayMatch reports whether a filter may match a message. It looks only at a few topics, so it may return true although there is none.
func (v View) MayMatch(filter string) bool {
	found := false
	_, more := v.st.topics.MatchNamesAfter(filter, "", shortScan, func(string, *register) bool {
		found = true
		return false
	})
	return found || more
}

// WithControl returns the topics that have a control character, in no order.
func (v View) WithControl() iter.Seq[string] { return maps.Keys(v.st.withControl) }
