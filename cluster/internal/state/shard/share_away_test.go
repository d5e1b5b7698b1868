package shard

import (
	"fmt"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestShareOfManyWithQoS0: members with QoS 0 get nothing while they are away. However many there are, a
// message waits for the member that has QoS 1.
func TestShareOfManyWithQoS0(t *testing.T) {
	f := newFixture(t, New(testConfig()))
	const share, others = "$share/g/a", 128 // more than one choice compares
	for n := range others + 1 {
		client := fmt.Sprintf("c%03d", n)
		conn := f.open(client)
		f.subscribe(client, conn, share, uint32(n/others))
		f.do(&shoalpb.Command{Close: &shoalpb.Close{Client: client, Conn: conn, Drained: true}})
	}
	for range 3 {
		pick := &shoalpb.Pick{Share: share}
		if !f.m.CanTake(pick, 1) {
			t.Error("no member can take the message")
		}
		f.do(&shoalpb.Command{Append: &shoalpb.Append{Message: &shoalpb.Message{Topic: "a", Qos: 1}, Picks: []*shoalpb.Pick{pick}}})
	}
	if st := f.m.Stats(); st.Queued != 3 || st.Due != 0 {
		t.Errorf("%d messages wait in queues, %d are due", st.Queued, st.Due)
	}
}

// TestManyMessagesOfExpiredMembers: when sessions end at the same time, one entry does a bounded part of that, also if other
// members are to get their messages.
func TestManyMessagesOfExpiredMembers(t *testing.T) {
	if testing.Short() {
		t.Skip("takes very many steps")
	}
	f := newFixture(t, New(testConfig()))
	const share, members, each = "$share/g/a", 6, 40_000
	for i := range members {
		client := fmt.Sprint("c", i)
		conn := f.open(client)
		f.subscribe(client, conn, share, 1)
		f.do(&shoalpb.Command{Close: &shoalpb.Close{Client: client, Conn: conn, Drained: true}})
	}
	m, pick := &shoalpb.Message{Topic: "a", Qos: 1}, []*shoalpb.Pick{{Share: share}}
	const batch = 1000
	for range members * each / batch {
		b := &shoalpb.Batch{Node: "X", Boot: 1, Target: 1, TargetLife: 1, First: f.n + 1, Answered: f.n}
		for range batch {
			b.Commands = append(b.Commands, &shoalpb.Command{Append: &shoalpb.Append{Message: m, Picks: pick}})
		}
		f.n += batch
		f.propose(&shoalpb.Proposal{Batch: b})
	}
	for ended, due := 0, 0; ended < members; {
		f.index++
		began := time.Now()
		if _, err := f.m.Apply(f.index, &shoalpb.Entry{Format: logformat.LastFormat, ClockMs: 60_000}, f.eff); err != nil {
			t.Fatal(err)
		}
		t.Log(time.Since(began))
		if n := f.m.Stats().Due - due; n > deadlineEntries+each {
			t.Errorf("one entry has made %d messages due", n)
		}
		ended, due = members-len(f.m.sessions.byClient), f.m.Stats().Due
	}
}
