//test:package serial

package retainedsend

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/format"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/quota"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	"github.com/shoalmq/shoal/cluster/internal/state/spool"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// row stands for a session.
type row struct {
	statefile.Tracked
	queue backlog.Queue
}

func (*row) Key() (bucket, name string, number uint64) { return statefile.BucketSessions, "s", 0 }
func (*row) Row(statefile.Encoder) []byte              { return nil }
func (*row) Has(string) bool                           { return false }

// fixture has the connected session s, whose queue takes ten messages.
type fixture struct {
	*Store
	t *testing.T
	s Session
}

func newFixture(t *testing.T, cache CacheLimits) *fixture {
	bodies, quotas, now, rules := body.NewStore(), quota.NewBook(), &backlog.Now{}, new(format.RulesOf(format.Newest))
	file := statefile.New(bodies, quotas.UserOf)
	queues := backlog.NewStore(backlog.Config{
		Now: now, Rules: rules, File: file, Pool: queue.NewPool(file, bodies, queue.SegmentRefs, queue.RowRefs), Bodies: bodies, Quotas: quotas, Spools: spool.NewSet(file),
	})
	queues.SetShardLimits(backlog.ShardLimits{QueueMessages: 10, QueueBytes: 1 << 20, Queued: 1 << 20})
	r := &row{}
	h := backlog.Handle{Queue: &r.queue, Row: r, Shares: r, Durable: true, Attached: true, HasLight: true}
	queues.Add(h, quotas.Use(quota.Key{User: 1}))
	store := NewStore(Config{Index: new(uint64(1)), Now: now, Rules: rules, File: file, Bodies: bodies, Quotas: quotas, Queues: queues, Cache: cache})
	return &fixture{store, t, Session{State: NewState("s", h), Queue: h, HasOwner: true}}
}

func subscription(filter string) Subscription {
	return Subscription{Row: &shoalpb.Subscription{Filter: filter, Qos: 1}}
}

func (f *fixture) subscribe(filter string, start Start) {
	start.Group = AllRegisters
	f.Begin(f.s, subscription(filter), start)
}

// value returns a retained message of the publisher p.
func value(name string) *shoalpb.Message {
	return &shoalpb.Message{Topic: name, Payload: []byte("v"), Qos: 1, Retain: true, Publisher: "p"}
}

func copyOf(message *shoalpb.Message) Copy { return Copy{Message: message, QoS: 1, Subscriptions: 1} }

// read returns the next page with these messages. It is the last one unless it has more.
func (f *fixture) read(more bool, messages ...*shoalpb.Message) *shoalpb.Page {
	r := f.Next(f.s)
	c := &shoalpb.Page{Replay: r.ID, Group: r.Group, After: r.After, Messages: messages, ReadIndex: *f.index, Topics: f.s.State.Owed(r.ID, 10)}
	if more {
		c.NextGroup, c.NextAfter = AllRegisters, messages[len(messages)-1].Topic
	}
	return c
}

// apply does what the shard does with a page. It returns the topics that were queued, or "refused", and whether the last send has ended.
func (f *fixture) apply(c *shoalpb.Page) string {
	p := f.BeginPage(f.s, c)
	if p == nil {
		return "refused"
	}
	var did []string
	for i := range p.Messages {
		x := &p.Messages[i]
		f.queues.ForceHead(f.s.Queue, &x.Body, x.Entry)
		did = append(did, x.Entry.Message.Topic)
	}
	if f.FinishPage(f.s, p) {
		did = append(did, "end")
	}
	return strings.Join(did, " ")
}

func (f *fixture) expect(got, want any) {
	f.t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		f.t.Errorf("got %v, want %v", got, want)
	}
}

func (f *fixture) hold(message *shoalpb.Message) bool {
	return f.Hold(f.s, copyOf(message), func(string) bool { return true })
}

// released returns the payloads of the held messages that may pass.
func (f *fixture) released() (list []string) {
	for range f.Moved {
		for c := range f.Release(f.s.State) {
			list = append(list, string(c.Message.Payload))
		}
	}
	return list
}

