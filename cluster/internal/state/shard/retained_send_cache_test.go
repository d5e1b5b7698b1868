package shard

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	mqtt "github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/retainedsend"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

const imageBytes = 500_000

// fleet is a shard whose devices subscribe to "fw/#".
type fleet struct {
	*spillFixture
	conns map[string]uint64
}

func newFleet(t *testing.T) *fleet {
	return &fleet{newSpillFixture(t, Limits{HeadMessages: 4}, 1<<30), map[string]uint64{}}
}

func image(name string, fill byte) *shoalpb.Message {
	return &shoalpb.Message{Topic: "fw/" + name, Payload: bytes.Repeat([]byte{fill}, imageBytes), Qos: 1, Retain: true, Publisher: "ota"}
}

func expiringImage(ms uint64) *shoalpb.Message {
	m := image("a", 1)
	m.ExpiryMs = &ms
	return m
}

// read subscribes a device, and returns its only page as a leader would propose it now.
func (f *fleet) read(client string, messages ...*shoalpb.Message) *shoalpb.Page {
	if f.conns[client] == 0 {
		f.conns[client] = f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: client, ExpiryS: neverExpires, Window: 1}}).Open.Conn
	}
	f.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{
		Client: client, Conn: f.conns[client], Subscriptions: []*shoalpb.Subscription{{Filter: "fw/#", Qos: 1}}, Replay: []uint32{AllRegisters},
	}})
	return f.readAgain(client, messages...)
}

func (f *fleet) readAgain(client string, messages ...*shoalpb.Message) *shoalpb.Page {
	p := &shoalpb.Page{
		Client: client, Replay: sendRows(f.m.sessions.byClient[client])[0].Id, Group: AllRegisters,
		Messages: slices.Clone(messages), Bodies: make([]uint64, len(messages)),
	}
	f.m.Cached(p, f.m.Clock(), func(i int, number uint64, cached *shoalpb.Message) {
		if number != 0 && cached == nil {
			cached, _ = f.rows.message(f.t, number)
		}
		if m := messages[i]; number != 0 && bytes.Equal(cached.Payload, m.Payload) {
			p.Messages[i], p.Bodies[i] = &shoalpb.Message{Topic: m.Topic, Qos: m.Qos, Publisher: m.Publisher}, number
		}
	})
	return p
}

// join gives a device its page, and returns how many images that has carried.
func (f *fleet) join(client string, messages ...*shoalpb.Message) (carried int) {
	p := f.read(client, messages...)
	f.propose(&shoalpb.Proposal{Page: p})
	return p.SizeVT() / imageBytes
}

// take acknowledges and returns what a device gets.
func (f *fleet) take(client string) []mqtt.Delivery {
	list, _ := f.rows.entries(f.t, f.m, scriptConn{client: client, conn: f.conns[client]}, 0, 100, f.m.Clock())
	for _, d := range list {
		f.do(&shoalpb.Command{Ack: &shoalpb.Ack{Client: client, Conn: f.conns[client], Seqs: []uint64{d.Seq}}})
	}
	return list
}

func (f *fleet) expect(client string, want ...*shoalpb.Message) {
	f.t.Helper()
	isSame := func(d mqtt.Delivery, m *shoalpb.Message) bool {
		return d.Retain && d.Message.Topic == m.Topic && bytes.Equal(d.Message.Payload, m.Payload)
	}
	if got := f.take(client); !slices.EqualFunc(got, want, isSame) {
		f.t.Fatalf("%s gets %d messages that are not the %d retained ones", client, len(got), len(want))
	}
}

func (f *fleet) expectImages(want int) {
	f.t.Helper()
	if got := f.m.Stats().BodyBytes / imageBytes; got != want {
		f.t.Fatalf("%d images are stored, want %d", got, want)
	}
}

// TestImagesPassTheLogOnce: also for devices that come when the others have finished, after a restart, and between small values.
func TestImagesPassTheLogOnce(t *testing.T) {
	f, carried := newFleet(t), 0
	page := []*shoalpb.Message{image("a", 1), {Topic: "fw/a/version", Payload: []byte("7"), Qos: 1, Retain: true}, image("b", 2)}
	for i := range 6 {
		client := fmt.Sprint("d", i)
		carried += f.join(client, page...)
		if f.expectImages(2); i%2 == 0 {
			f.restart()
			evict(t, f.m)
		}
		f.expect(client, page...)
		f.wait(retainedsend.CachedIdleMs - 1)
	}
	if carried != 2 {
		t.Errorf("the pages have carried %d images", carried)
	}
	if at, ok := f.m.NextDeadline(); !ok || at != f.m.Clock()+1 {
		t.Errorf("the next deadline is at %d, %t", at, ok)
	}
	f.wait(1)
	f.expectImages(0)
}

