package connector

import (
	"encoding/binary"
	"hash/fnv"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	names "github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/history"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// When subscriptions replace a history, both are in force for a moment, because no order joins their two shards. The former
// reader then leaves out the messages that the subscriptions have queued.
//
// Messages have no identity, so this goes by their contents. In doubt a message is written twice: leaving out one that
// only looks like a queued one would lose it.

const (
	// maxOverlapCopies bounds ConnectorOverlap.Copies to 4 MiB.
	maxOverlapCopies = 1 << 19
	// A copy is a hash, and in the bits of copyTime the ticks since the overlap began.
	copyTime   = 1<<16 - 1
	copyTickMs = 10
)

// hashOfCopy leaves the bits of copyTime free.
func hashOfCopy(m *shoalpb.Message) uint64 {
	h := fnv.New64a()
	for _, part := range [][]byte{[]byte(m.Topic), []byte(m.Publisher), m.Properties, m.Payload} {
		h.Write(part)
		h.Write(binary.BigEndian.AppendUint32(nil, uint32(len(part))))
	}
	return h.Sum64() &^ copyTime
}

// overlapping returns the former reader that has no end yet, or nil.
func (c *Connector) overlapping(rs history.Readers) *shoalpb.Subscription {
	if list := rs.All(); c.HoldsTail(rs) && list[len(list)-1].History.End == nil {
		return list[len(list)-1]
	}
	return nil
}

// IsOverlapping reports whether NoteQueued has to learn of the next message that subscriptions bring. c may be nil.
func (c *Connector) IsOverlapping(rs history.Readers) bool {
	o := c.stateOrNil().GetOverlap()
	return o != nil && c.overlapping(rs) != nil && len(o.Copies) < maxOverlapCopies
}

// NoteQueued records such a message.
func (c *Connector) NoteQueued(message *shoalpb.Message, now uint64) {
	o := c.state.Overlap
	ticks := (max(now, o.BeginAt) - o.BeginAt) / copyTickMs
	o.Copies = append(o.Copies, hashOfCopy(message)|min(ticks, copyTime))
}

// EndOverlap gives the former reader its end.
func (c *Connector) EndOverlap(rs *history.Readers, mark *shoalpb.HistoryMark) {
	r := c.overlapping(*rs)
	if r == nil {
		return
	}
	cursor := proto.CloneOf(r.History)
	if cursor.End = new(uint64(math.MaxUint64)); mark.GetId() != 0 && mark.Id == cursor.Id {
		cursor.End = new(mark.End)
	}
	rs.Move(r.Filter, cursor)
	if o := c.state.Overlap; o != nil {
		o.Copies = unambiguous(o.Copies)
	}
}

// NotePage must follow each page of a reader. c may be nil.
func (c *Connector) NotePage(rs history.Readers) {
	if c != nil && !c.HoldsTail(rs) {
		c.state.Overlap = nil
	}
}

// unambiguous returns the copies whose hashes occur once, ascending.
func unambiguous(copies []uint64) (list []uint64) {
	copies = slices.Sorted(slices.Values(copies))
	isLike := func(i, j int) bool { return 0 <= j && j < len(copies) && (copies[i]^copies[j])&^copyTime == 0 }
	for i := range copies {
		if !isLike(i, i-1) && !isLike(i, i+1) {
			list = append(list, copies[i])
		}
	}
	return list
}

// TakeOverlap reports whether the subscriptions have queued a message of a page. Each copy stands for one message. c may be nil.
func (c *Connector) TakeOverlap(message *shoalpb.Message) bool {
	o := c.stateOrNil().GetOverlap()
	if o == nil || message.History.Id != o.Begin.GetId() || message.History.Offset < o.Begin.GetEnd() {
		return false
	}
	hash := hashOfCopy(message)
	i, _ := slices.BinarySearch(o.Copies, hash)
	if i == len(o.Copies) || o.Copies[i]&^copyTime != hash || o.Copies[i]&copyTime == copyTime {
		return false
	}
	// A much later copy may be that of a repetition, which is beyond the reader's end.
	queuedUs := o.Begin.GetNowUs() + (o.Copies[i]&copyTime)*copyTickMs*1000
	if queuedUs > message.ReceivedUs+uint64(names.OverlapLag.Microseconds()) {
		return false
	}
	o.Copies[i] |= copyTime
	return true
}
