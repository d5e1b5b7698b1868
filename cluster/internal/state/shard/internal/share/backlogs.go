package share

import (
	"iter"
	"maps"
	"slices"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
)

// Backlogs remembers which queues have messages that other members could get, so that the leader need not search. It may differ
// between replicas, so no change of the replicated state may depend on it. S names a session.
type Backlogs[S comparable] struct {
	unsent map[S]Unsent
	// scans has the sessions for which Scan has found something.
	scans map[S]scan
}

// Unsent has the groups of which a queue may have unsent entries; nil if they are not known. The value is false if other
// members have passed all those entries on.
type Unsent map[string]bool

// scan is what only a look at each entry of a queue tells.
type scan struct {
	left []string
	held []Held
}

// Held are messages of a group that a session may have been sent before it went offline.
type Held struct {
	Client, Share string
	// QoS1 may go to other members, with Relieve.Sent. QoS2 never may ([MQTT-4.8.2-4]).
	QoS1, QoS2 int
}

// NewBacklogs returns Backlogs that know no queue.
func NewBacklogs[S comparable]() *Backlogs[S] {
	return &Backlogs[S]{unsent: map[S]Unsent{}, scans: map[S]scan{}}
}

// Unsent visits the sessions that may have unsent entries, in no order. The values are read only.
func (b *Backlogs[S]) Unsent() iter.Seq2[S, Unsent] { return maps.All(b.unsent) }

// Len counts those sessions.
func (b *Backlogs[S]) Len() int { return len(b.unsent) }

// NoteUnsent records that s has such entries, by what has happened to its queue.
func (b *Backlogs[S]) NoteUnsent(s S, x backlog.Touched) {
	if groups, known := b.unsent[s]; !known || x.Unknown {
		b.unsent[s] = nil
	} else if groups != nil {
		groups[x.Share] = true
	}
}

// ForgetUnsent reverses NoteUnsent.
func (b *Backlogs[S]) ForgetUnsent(s S) { delete(b.unsent, s) }

// NoteRelieved records what a Relieve for one group has left in the head of a queue. Otherwise the leader would propose the
// same again, as long as a member is connected. It keeps left.
func (b *Backlogs[S]) NoteRelieved(s S, h backlog.Handle, name string, left Unsent) {
	known := b.unsent[s]
	for _, mark := range h.TailShares() {
		if mark.Share != name && (known == nil || known[mark.Share]) {
			left[mark.Share] = true
		}
	}
	if b.unsent[s] = left; len(left) == 0 && !h.Attached {
		delete(b.unsent, s)
	}
}

// Scan looks at each shared entry in the head of a queue. hasOwner says that a connection has the session, even a dead one.
func (b *Backlogs[S]) Scan(s S, h backlog.Handle, hasOwner bool) {
	if delete(b.scans, s); h.Len() == 0 || h.Role == backlog.Leftover {
		return
	}
	_, client, _ := h.Row.Key()
	x := scan{left: h.LeftShares()}
	left, held := map[string]bool{}, map[string]int{} // the latter has indexes of x.held, from 1
	for _, name := range x.left {
		left[name] = true
	}
	for seq, r := h.Next(0, true); r != nil; seq, r = h.Next(seq+1, true) {
		name := r.From.ShareName()
		if !left[name] && !h.Shares.Has(name) {
			x.left, left[name] = append(x.left, name), true
		}
		if hasOwner || seq > h.SentHi() || r.Flag.QoS() == 0 || r.Flag&queue.Released != 0 {
			continue
		}
		if held[name] == 0 {
			x.held = append(x.held, Held{Client: client, Share: name})
			held[name] = len(x.held)
		}
		if count := &x.held[held[name]-1]; r.Flag.QoS() == 1 {
			count.QoS1++
		} else {
			count.QoS2++
		}
	}
	if len(x.left)+len(x.held) > 0 {
		b.scans[s] = x
	}
}

// HasScans reports whether Left or Held returns anything for any session.
func (b *Backlogs[S]) HasScans() bool { return len(b.scans) > 0 }

// Left returns the groups of which s may have messages, although it is no member.
func (b *Backlogs[S]) Left(s S) []string { return b.scans[s].left }

// NoteLeft must come before s gets an entry of such a group.
func (b *Backlogs[S]) NoteLeft(s S, name string) {
	if x := b.scans[s]; !slices.Contains(x.left, name) {
		x.left = append(x.left, name)
		b.scans[s] = x
	}
}

// Held visits what sessions without a connection may have been sent, in no order.
func (b *Backlogs[S]) Held(yield func(S, Held) bool) {
	for s, x := range b.scans {
		for _, h := range x.held {
			if !yield(s, h) {
				return
			}
		}
	}
}
