package shard

import (
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestPickText: a queue keeps who has passed an entry on.
func TestPickText(t *testing.T) {
	for _, passed := range [][]string{nil, {"a"}, {"a", "", "b c"}} {
		p := &shoalpb.Pick{Share: "$share/g/t/#", Only: true, Passed: passed}
		if got := PickOf(queue.PickText(p)); !proto.Equal(got, p) {
			t.Errorf("%v came back as %v", p, got)
		}
		if p.RulesEdit = 17; len(p.Passed) > 0 && !proto.Equal(PickOf(queue.PickText(p)), p) {
			t.Errorf("%v came back as %v", p, PickOf(queue.PickText(p)))
		}
	}
}

// TestPassedEnds: a message that very many may not receive is dropped and counted, as
// many more as there are.
func TestPassedEnds(t *testing.T) {
	f := newFixture(t, New(testConfig()))
	const share = "$share/g/t"
	conns := map[string]uint64{}
	for i := range queue.MaxPassed + 5 {
		client := fmt.Sprint("c", i)
		conns[client] = f.open(client)
		f.subscribe(client, conns[client], share, 1)
	}
	f.do(&shoalpb.Command{Append: &shoalpb.Append{
		Message: &shoalpb.Message{Topic: "t", Qos: 1}, Picks: []*shoalpb.Pick{{Share: share}},
	}})
	steps := 0
	for ; f.m.Stats().Queued > 0; steps++ {
		for client, conn := range conns {
			if f.m.sessions.byClient[client].queue.Len() > 0 {
				seq := f.m.sessions.byClient[client].queue.First()
				f.do(&shoalpb.Command{Ack: &shoalpb.Ack{Client: client, Conn: conn, Passed: []uint64{seq}}})
			}
		}
		f.m.Due(func(d Due) bool {
			f.propose(&shoalpb.Proposal{Dispatch: &shoalpb.Dispatch{Due: d.ID, Targets: []*shoalpb.Target{{Group: 1}}}})
			return false
		})
	}
	if st := f.m.Stats(); steps != queue.MaxPassed+1 || st.NoMember != 1 || st.Due != 0 || st.Account() != nil {
		t.Errorf("%d have passed it on, %d messages met nobody, %d are due, %v", steps, st.NoMember, st.Due, st.Account())
	}
}

// TestPassedByLongNames: a queue entry keeps who has passed it on, up to 64 Client Identifiers of a kilobyte. That counts
// towards the limit for the queue's bytes, or small messages would fill the memory.
func TestPassedByLongNames(t *testing.T) {
	f := newFixture(t, New(testConfig()))
	const share, most = "$share/g/t", 1 << 20
	conn := f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: "away", ExpiryS: 60, Window: 32, Limits: &shoalpb.QueueLimits{Bytes: most}}}).Open.Conn
	f.subscribe("away", conn, share, 1)
	f.do(&shoalpb.Command{Close: &shoalpb.Close{Client: "away", Conn: conn, Drained: true}})
	var passed []string
	for i := range queue.MaxPassed {
		passed = append(passed, fmt.Sprintf("%01000d", i))
	}
	for range 200 {
		f.do(&shoalpb.Command{Append: &shoalpb.Append{
			Message: &shoalpb.Message{Topic: "t", Qos: 1}, Picks: []*shoalpb.Pick{{Share: share, Only: true, Passed: passed}},
		}})
	}
	held, q := 0, &f.m.sessions.byClient["away"].queue
	for seq, r := q.Next(0, true); r != nil; seq, r = q.Next(seq+1, true) {
		held += len(r.From.Text())
	}
	if held == 0 || held > most+most/10 { // the newest one may exceed it
		t.Errorf("%d entries hold %d bytes, and may hold %d", q.Len(), held, most)
	}
	if err := f.m.queues.Check(f.m.handle(f.m.sessions.byClient["away"])); err != nil {
		t.Error(err)
	}
	rows := memRows{}
	save(t, f.m, rows)
	if load(t, testConfig(), rows).Digest() != f.m.Digest() {
		t.Error("the restored shard differs")
	}
}