// TestOlderFormatCachesNothing: the replicas of an earlier release would not have the body.
func TestOlderFormatCachesNothing(t *testing.T) {
	f := &fleet{&spillFixture{fixture: newFixture(t, New(testConfig())), rows: memRows{}}, map[string]uint64{}}
	f.format = logformat.FormatLastWord
	if carried := f.join("d0", image("a", 1)) + f.join("d1", image("a", 1)); carried != 2 {
		t.Fatalf("the pages have carried %d images", carried)
	}
	f.expect("d0", image("a", 1))
	f.expectImages(1)
}

// TestPageWithoutItsBodyIsReadAgain: nothing of it is queued, and the retained send stays where it is.
func TestPageWithoutItsBodyIsReadAgain(t *testing.T) {
	small := &shoalpb.Message{Topic: "fw/0", Payload: []byte("7"), Qos: 1, Retain: true}
	for name, remove := range map[string]func(*fleet){
		"purged":   func(f *fleet) { f.room(&shoalpb.Room{Purge: true}) },
		"unused":   func(f *fleet) { f.wait(retainedsend.CachedIdleMs) },
		"replaced": func(f *fleet) { f.join("other", image("a", 2)) },
	} {
		t.Run(name, func(t *testing.T) {
			f := newFleet(t)
			f.join("first", image("a", 1))
			f.take("first")
			p := f.read("late", small, image("a", 1))
			remove(f)
			f.propose(&shoalpb.Proposal{Page: p})
			f.expect("late")
			f.propose(&shoalpb.Proposal{Page: f.readAgain("late", small, image("a", 1))})
			if f.expect("late", small, image("a", 1)); f.m.IsSendingRetained("late") {
				t.Error("the replay goes on")
			}
		})
	}
}

// TestRetainedSendEndsWhileTheCacheChanges: after some refusals, a page carries its messages.
func TestRetainedSendEndsWhileTheCacheChanges(t *testing.T) {
	f := newFleet(t)
	f.read("late")
	for i := range byte(retainedsend.MaxCacheMisses + 1) {
		f.join("other", image("a", i))
		p := f.readAgain("late", image("a", i))
		f.join("other", image("a", i+100))
		f.take("other")
		f.propose(&shoalpb.Proposal{Page: p})
	}
	f.expect("late", image("a", retainedsend.MaxCacheMisses))
}

// TestImageThatCameLiveIsCached: the devices of a crowd have got it while they waited for their pages, so none takes it from these.
func TestImageThatCameLiveIsCached(t *testing.T) {
	f, carried := newFleet(t), 0
	clients := []string{"d0", "d1", "d2"}
	for _, client := range clients {
		f.read(client)
	}
	f.do(&shoalpb.Command{Append: &shoalpb.Append{Message: image("a", 1)}})
	for _, client := range clients {
		p := f.readAgain(client, image("a", 1))
		f.propose(&shoalpb.Proposal{Page: p})
		f.expect(client, image("a", 1))
		carried += p.SizeVT() / imageBytes
	}
	if carried != 1 {
		t.Errorf("the pages have carried %d images", carried)
	}
}

// TestDeletedImageLeavesTheCache: and the device that has it queued still gets it.
func TestDeletedImageLeavesTheCache(t *testing.T) {
	f := newFleet(t)
	f.join("d0", image("a", 1))
	deletion := &shoalpb.Message{Topic: "fw/a", Qos: 1, Retain: true}
	f.do(&shoalpb.Command{Append: &shoalpb.Append{Message: deletion}})
	if got := f.take("d0"); len(got) != 2 || len(got[0].Message.Payload) != imageBytes {
		t.Fatalf("%d messages", len(got))
	}
	f.expectImages(0)
}

