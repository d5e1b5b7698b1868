package session

import (
	"sort"
	"strings"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// PubrecResult says what the caller must do after a PUBREC.
type PubrecResult uint8

const (
	// PubrecUnknown: there is no such exchange. Answer PUBREL with 0x92.
	PubrecUnknown PubrecResult = iota
	// PubrecRelease: call Link.Release, and Released when that is committed. For a transient
	// session call Released at once.
	PubrecRelease
	// PubrecFinished: the client has refused the message. Call Link.Ack. The message is not
	// sent again and its identifier is free ([MQTT-4.3.3-9], [MQTT-4.4.0-2]).
	PubrecFinished
	// PubrecAgain: PUBREL was sent before. Send it again.
	PubrecAgain
	// PubrecWait: do nothing. Either the release is being committed, or Next will return its
	// PUBREL. Or the client answers late to a PUBLISH of an earlier connection, which this
	// connection has not sent again yet. After a PUBREL with 0x92 the client would treat the
	// repeated PUBLISH as a new message.
	PubrecWait
)

// Puback finishes the QoS 1 delivery with this Packet Identifier and returns its Seq for
// Link.Ack. If no such PUBLISH is in flight, it changes nothing and returns false.
func (o *Outbound) Puback(id uint16) (seq uint64, ok bool) {
	e := o.findID(id)
	if e == nil || e.QoS != 1 || e.stage != published {
		return 0, false
	}
	seq = e.Seq
	o.finish(e)
	return seq, true
}

// Pubrec records a PUBREC; failed means a Reason Code ≥ 0x80. seq is valid with PubrecRelease
// and PubrecFinished.
func (o *Outbound) Pubrec(id uint16, failed bool) (seq uint64, r PubrecResult) {
	e := o.findID(id)
	if e == nil {
		return 0, o.pubrecWithoutEntry(id)
	}
	if e.QoS != 2 {
		return 0, PubrecUnknown
	}
	switch e.stage {
	case published:
	case releasing, released:
		return 0, PubrecWait
	case completing:
		return 0, PubrecAgain
	case queued:
		if e.Seq <= o.sentHi {
			return 0, PubrecWait
		}
		return 0, PubrecUnknown
	default:
		return 0, PubrecUnknown
	}
	seq = e.Seq
	if failed {
		o.finish(e)
		return seq, PubrecFinished
	}
	e.stage = releasing
	o.forget(e)
	e.Message, e.Identifiers = nil, nil
	o.pubrels.push(seq)
	return seq, PubrecRelease
}

// pubrecWithoutEntry returns the result for a PUBREC whose entry is not here. An earlier connection may
// have sent it, and the shard may still deliver it to this one.
func (o *Outbound) pubrecWithoutEntry(id uint16) PubrecResult {
	back := distance(id, PacketID(o.sentHi))
	if o.sentHi > o.lastSeq+back {
		return PubrecWait
	}
	return PubrecUnknown
}

// Released records that the release of seq is committed. Next returns its PUBREL
// ([MQTT-4.3.3-4]) after the PUBRELs for earlier PUBRECs.
func (o *Outbound) Released(seq uint64) {
	if e := o.find(seq); e != nil && e.stage == releasing {
		e.stage = released
	}
}

// Pubcomp finishes the QoS 2 delivery with this Packet Identifier and returns its Seq for
// Link.Ack, whatever the Reason Code was. If no PUBREL with this identifier was sent, it
// changes nothing and returns false.
func (o *Outbound) Pubcomp(id uint16) (seq uint64, ok bool) {
	e := o.findID(id)
	if e == nil || e.stage != completing {
		return 0, false
	}
	seq = e.Seq
	o.finish(e)
	return seq, true
}

// Discard finishes the delivery seq, which Next returned as PUBLISH but the caller did not
// write: it has expired, or it is larger than the client's Maximum Packet Size
// ([MQTT-3.1.2-25]). Do not discard an expired Send with Dup set: its exchange has begun
// ([MQTT-4.3.3-7]).
func (o *Outbound) Discard(seq uint64) {
	if e := o.find(seq); e != nil && e.stage == published {
		o.finish(e)
	}
}

// DropPayload frees the payload of the message seq, which Next has returned, because the session's shard still
// has it.
func (o *Outbound) DropPayload(seq uint64) {
	e := o.find(seq)
	if e == nil || e.stage != published {
		return
	}
	m := e.Message
	o.forget(e)
	e.Message = &shoalpb.Message{ // the strings may share their memory with the payload
		Topic: strings.Clone(m.Topic), Publisher: strings.Clone(m.Publisher), Qos: m.Qos, Retain: m.Retain, ExpiryMs: m.ExpiryMs,
	}
	o.contentBytes += ContentBytes(&e.Delivery)
}

// Unacknowledged returns the message with a Packet Identifier, nil if there is none, or if it is
// not needed any more because PUBREC has arrived.
func (o *Outbound) Unacknowledged(id uint16) *shoalpb.Message {
	if e := o.findID(id); e != nil {
		return e.Message
	}
	return nil
}

// DropOldest drops the oldest queued message that does not have Value set, and returns it. ok is false if there is
// none.
func (o *Outbound) DropOldest() (d Delivery, ok bool) {
	if o.queued == 0 {
		return d, false
	}
	e := o.nextQueued()
	if e.Value {
		if e = o.oldestDroppable(); e == nil {
			return d, false
		}
	}
	d = e.Delivery
	o.countQueued(&d, -1)
	o.retire(e)
	return d, true
}

// oldestDroppable returns the first queued entry that does not have Value set, nil if there is none.
func (o *Outbound) oldestDroppable() *entry {
	n := o.entries.len()
	for i := max(o.unsent, sort.Search(n, func(i int) bool { return o.entries.at(i).Seq >= o.droppable })); i < n; i++ {
		if e := o.entries.at(i); e.stage == queued && !e.Value {
			o.droppable = e.Seq
			return e
		}
	}
	o.droppable = o.lastSeq + 1
	return nil
}

// Withdraw removes the queued messages for which wanted returns true, and returns them in the
// order of Seq.
func (o *Outbound) Withdraw(wanted func(*Delivery) bool) (list []Delivery) {
	for i := o.unsent; i < o.entries.len(); i++ {
		if e := o.entries.at(i); e.stage == queued && wanted(&e.Delivery) {
			list = append(list, e.Delivery)
		}
	}
	for i := range list {
		o.countQueued(&list[i], -1)
		o.retire(o.find(list[i].Seq))
	}
	return list
}

// finish ends an exchange and frees its place in the window.
func (o *Outbound) finish(e *entry) {
	o.inFlight--
	o.retire(e)
}

// retire marks an entry as finished and frees its memory.
func (o *Outbound) retire(e *entry) {
	o.forget(e)
	o.ids.release(e)
	*e = entry{Delivery: Delivery{Seq: e.Seq}, stage: finished}
	o.finished++
	for o.entries.len() > 0 && o.entries.at(0).stage == finished {
		o.entries.pop()
		o.finished--
		o.unsent = max(o.unsent-1, 0)
	}
	if o.finished > maxFinishedGaps && o.finished > o.entries.len()/2 {
		o.compact()
	}
}

// compact removes finished entries between unfinished ones. Otherwise one message that the
// client never answers would make the ring grow with every later message. It visits at most
// twice as many entries as have finished since the last call.
func (o *Outbound) compact() {
	kept, unsent := 0, 0
	for i := range o.entries.len() {
		e := o.entries.at(i)
		if e.stage == finished {
			continue
		}
		if i < o.unsent {
			unsent++
		}
		*o.entries.at(kept) = *e
		kept++
	}
	o.entries.truncate(kept)
	o.unsent, o.finished = unsent, 0
}

// find returns the entry seq, nil if it is not here. Without gaps its index follows from seq;
// gaps only make the index smaller.
func (o *Outbound) find(seq uint64) *entry {
	if o.entries.len() == 0 || seq < o.entries.at(0).Seq {
		return nil
	}
	i := int(min(seq-o.entries.at(0).Seq, uint64(o.entries.len()-1)))
	if o.entries.at(i).Seq > seq {
		i = sort.Search(i, func(i int) bool { return o.entries.at(i).Seq >= seq })
	}
	if e := o.entries.at(i); e.Seq == seq {
		return e
	}
	return nil
}

// distance returns the number of steps from the identifier from to the identifier to, with wraparound.
func distance(from, to uint16) uint64 {
	return uint64(int(to)-int(from)+packetIDs) % packetIDs
}
