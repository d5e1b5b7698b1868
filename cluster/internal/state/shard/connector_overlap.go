package shard

import (
	"encoding/binary"
	"hash/fnv"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	names "github.com/shoalmq/shoal/broker/history"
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

// overlapping returns the former reader of s that has no end yet, or nil.
func (s *session) overlapping() *shoalpb.Subscription {
	if list := s.readers().All(); s.holdsTail() && list[len(list)-1].History.End == nil {
		return list[len(list)-1]
	}
	return nil
}

// noteOverlap must be called for each message that subscriptions bring.
func (m *machine) noteOverlap(s *session, message *shoalpb.Message) {
	o := s.connector().GetOverlap()
	if o == nil || s.overlapping() == nil || len(o.Copies) >= maxOverlapCopies {
		return
	}
	m.touch(s)
	ticks := (max(m.now.Clock, o.BeginAt) - o.BeginAt) / copyTickMs
	o.Copies = append(o.Copies, hashOfCopy(message)|min(ticks, copyTime))
}

// endOverlap gives the former reader its end. The caller has touched s.
func (m *machine) endOverlap(s *session, mark *shoalpb.HistoryMark) {
	if s.overlapping() == nil {
		return
	}
	c := proto.CloneOf(s.overlapping().History)
	if c.End = new(uint64(math.MaxUint64)); mark.GetId() != 0 && mark.Id == c.Id {
		c.End = new(mark.End)
	}
	s.extra.readers.Move(s.overlapping().Filter, c)
	if o := s.connector().Overlap; o != nil {
		o.Copies = unambiguous(o.Copies)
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

// takeOverlap reports whether the subscriptions of s have queued a message of a page. Each copy stands for one message. The
// caller has touched s.
func (s *session) takeOverlap(message *shoalpb.Message) bool {
	o := s.connector().GetOverlap()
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
