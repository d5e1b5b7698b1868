package shard

import (
	"testing"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/outbox"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

const group = "$share/g/t"

func (f *fixture) pick(p *shoalpb.Pick) {
	f.t.Helper()
	f.do(&shoalpb.Command{Append: &shoalpb.Append{Message: &shoalpb.Message{Topic: "t", Qos: 1, Payload: []byte("x")}, Picks: []*shoalpb.Pick{p}}})
}

// leaveBacklog makes a member that is away with one message.
func (f *fixture) leaveBacklog() {
	f.t.Helper()
	conn := f.open("away")
	f.subscribe("away", conn, group, 1)
	f.do(&shoalpb.Command{Close: &shoalpb.Close{Client: "away", Conn: conn, Drained: true}})
	f.pick(&shoalpb.Pick{Share: group})
}

// TestPassedFromDisk: until logformat.FormatRoom, a member with QoS 0 gets a message that has left memory.
func TestPassedFromDisk(t *testing.T) {
	f := newFixture(t, New(testConfig()))
	f.format = logformat.FormatLosses
	f.leaveBacklog()
	rows := memRows{}
	save(t, f.m, rows)
	evict(t, f.m)
	conn := f.open("here")
	f.subscribe("here", conn, group, 0)
	f.propose(&shoalpb.Proposal{Relieve: &shoalpb.Relieve{Client: "away", Share: group, Limit: 1}})
	f.propose(&shoalpb.Proposal{Dispatch: &shoalpb.Dispatch{Due: 1, Targets: []*shoalpb.Target{{Group: 1}}}})
	if list, _ := rows.entries(t, f.m, scriptConn{client: "here", conn: conn}, 0, 10, 0); len(list) != 1 || list[0].QoS != 0 || string(list[0].Message.Payload) != "x" {
		t.Errorf("the member gets %v", list)
	}
}

// TestMovedIntoFullQueue: a message that was safe with one member is not dropped for the full queue of another.
func TestMovedIntoFullQueue(t *testing.T) {
	f := newFixture(t, New(testConfig()))
	conn := f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: "full", ExpiryS: 60, Window: 1, Limits: &shoalpb.QueueLimits{Messages: 1}}}).Open.Conn
	f.subscribe("full", conn, group, 1)
	f.pick(&shoalpb.Pick{Share: group})
	f.propose(&shoalpb.Proposal{Batch: &shoalpb.Batch{Group: 2, SourceLife: 1, Target: 1, TargetLife: 1, First: 1, Commands: []*shoalpb.Command{{
		Append: &shoalpb.Append{Message: &shoalpb.Message{Topic: "t", Qos: 1}, Picks: []*shoalpb.Pick{{Share: group, Only: true, Returnable: true}}},
	}}}})
	if _, back, _ := f.m.Outbox(&shoalpb.Target{Group: 2}, 0, 1<<20, 0); len(back) != 1 || back[0].Append.Picks[0].Returnable {
		t.Errorf("the other shard gets back %v", back)
	}
	f.leaveBacklog()
	if s := f.m.Stats(); s.Queued != 2 || s.QueueFull+s.DroppedOldest != 0 {
		t.Errorf("a member that is away has room, and the shard has %+v", s)
	}
}

// TestSeatsAfterUpgrade: members change in an old format, where routes do not name them. Afterwards a restored replica tells
// the directory the same as one that has run all the time.
func TestSeatsAfterUpgrade(t *testing.T) {
	f := newFixture(t, New(testConfig()))
	f.format = logformat.FormatTaken
	f.subscribe("a", f.open("a"), group, 1)
	f.propose(&shoalpb.Proposal{Batch: &shoalpb.Batch{Node: "Y", Boot: 1, Target: 1, TargetLife: 1, First: 1, Commands: []*shoalpb.Command{
		{Open: &shoalpb.Open{Client: "a", ExpiryS: 60}},
	}}})
	rows := memRows{}
	save(t, f.m, rows)
	for name, m := range map[string]*Machine{"running": f.m, "restored": load(t, testConfig(), rows)} {
		newFixture(t, m).propose(&shoalpb.Proposal{Behind: &shoalpb.Behind{Share: group}})
		if _, routes, _ := m.Outbox(outbox.Directory, 0, 1<<20, 0); len(routes) != 1 || routes[0].Route.Seats != nil {
			t.Errorf("%s: the directory gets %v", name, routes)
		}
	}
}
