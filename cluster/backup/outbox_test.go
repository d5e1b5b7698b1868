package backup

import (
	"testing"

	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestMessageInOutbox: a message of a Shared Subscription has left one shard for a member in another one. Until it has arrived,
// the outbox has its only copy. After a restore it is there once, whichever step the backup has seen.
func TestMessageInOutbox(t *testing.T) {
	t.Parallel()
	const share = "$share/g/t"
	for _, arrived := range []bool{false, true} {
		from := newShards(t, 2)
		member := "member"
		for from.of(member).group != 2 {
			member += "+"
		}
		conn, _ := from.open(member, 3600, nil)
		from.subscribe(member, conn, share)
		pass := &shoalpb.Command{Append: &shoalpb.Append{
			Message: &shoalpb.Message{Topic: "t", Qos: 1, Payload: []byte("m")}, Picks: []*shoalpb.Pick{{Share: share, Only: true}},
		}}
		from[0].do(pass) // it has no member, so the message is due
		from[0].apply(&shoalpb.Proposal{Dispatch: &shoalpb.Dispatch{Due: dueIDs(from[0])[0], Targets: []*shoalpb.Target{{Group: 2}}}})
		if left, sent := len(dueIDs(from[0])), from[0].m.Stats().OutboxEntries; left != 0 || sent != 1 {
			t.Fatalf("%d messages are due, and %d in the outbox", left, sent)
		}
		if arrived {
			from[1].apply(&shoalpb.Proposal{Batch: &shoalpb.Batch{Group: 1, SourceLife: 1, Target: 2, TargetLife: 1, First: 1, Commands: []*shoalpb.Command{pass}}})
		}
		to := newShards(t, 1)
		if err := to.restore(t, from.backup(t), -1); err != nil {
			t.Fatal(err)
		}
		if waiting, queued := len(dueIDs(to[0])), int(to[0].m.Stats().Queued); waiting+queued != 1 || arrived != (queued == 1) {
			t.Errorf("arrived %t: %d messages are due, and %d queued", arrived, waiting, queued)
		}
	}
}

func dueIDs(s *member) (ids []uint64) {
	s.m.Due(func(d shard.Due) bool {
		ids = append(ids, d.ID)
		return true
	})
	return ids
}