func plain(name, payload string) *shoalpb.Message {
	return &shoalpb.Message{Topic: name, Payload: []byte(payload), Qos: 1}
}

func TestPageCountsOnlyAtItsPosition(t *testing.T) {
	f := newFixture(t, CacheLimits{})
	f.subscribe("#", Start{})
	first := f.read(true, value("a"), value("b"))
	f.expect(f.apply(first), "a b")
	f.expect(f.apply(first), "refused")
	f.expect(f.apply(f.read(false, value("c"))), "c end")
	f.expect([]any{f.Sending(), f.s.State.IsEmpty()}, []any{0, true})
}

func TestPagePushesNothingOut(t *testing.T) {
	f := newFixture(t, CacheLimits{})
	f.subscribe("#", Start{})
	page := f.read(false, value("a"), value("b"))
	for range 9 {
		f.queues.Offer(f.s.Queue, new(*body.Body), backlog.Entry{Message: plain("x", "live"), Flag: 1})
	}
	f.expect(f.apply(page), "refused")
	f.expect(f.HasRoom(f.s), false)
}

func TestPageBringsNothingOlder(t *testing.T) {
	f := newFixture(t, CacheLimits{})
	f.subscribe("#", Start{})
	f.expect(f.Replaces(f.s.State, copyOf(value("a"))), true)
	f.NoteQueued(f.s.State, copyOf(value("a")), true, 0)
	f.expect(f.Replaces(f.s.State, copyOf(value("a"))), false)
	f.NoteLatest(f.s.State, plain("b", "newer"))
	f.expect(f.quotas.Total().Noted, f.s.State.NotedBytes())
	f.expect(f.apply(f.read(false, value("a"), value("b"), value("c"))), "c end")
	f.expect(f.quotas.Total().Noted, 0)
}

func TestDroppedTopicIsOwed(t *testing.T) {
	f := newFixture(t, CacheLimits{})
	f.subscribe("#", Start{})
	page := f.read(false, value("a"), value("b"))
	*f.index++
	f.NoteDropped(f.s.State, copyOf(value("a")))
	f.expect(f.apply(page), "b")
	again := f.read(false, value("a"))
	f.expect([]any{again.Group, again.Topics}, []any{OwedTopics, []string{"a"}})
	f.expect(f.apply(again), "a end")
}

func TestOlderSubscriptionKeepsMessagesLive(t *testing.T) {
	for _, existed := range []bool{false, true} {
		f := newFixture(t, CacheLimits{})
		f.subscribe("#", Start{Existed: existed})
		f.expect(f.MustStayLive(f.s, copyOf(value("a"))), existed)
		f.Detach(f.s.State)
		f.expect(f.MustStayLive(f.s, copyOf(value("a"))), true)
	}
}

func TestPendingSubscriptionMatchesNothing(t *testing.T) {
	f := newFixture(t, CacheLimits{})
	f.subscribe("#", Start{Pending: true})
	c := copyOf(plain("a", "live"))
	f.expect(f.LeaveToSends(f.s.State, c), true)
	f.expect(f.LeaveToSends(f.s.State, Copy{Message: c.Message, Subscriptions: 2}), false)
	f.Activate(f.s.State)
	f.expect(f.LeaveToSends(f.s.State, c), false)
}

func TestReplacedSubscriptionKeepsItsSend(t *testing.T) {
	f := newFixture(t, CacheLimits{})
	f.subscribe("#", Start{})
	own, sub := value("a"), subscription("#")
	own.Publisher, sub.Row.NoLocal = "s", true
	f.s.State.Replace(sub)
	f.expect(f.apply(f.read(false, own, value("b"))), "b end")
}

