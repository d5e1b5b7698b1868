package leader

import (
	"maps"
	"slices"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/internal/state/spool"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// setAsidePageBytes bounds the messages of one answer to an operator. The last one may exceed it.
const setAsidePageBytes = 1 << 20

// setAsidePage collects up to limit set-aside messages with numbers above after.
type setAsidePage struct {
	after uint64
	limit int

	entries []*shoalpb.ConnectorEntry
	size    int
	evicted map[uint64]*shoalpb.ConnectorEntry // by the number of the message
	// tail is empty unless the page reaches into it. Its numbers follow headEnd.
	tail    shard.Tail
	headEnd uint64
}

func (p *setAsidePage) isFull() bool { return len(p.entries) >= p.limit || p.size >= setAsidePageBytes }

// readHead does the part that needs the shard's lock.
func (p *setAsidePage) readHead(m *Machine, client string, now uint64) {
	p.evicted = map[uint64]*shoalpb.ConnectorEntry{}
	m.Queued(client, p.after, p.limit, now, func(d session.Delivery, at shard.Stored) {
		if p.isFull() {
			return
		}
		e := &shoalpb.ConnectorEntry{Seq: d.Seq, Message: d.Message}
		if p.entries, p.size = append(p.entries, e), p.size+at.Size; at.Body != 0 {
			p.evicted[at.Body] = e
		}
	})
	if !p.isFull() {
		p.tail, _ = m.Tail(client)
		p.headEnd, _ = m.QueueEnd(client)
	}
}

// loadEvicted reads the messages of the head that have left memory. It returns false if one is gone.
func (p *setAsidePage) loadEvicted(s *ledShard) bool {
	if len(p.evicted) == 0 {
		return true
	}
	found := s.loadMessages(slices.Collect(maps.Keys(p.evicted)))
	for number, e := range p.evicted {
		e.Message = found[number].Message
	}
	return len(found) == len(p.evicted)
}

// readTail fills the rest of the page. It reads no block that has only removed records.
func (p *setAsidePage) readTail(s *ledShard) error {
	t := &p.tail
	for offset := t.Seek(t.Cursor + max(p.after, p.headEnd) - p.headEnd); offset < t.End && !p.isFull(); offset = t.Seek(offset) {
		if shard.IsRemoved(t.Marks, offset) {
			offset++
			continue
		}
		block, err := ReadBlock(s.replica, t.ID, offset)
		if err != nil {
			return err
		}
		_, data, _ := spool.Split(block.Data, int(offset-block.From), len(block.Data))
		for ; offset < min(block.To, t.End) && !p.isFull(); offset++ {
			var r spool.Record
			if r, data, err = spool.Decode(data); err != nil {
				return err
			}
			if !r.IsErased() && !shard.IsRemoved(t.Marks, offset) {
				p.entries = append(p.entries, &shoalpb.ConnectorEntry{Seq: p.headEnd + 1 + offset - t.Cursor, Message: r.Message})
				p.size += r.Size()
			}
		}
	}
	return nil
}
