package backlog

import (
	"cmp"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// An operator may set the limits of an offline client's queue. Those of the client's next Open then wait until the queue is below
// them, or they would refuse new messages while the client works off what the operator has saved.

// SetOperatorLimits changes the limits that c names.
func (st *Store) SetOperatorLimits(h Handle, c *shoalpb.SetQueueLimits) {
	own := h.own()
	l := cmp.Or(own.Row(), new(shoalpb.QueueLimits))
	if c.Messages != nil {
		l.Messages = *c.Messages
	}
	if c.Bytes != nil {
		l.Bytes = *c.Bytes
	}
	if c.Policy != nil {
		l.Policy = *c.Policy
	}
	st.touch(h)
	if t := h.tail(); t != nil { // or dropExcess would shorten it to the new limits
		t.overLimit = false
	}
	x := h.ensureMore()
	x.laterLimits = cmp.Or(x.laterLimits, own)
	st.SetLimits(h, l)
	st.listUnknown(h)
}

// takeLimits takes the limits of a new connection.
func (st *Store) takeLimits(h Handle, l *shoalpb.QueueLimits) {
	if st.touch(h); h.more == nil || h.more.laterLimits == nil {
		h.set(st.keepInherited(h, st.intern(l)), h.tail())
		return
	}
	h.more.laterLimits = st.intern(l)
	h.set(h.own(), h.tail()) // other entries may expire
	st.EndOperatorLimits(h)
}

// EndOperatorLimits puts the connection's limits in force, if the queue is below them.
func (st *Store) EndOperatorLimits(h Handle) {
	if h.more == nil || h.more.laterLimits == nil || !h.Attached {
		return
	}
	later := h.more.laterLimits
	entries, bytes := h.light()
	if later.Messages > 0 && h.Len()-entries >= later.Messages || later.Bytes > 0 && h.Bytes()-bytes >= later.Bytes {
		return
	}
	st.touch(h)
	h.more.laterLimits = nil
	h.set(st.keepInherited(h, later), h.tail())
}

// laterLimitsRow returns nil unless the limits are those of an operator.
func (q *Queue) laterLimitsRow() *shoalpb.QueueLimits {
	if q.more == nil || q.more.laterLimits == nil {
		return nil
	}
	return cmp.Or(q.more.laterLimits.Row(), new(shoalpb.QueueLimits))
}

func (st *Store) restoreLaterLimits(h Handle, row *shoalpb.QueueLimits) {
	if row != nil {
		h.ensureMore().laterLimits = st.intern(row)
	}
}
