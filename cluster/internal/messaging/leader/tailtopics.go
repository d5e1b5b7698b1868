package leader

import (
	"math"
	"strings"

	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/internal/state/spool"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// inTail marks a QueueTopics.Last that is the next offset in a tail, and not the number of an entry.
const inTail = 1 << 63

// readTailTopics is readTopics for one block of a tail.
func (l *Lead) readTailTopics(client string, offset uint64) *shoalpb.QueueTopics {
	t := &shoalpb.QueueTopics{}
	var tail shard.Tail
	var ok bool
	l.shard.replica.Read(func(m *Machine) {
		_, t.Crowded = m.QueueEnd(client)
		tail, ok = m.Tail(client)
	})
	if !ok || offset > tail.End { // that tail has ended, so the search begins again
		return t
	}
	offset = tail.Seek(offset)
	if t.Last = inTail | offset; offset == tail.End {
		return t
	}
	b, err := ReadBlock(l.shard.replica, tail.ID, offset)
	if err != nil { // the node asks again
		return t
	}
	_, data, _ := spool.Split(b.Data, int(offset-b.From), math.MaxInt)
	seen := map[string]bool{}
	err = spool.Scan(data, func(r *spool.Record) error {
		if name := r.Message.Topic; !r.IsErased() && !seen[name] {
			seen[name], t.Names = true, append(t.Names, strings.Clone(name))
		}
		return nil
	})
	if err == nil {
		t.Last, t.More = inTail|b.To, b.To < tail.End
	}
	return t
}
