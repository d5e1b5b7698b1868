package outbox

import (
	"slices"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file has the methods by which a leader reads entries to send, and finds out which are
// unanswered.

// command returns the command for the entry's target, with message expiry as of now.
func (e Entry) command(now uint64) *shoalpb.Command {
	switch {
	case e.Route != nil:
		return &shoalpb.Command{Route: e.Route}
	case e.Retain:
		return &shoalpb.Command{Retain: &shoalpb.Retain{Message: e.Body.Remaining(now)}}
	}
	return &shoalpb.Command{Append: &shoalpb.Append{Message: e.Body.Remaining(now), Picks: e.Picks}}
}

// Targets visits all targets in order of (group, node, boot), with the number of their
// entries. A target is shared: read only.
func (s *Set) Targets(yield func(t *shoalpb.Target, entries int) bool) {
	for _, o := range s.list {
		if !yield(o.target, len(o.entries)) {
			return
		}
	}
}

// Missing is a command whose message has left memory.
type Missing struct {
	// Index is the index of the command, Body the number of its message.
	Index int
	Body  uint64
}

// Read returns unanswered entries for a target as commands, without gaps, beginning with
// the oldest one after the number after. It returns at least one if there is any, then as
// many as fit into maxBytes. first is the number of the first one. Messages contain the
// rest of their Message Expiry Interval at now. missing lists the commands whose message
// has left memory.
func (s *Set) Read(t *shoalpb.Target, after uint64, maxBytes int, now uint64) (first uint64, commands []*shoalpb.Command, missing []Missing) {
	o := s.Find(t)
	if o == nil {
		return 0, nil, nil
	}
	first = max(after+1, o.base)
	for n := first; n < o.next(); n++ {
		e := o.entries[n-o.base]
		if maxBytes -= e.bytes(); maxBytes < 0 && n > first {
			break
		}
		if e.Body != nil && e.Body.Message == nil {
			missing = append(missing, Missing{len(commands), e.Body.Seq})
		}
		commands = append(commands, e.command(now))
	}
	return first, commands, missing
}

// StoredAt returns when the message of an unanswered entry was stored.
func (s *Set) StoredAt(t *shoalpb.Target, n uint64) uint64 {
	o := s.Find(t)
	return o.entries[n-o.base].Body.At
}

// Mark records which retained messages were in the outboxes at some time.
type Mark map[*Outbox]uint64 // the number of the last entry with a retained message

// Mark returns the mark for the present contents of the outboxes.
func (s *Set) Mark() Mark {
	m := Mark{}
	for _, o := range s.list {
		if len(o.entries) > 0 && o.lastRetained >= o.base {
			m[o] = o.lastRetained
		}
	}
	return m
}

// Retained returns how many retained messages were pushed to the outboxes since the process began.
func (s *Set) Retained() uint64 { return s.retainedCount }

// HasAnswered reports whether the targets have answered all retained messages that were in
// the outboxes at a mark. answered returns the last number that a target is known to have answered, also if its entries
// are still there.
func (s *Set) HasAnswered(m Mark, answered func(*shoalpb.Target) uint64) bool {
	for _, o := range s.list {
		if last, marked := m[o]; marked && o.base <= last && answered(o.target) < last {
			return false
		}
	}
	return true
}

// Size returns the number of entries in all outboxes, and their size in bytes.
func (s *Set) Size() (entries, bytes int) {
	for _, o := range s.list {
		entries += len(o.entries)
		bytes += o.bytes
	}
	return entries, bytes
}

// Entries visits the entries of all outboxes, in order.
func (s *Set) Entries(yield func(Entry) bool) {
	for _, o := range s.list {
		for _, e := range o.entries {
			if !yield(e) {
				return
			}
		}
	}
}

// Await returns a function that reports whether all present entries have left their outboxes.
func (s *Set) Await() (isDone func() bool) {
	ends := map[*Outbox]uint64{}
	for _, o := range s.list {
		ends[o] = o.next()
	}
	return func() bool { return !slices.ContainsFunc(s.list, func(o *Outbox) bool { return o.base < ends[o] }) }
}
