package session

import "sort"

// A message that the client leaves open keeps its Packet Identifier, which no other gets meanwhile ([MQTT-2.2.1-4]). For a
// durable session the shard leaves out the numbers that have this identifier. For a transient one, Outbound leaves out
// the identifier.

// identifiers finds the entry of a Packet Identifier. The newest entries form a run, within which identifiers follow from
// numbers and do not repeat. Only a client that leaves a message open for a whole round has entries before the run.
type identifiers struct {
	// runFrom is a lower bound for the run. Its entries have the identifier PacketID(Seq + leftOut).
	runFrom, leftOut uint64
	// earlier has the Seq of the unfinished entries before the run; nil if there are none.
	earlier map[uint16]uint64
}

// release frees the identifier of an entry that is finished.
func (x *identifiers) release(e *entry) {
	if e.Seq >= x.runFrom || x.earlier[e.id] != e.Seq {
		return
	}
	if delete(x.earlier, e.id); len(x.earlier) == 0 {
		x.earlier = nil
	}
}

// hold gives an entry before the run its identifier, unless another one has it.
func (x *identifiers) hold(e *entry) {
	if x.earlier == nil {
		x.earlier = map[uint16]uint64{}
	}
	if x.earlier[e.id] == 0 {
		x.earlier[e.id] = e.Seq
	}
}

// runStart returns the first number of the run. There must be an entry.
func (o *Outbound) runStart() uint64 { return max(o.ids.runFrom, o.entries.at(0).Seq) }

// beginRun begins a new run with seq. All unfinished entries before it have identifiers.
func (o *Outbound) beginRun(seq uint64) {
	n := o.entries.len()
	for i := sort.Search(n, func(i int) bool { return o.entries.at(i).Seq >= o.ids.runFrom }); i < n && o.entries.at(i).Seq < seq; i++ {
		if e := o.entries.at(i); e.stage != finished {
			o.ids.hold(e)
		}
	}
	o.ids.runFrom = seq
}

// nextID adds seq to the run, and returns its identifier there. An entry before the run may have it, too.
func (o *Outbound) nextID(seq uint64) uint16 {
	if o.entries.len() > 0 && seq-o.runStart() >= packetIDs {
		o.beginRun(seq)
	}
	return PacketID(seq + o.ids.leftOut)
}

// freeID returns an unused identifier for the next message of a transient session, 0 if it has to wait.
func (o *Outbound) freeID(seq uint64) uint16 {
	id := o.nextID(seq)
	if o.ids.earlier == nil || o.ids.earlier[id] == 0 {
		return id
	}
	if o.inFlight > maxLeftOut {
		return 0
	}
	for o.beginRun(seq); o.ids.earlier[id] != 0; id = PacketID(seq + o.ids.leftOut) {
		o.ids.leftOut++
	}
	return id
}

// claimID reports whether the first queued entry has an identifier that no earlier one has. An entry of a durable session
// waits only if its shard has removed that earlier one, and the connection is about to be closed for it.
func (o *Outbound) claimID(e *entry) bool {
	switch {
	case e.id == 0:
		e.id = o.freeID(e.Seq)
		return e.id != 0
	case e.Seq < o.ids.runFrom:
		o.ids.hold(e)
		return o.ids.earlier[e.id] == e.Seq
	}
	return o.ids.earlier == nil || o.ids.earlier[e.id] == 0
}

// findID returns the entry with this Packet Identifier, nil if there is none.
func (o *Outbound) findID(id uint16) *entry {
	if o.entries.len() == 0 || id == 0 {
		return nil
	}
	if seq := o.ids.earlier[id]; seq != 0 {
		return o.find(seq)
	}
	first := o.runStart()
	return o.find(first + distance(PacketID(first+o.ids.leftOut), id))
}