// TestDeliveriesKeepTheirExpiryAndAge: a body is shared only if it expires with the retained message, and an entry is as old as
// its page.
func TestDeliveriesKeepTheirExpiryAndAge(t *testing.T) {
	f := newFleet(t)
	f.join("first", expiringImage(100_000))
	f.wait(30_000)
	for i, c := range []struct {
		message *shoalpb.Message
		carried int
	}{{expiringImage(70_000), 0}, {expiringImage(100_000), 1}, {expiringImage(9000), 1}, {image("a", 1), 1}, {image("a", 1), 0}, {expiringImage(9000), 1}} {
		client := fmt.Sprint("d", i)
		if carried := f.join(client, c.message); carried != c.carried {
			t.Errorf("the page of %s has carried %d images", client, carried)
		}
		f.wait(2000)
		f.restart()
		if age := f.m.sessions.byClient[client].queue.OldestMs(f.m.Clock()); age != 2000 {
			t.Errorf("the queue of %s is %d ms old", client, age)
		}
		d := f.take(client)[0]
		if d.Age != 2*time.Second || d.Message.GetExpiryMs() != c.message.GetExpiryMs() {
			t.Errorf("%s gets the age %v and the interval %d ms", client, d.Age, d.Message.GetExpiryMs())
		}
	}
	f.wait(3000)
	f.join("last", expiringImage(4000))
	save(t, f.m, f.rows)
	evict(t, f.m)
	if d := f.take("last")[0]; int64(d.Message.GetExpiryMs())-d.Age.Milliseconds() != 4000 {
		t.Errorf("a message from the file has the age %v and the interval %d ms", d.Age, d.Message.GetExpiryMs())
	}
}

// TestCachedBodiesGoFirst: from memory and from the disks, if no queue has them.
func TestCachedBodiesGoFirst(t *testing.T) {
	f := newFleet(t)
	f.join("slow", image("a", 1))
	f.join("fast", image("b", 2))
	f.take("fast")
	var used, worthless uint64
	for _, h := range holdingsOf(f.m) {
		used, worthless = used+h.Head, worthless+h.WorthlessHead
	}
	if used/imageBytes != 2 || worthless/imageBytes != 1 {
		t.Errorf("%d bytes are used, and %d of them worthless", used, worthless)
	}
	save(t, f.m, f.rows)
	if f.m.Evict(1); f.m.sends.Cache().Find("fw/a").Message == nil || f.m.sends.Cache().Find("fw/b").Message != nil {
		t.Error("the queued image has left memory first")
	}
	f.room(&shoalpb.Room{Purge: true})
	f.expectImages(1)
	f.expect("slow", image("a", 1))
}

// TestTailGetsWholeMessages: a page that has referred to a body before the tail began is read again.
func TestTailGetsWholeMessages(t *testing.T) {
	f := newFleet(t)
	f.join("first", image("a", 1))
	p := f.read("app", image("a", 1))
	f.publish("fw/log", 200)
	s := f.m.sessions.byClient["app"]
	if f.propose(&shoalpb.Proposal{Page: p}); !s.queue.HasTail() || s.queue.Len() != 200 {
		t.Fatalf("the queue has %d messages, %d in its tail", s.queue.Len(), s.queue.TailLen())
	}
	f.propose(&shoalpb.Proposal{Page: f.readAgain("app", image("a", 1))})
	var last mqtt.Delivery
	for s.queue.Len() > 0 {
		list := f.take("app")
		last = list[len(list)-1]
		f.refill()
	}
	if !bytes.Equal(last.Message.Payload, image("a", 1).Payload) {
		t.Errorf("the last message has %d bytes", len(last.Message.Payload))
	}
}

// TestMovedSessionsShareTheirImage: and their entries keep their ages.
func TestMovedSessionsShareTheirImage(t *testing.T) {
	from, to := newFleet(t), newFleet(t)
	for i := range 20 {
		from.join(fmt.Sprint("d", i), image("a", 1))
		from.wait(1000)
	}
	to.propose(&shoalpb.Proposal{Fence: &shoalpb.Fence{Number: 1, Slots: []byte{0}, Paused: 1}})
	var next Departure
	for number := uint64(1); !next.Done; number++ {
		page, _, after, err := from.m.Depart([]byte{1}, false, next, 256<<10)
		if err != nil {
			t.Fatal(err)
		}
		page.Transfer, page.Page, next = 1, number, after
		to.propose(&shoalpb.Proposal{Arrival: page})
	}
	if st := to.m.Stats(); st.Queued != 20 || st.BodyBytes > imageBytes+2*body.Overhead {
		t.Errorf("%d entries have %d bytes", st.Queued, st.BodyBytes)
	}
	if age := to.m.sessions.byClient["d19"].queue.OldestMs(to.m.Clock()); age != 1000 {
		t.Errorf("the last entry is %d ms old", age)
	}
}