func TestHeldMessagesPass(t *testing.T) {
	for name, end := range map[string]func(*fixture){
		"after the last page":  func(f *fixture) { f.apply(f.read(false, value("b"))) },
		"after an UNSUBSCRIBE": func(f *fixture) { f.End(f.s.State, func(string) bool { return true }) },
		"after a disconnect":   func(f *fixture) { f.Detach(f.s.State) },
		"after a stall":        func(f *fixture) { f.now.Clock++; f.EndStalled() },
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, CacheLimits{})
			f.subscribe("+", Start{})
			f.BeginHold(f.s.State, []string{"+"}, 1)
			f.expect([]bool{f.hold(plain("x", "1")), f.hold(plain("other/filter", "0")), f.hold(plain("x", "2"))}, []bool{true, false, true})
			f.now.Clock += MaxStallMs - 1
			f.apply(f.read(true, value("a")))
			f.now.Clock += MaxStallMs - 1
			f.EndStalled()
			f.expect(f.released(), []string{})
			end(f)
			f.expect(f.released(), []string{"1", "2"})
			for seq, r := f.s.Queue.Next(0, false); r != nil; seq, r = f.s.Queue.Next(seq+1, false) {
				f.queues.Finish(f.s.Queue, seq, backlog.Acked) // until then it would hold QoS 0
			}
			f.NoteMoved(f.s.State, true)
			f.expect(f.released(), []string{})
			_, hasHeld := f.NextRelease()
			f.expect([]any{f.Holding(), hasHeld}, []any{0, false})
		})
	}
}

func TestHalfOfTheQueueMayBeHeld(t *testing.T) {
	f := newFixture(t, CacheLimits{})
	f.subscribe("+", Start{})
	f.BeginHold(f.s.State, []string{"+"}, 1)
	for i := range 5 {
		f.hold(plain("x", fmt.Sprint(i)))
	}
	f.expect(f.released(), []string{})
	f.expect(f.Next(f.s).Messages, 5)
	f.hold(plain("x", "5"))
	f.expect(f.released(), "[0 1 2 3 4 5]")
}

func TestRowsRestoreTheSame(t *testing.T) {
	f := newFixture(t, CacheLimits{})
	f.subscribe("+", Start{Existed: true})
	f.BeginHold(f.s.State, []string{"+"}, 1)
	f.apply(f.read(true, value("a")))
	f.NoteQueued(f.s.State, copyOf(value("b")), true, 0)
	f.hold(plain("x", "1"))
	stored, again := &shoalpb.SessionRow{}, &shoalpb.SessionRow{}
	f.s.State.Record(stored)

	g := newFixture(t, CacheLimits{})
	if err := g.RestoreSend(g.s, subscription("+"), stored.Replays[0]); err != nil {
		t.Fatal(err)
	}
	g.RestoreHolds(g.s.State, stored.Snapshots, stored.SnapshotsMovedMs)
	if g.s.State.Record(again); !proto.Equal(stored, again) {
		t.Errorf("stored %v, restored %v", stored, again)
	}
	g.expect(g.quotas.Total().Noted, f.quotas.Total().Noted)
	g.expect(g.apply(g.read(false, value("b"), value("c"))), "c end")
	g.expect(g.released(), []string{"1"})
}

// TestCacheIsBounded: the least recently used body goes, and one that exceeds the limit alone is still shared.
func TestCacheIsBounded(t *testing.T) {
	const imageBytes = 2000
	for limit, want := range map[int]string{2*imageBytes + 100: "abcb", 100: "abacab"} {
		f := newFixture(t, CacheLimits{MinBytes: MinCachedBytes, Bodies: 10, Bytes: limit, IdleMs: CachedIdleMs})
		carried := ""
		for name := range strings.SplitSeq("aabacab", "") {
			f.subscribe("#", Start{})
			image := value(name)
			image.Payload = bytes.Repeat([]byte(name), imageBytes)
			page := f.read(false, image)
			f.Cached(f.s, page, f.now.Clock, func(_ int, number uint64, _ *shoalpb.Message) { page.Bodies = []uint64{number} })
			if slices.Equal(page.Bodies, []uint64{0}) {
				carried += name
			}
			f.expect(f.apply(page), name+" end")
			f.now.Clock++
			f.Cache().Trim(f.now.Clock)
		}
		f.expect(carried, want)
	}
}
