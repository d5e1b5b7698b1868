package leader

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// pause lets the cluster pause, so that shard 2 gets these slots. It returns the fence number.
func (x *rig) pause(slots ...uint32) (fence uint64) {
	x.t.Helper()
	x.Commit(&shoalpb.Proposal{AddShards: &shoalpb.AddShards{Shards: 2}})
	x.Commit(&shoalpb.Proposal{Transfer: &shoalpb.Transfer{Number: 1, From: 1, To: 2, Slots: slots}})
	x.View.Read(func(d *routing.Machine) { fence = d.FenceNumber() })
	clustertest.Eventually(x.t, "the shard pauses", func() (ok bool) {
		x.g.Read(func(m *Machine) { paused, _ := m.Pause(); ok = paused == 1 })
		return ok
	})
	return fence
}

// TestQuietAfterMatch: a message whose targets were looked up before the pause may still be on its way to the log. It
// must get there during the pause: afterwards it would go to shards that do not have the sessions any more.
func TestQuietAfterMatch(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		req := &shoalpb.SettleRequest{Group: 1, Fence: x.pause(0), All: true}
		now, cancel := context.WithCancel(t.Context())
		cancel()
		settled := func() bool { return !x.leads.AcceptSettle(now, req).Pending }
		clustertest.Eventually(t, "the shard is quiet", settled)
		l := x.leads.serving(1)
		l.dispatcher.dispatchMu.Lock()
		if settled() {
			t.Error("a due message has its targets and is not in the log")
		}
		l.dispatcher.dispatchMu.Unlock()
		l.announcer.begun.Add(1)
		if settled() {
			t.Error("an announcement has its targets and is not in the log")
		}
		l.announcer.decided.Add(1)
		if !settled() {
			t.Error("the shard is not quiet any more")
		}
	})
}

// TestPagesOfATransfer: a page costs a commit while the cluster pauses. So there is none for sessions and retained
// messages that stay, except for the page that tells a new shard the time.
func TestPagesOfATransfer(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		x.open("a", &shoalpb.Open{Client: "c", ExpiryS: 60})
		x.send("a", &shoalpb.Command{Retain: &shoalpb.Retain{Message: &shoalpb.Message{Topic: "t", Payload: []byte("x")}}})
		x.spill()
		x.pause(0, 1)
		pages := uint64(0)
		d := slotSender{x.leads.serving(1).shard, func(context.Context, *shoalpb.ArriveRequest) (*shoalpb.ArriveReply, error) {
			pages++
			return &shoalpb.ArriveReply{Pages: pages}, nil
		}}
		for _, tc := range []struct {
			slot     uint32 // in this rig, all clients and topics have slot 0
			to       uint32 // 2 has no slots yet
			retained bool
			want     string
		}{{0, 2, false, "sessions:1 on 1 pages"}, {0, 2, true, "sessions:1 retained:1 on 2 pages"}, {1, 1, true, " on 0 pages"}, {1, 2, true, " on 1 pages"}} {
			pages = 0
			moved, err := d.send(clustertest.Context(t), &shoalpb.Transfer{Number: 1, To: tc.to, Slots: []uint32{tc.slot}, Retained: tc.retained})
			text := strings.ReplaceAll(fmt.Sprintf("%v on %d pages", moved, pages), "  ", " ")
			if err != nil || text != tc.want {
				t.Errorf("slot %d of %d: %q, want %q: %v", tc.slot, directory.Slots, text, tc.want, err)
			}
		}
	})
}

// TestQoS0AfterTransfer: a node may learn earlier than a shard that sessions have moved. What it publishes then with
// QoS 0 waits for the shard, so that not both shards deliver it. If the shard does not learn it, the messages are lost
// and counted, and only the first of them wait.
func TestQoS0AfterTransfer(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		conn := x.open("a", &shoalpb.Open{Client: "c", ExpiryS: 60})
		x.subscribe("a", "c", conn, "t")
		fence := x.pause(0)
		l := x.leads.serving(1).feeds
		feed := &localFeed{feeds: l, feed: newNodeFeed(), ctx: t.Context()}
		l.add(feed.feed)
		send := func(fence uint64) {
			r := &shoalpb.FeedRequest{Fetches: []*shoalpb.Fetch{{Client: "c", Conn: conn}}, Volatiles: []*shoalpb.Message{{Topic: "t"}}, Fence: fence}
			if err := feed.Send(r); err != nil {
				t.Error(err)
			}
		}
		const messages = 1000 // more than a test may last, if each waits
		for range messages {
			send(fence + 1)
		}
		lost := func() int { return clustertest.Counted(t, l.shard.config.Dropped, "leader_moved") }
		if n := lost(); n != messages || len(feed.feed.volatiles) > 0 {
			t.Errorf("%d messages are lost, the client gets %d", n, len(feed.feed.volatiles))
		}
		if send(fence); len(feed.feed.volatiles) != 1 {
			t.Errorf("the client gets %d messages from before the end of the transfer", len(feed.feed.volatiles))
		}
		l.overdueTransfer.Store(0)
		before := feed.feed.fetches["c"]
		sent := make(chan struct{})
		go func() {
			defer close(sent)
			send(fence + 1)
		}()
		clustertest.Eventually(t, "the shard has the message", func() bool {
			feed.feed.mu.Lock()
			defer feed.feed.mu.Unlock()
			return feed.feed.fetches["c"] != before
		})
		x.Commit(&shoalpb.Proposal{Transfer: &shoalpb.Transfer{Number: 1, Step: shoalpb.Transfer_STEP_DONE}})
		<-sent
		if n := lost(); n != messages || len(feed.feed.volatiles) != 1 {
			t.Errorf("a message for the other shard: %d are lost, the client gets %d", n-messages, len(feed.feed.volatiles)-1)
		}
	})
}

// TestDirectoryIsOlder: a recovered directory may not know of transfers of which a shard knows. The shard then has
// all slots again, and answers.
func TestDirectoryIsOlder(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		x.send("a", &shoalpb.Command{Retain: &shoalpb.Retain{Message: &shoalpb.Message{Topic: "t", Payload: []byte("x")}}})
		ctx := clustertest.Context(t)
		newer := &shoalpb.Fence{Number: 1000, Slots: x.slotsOf(1), Moves: 1, Paused: 2}
		if _, err := x.g.Commit(ctx, &shoalpb.Proposal{Fence: newer}); err != nil {
			t.Fatal(err)
		}
		x.Commit(&shoalpb.Proposal{Recover: &shoalpb.Recover{
			ClusterId: "recovered", Server: &shoalpb.NodeDisk{Node: "a", Disk: clustertest.Disk}, Shards: 1, Kept: []uint32{1},
		}})
		page, _, _, err := x.registers.Page(ctx, "t", session.RetainedCursor{}, 0)
		if err != nil || len(page) != 1 {
			t.Errorf("got %d messages: %v", len(page), err)
		}
	})
}

func (x *rig) slotsOf(group uint32) (slots []byte) {
	x.View.Read(func(d *routing.Machine) { slots = d.SlotsOf(group) })
	return slots
}
