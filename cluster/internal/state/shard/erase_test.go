package shard

import (
	"slices"
	"testing"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	"github.com/shoalmq/shoal/cluster/internal/state/spool"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// erasedPart returns what a leader would propose to erase some offsets from the piece of a tail at an offset, or nil.
func (r memRows) erasedPart(t failer, m *Machine, client string, offset uint64, erases func(offset uint64) bool) *shoalpb.ErasedPart {
	tail, _ := m.Tail(client)
	piece, ok := m.PieceAt(client, tail.ID, offset)
	if !ok {
		return nil
	}
	part := &shoalpb.ErasedPart{Client: client, Spool: tail.ID, From: piece.From, Sum: piece.Sum}
	if piece.IsOpen {
		return part
	}
	var kept []spool.Entry
	spool.Block{From: piece.From, To: piece.To, Data: r.records(t, m, tail.ID, piece.From, piece.To)}.Entries(0, func(e spool.Entry) bool {
		if !erases(e.Offset) {
			kept = append(kept, e)
		}
		return true
	})
	part.Records, _ = spool.Only(&piece.Part, kept)
	return part
}

// TestRandomWithErases adds erases of any entries and records, of which some come late.
func TestRandomWithErases(t *testing.T) {
	randomWithTails(t, func(w *world, r *replica) []*shoalpb.Proposal {
		client := w.one("client", "c0", "c1", "c2")
		entries := &shoalpb.ErasedEntries{Client: client}
		r.m.HeadEntries(client, func(e HeadEntry) {
			if w.choose(3, "erase entry") == 0 {
				entries.Seqs, entries.Bodies = append(entries.Seqs, e.Seq), append(entries.Bodies, e.Body)
			}
		})
		tail, _ := r.m.Tail(client)
		part := r.rows.erasedPart(r.t, r.m, client, tail.Cursor+uint64(w.choose(8, "offset")), func(uint64) bool { return w.choose(2, "erase record") == 0 })
		c := &shoalpb.Erase{Queues: []*shoalpb.ErasedEntries{entries}, Part: part, InFlight: w.choose(2, "in flight") == 0, Finishes: w.choose(5, "finishes") == 0}
		return []*shoalpb.Proposal{{Erase: c}}
	})
}

// TestLateRefillBringsNoErasedMessage: the leader has read the records before the erase, and proposes them after it.
func TestLateRefillBringsNoErasedMessage(t *testing.T) {
	f := newSpillFixture(t, Limits{HeadMessages: 2, PartBytes: 200}, 1<<30)
	f.away("app", "t", 0, nil)
	f.publish("t", 40)
	head := &shoalpb.ErasedEntries{Client: "app"}
	f.m.HeadEntries("app", func(e HeadEntry) { head.Seqs, head.Bodies = append(head.Seqs, e.Seq), append(head.Bodies, e.Body) })
	f.propose(&shoalpb.Proposal{Erase: &shoalpb.Erase{Queues: []*shoalpb.ErasedEntries{head}}})
	late := f.rows.refills(t, f.m)
	f.propose(&shoalpb.Proposal{Erase: &shoalpb.Erase{Part: f.rows.erasedPart(t, f.m, "app", 0, func(offset uint64) bool { return offset < 2 })}})
	f.propose(late[0])
	f.refill()
	var got []string
	f.m.HeadEntries("app", func(e HeadEntry) { got = append(got, string(e.Message.Payload)) })
	if stats := f.m.Stats(); !slices.Equal(got, []string{"5", "6"}) || stats.Cut != 4 || stats.Account() != nil {
		t.Errorf("the head has %q, and %d are lost: %v", got, stats.Cut, stats.Account())
	}
}

// TestErasedExchangeKeepsItsEntry: the client may wait for the PUBREL, and must never get the empty message that takes the place.
func TestErasedExchangeKeepsItsEntry(t *testing.T) {
	f := newSpillFixture(t, Limits{}, 1<<30)
	f.subscribe("c", f.open("c"), "t", 2)
	f.do(&shoalpb.Command{Append: &shoalpb.Append{Message: &shoalpb.Message{Topic: "t", Qos: 2, Payload: []byte("secret")}}})
	entry := func() *queue.Ref { return f.m.sessions.byClient["c"].queue.Find(1) }
	c := &shoalpb.Erase{Queues: []*shoalpb.ErasedEntries{{Client: "c", Seqs: []uint64{1}, Bodies: []uint64{entry().Body.Seq}}}}
	if f.propose(&shoalpb.Proposal{Erase: c}); entry().Body.Size == 0 {
		t.Fatal("a message in flight should stay unless the proposal says otherwise")
	}
	f.propose(&shoalpb.Proposal{Erase: &shoalpb.Erase{Queues: c.Queues, InFlight: true}})
	f.restart()
	f.m.queues.ForgetReleases(f.m.handle(f.m.sessions.byClient["c"]))
	if r, stats := entry(), f.m.Stats(); r.Body.Size > 0 || r.Flag&queue.Released == 0 || stats.Cut != 1 || stats.Account() != nil {
		t.Errorf("%+v, and %d are lost: %v", r, stats.Cut, stats.Account())
	}
}
