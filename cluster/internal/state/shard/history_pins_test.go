package shard

import (
	"testing"

	names "github.com/shoalmq/shoal/broker/history"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// pinnedFixture has the history h, of which the client app has read the first 100 messages of 200.
func pinnedFixture(t *testing.T, maxBytes uint64) historyFixture {
	f := newHistoryFixture(t, definition("h", 0, maxBytes, "#"))
	c := f.connect("app", &shoalpb.QueueLimits{Policy: shoalpb.QueuePolicy_QUEUE_POLICY_AUTO})
	f.follow(c, readerOf("h", "#"))
	f.publish("t", 100)
	f.replay(c)
	f.leave(c)
	f.publish("t", 100)
	f.propose(&shoalpb.Proposal{HistoryPins: f.m.Histories().NextPins(f.m.ReaderPins(0), true, 0)})
	return f
}

func (f historyFixture) setRoom(unreadQuota, evicted uint64) {
	f.propose(&shoalpb.Proposal{Room: &shoalpb.Room{
		Capacity: 1 << 20, Limit: 1 << 20, Full: 1 << 20, Queues: []*shoalpb.QueueBytes{{Client: names.Session("h") + "/unread", Bytes: unreadQuota}},
		Evictions: []*shoalpb.QueueBytes{{Client: names.Session("h"), Bytes: evicted}},
	}})
}

func (f historyFixture) stops() []*shoalpb.Stop { return f.m.Stops(false, f.m.Clock()).List }

// TestNoEvictionPassesAPin: also after a restart, and while the shard of the reader does not answer.
func TestNoEvictionPassesAPin(t *testing.T) {
	f := pinnedFixture(t, 1<<20)
	f.restart()
	if next := f.m.Histories().NextPins(nil, false, 0); next != nil {
		t.Errorf("without the answer of the reader's shard: %v", next)
	}
	f.setRoom(1<<20, 1<<30)
	if h := f.info("h"); h.First > 100 || h.First < 90 || len(f.stops()) > 0 {
		t.Errorf("the history begins at %d, and has the stops %v", h.First, f.stops())
	}
	f.propose(&shoalpb.Proposal{HistoryPins: f.m.Histories().NextPins(nil, true, 0)})
	if f.setRoom(1<<20, 1<<30); f.info("h").Messages > 0 {
		t.Errorf("without readers: %v", f.info("h"))
	}
}

// TestHistoryAtItsQuota: it stops its publishers, and refuses what passes in excess. Its own limit removes unread messages instead.
func TestHistoryAtItsQuota(t *testing.T) {
	f := pinnedFixture(t, 1<<30)
	f.setRoom(1, 0)
	if stops := f.stops(); len(stops) != 1 || stops[0].Client != "app" || stops[0].Filters[0] != "#" || f.publish("t", 10) > 0 {
		t.Errorf("the stops are %v, or messages in transit are refused", stops)
	}
	f.propose(&shoalpb.Proposal{Room: &shoalpb.Room{Capacity: 1 << 20}})
	if refused := f.publish("t", 10); refused > 0 {
		t.Errorf("at the shard's limit, %d messages in transit are refused, which later ones could overtake", refused)
	}
	f.setRoom(1, 0)
	f.padding = 4 << 20
	if refused := f.publish("t", 10); refused < 5 || refused > 6 || f.info("h").Messages != uint64(230-refused) {
		t.Errorf("far beyond its quota, %d messages are refused: %v", refused, f.info("h"))
	}

	f = pinnedFixture(t, 1000)
	f.setRoom(1, 0)
	if f.publish("t", 10); f.info("h").First <= 100 || len(f.stops()) > 0 {
		t.Errorf("at max-bytes: %v, with the stops %v", f.info("h"), f.stops())
	}
}

// TestTenantPinsNoHistory: the history gives way. The shard counts all that the reader has missed, but its session does not show
// how much others have sent.
func TestTenantPinsNoHistory(t *testing.T) {
	const client = "$tenant/acme/app"
	f := newHistoryFixture(t, definition("h", 0, 1<<20, "#"))
	c := f.connect(client, &shoalpb.QueueLimits{Policy: shoalpb.QueuePolicy_QUEUE_POLICY_AUTO})
	f.follow(c, readerOf("h", "#"))
	f.publish("t", 10)
	f.replay(c)
	f.publish("t", 200)
	if pins := f.m.ReaderPins(0); len(pins) > 0 {
		t.Fatalf("it pins %v", pins)
	}
	if f.setRoom(1, 1<<30); f.info("h").Messages > 0 || len(f.stops()) > 0 {
		t.Errorf("%v, with the stops %v", f.info("h"), f.stops())
	}
	f.replay(c)
	if all, shown := f.m.counters.Overtaken, f.m.sessions.byClient[client].extra.dropped; all != 200 || shown != 1 {
		t.Errorf("%d messages count as lost, and the session shows %d", all, shown)
	}
}

// TestDefaultSizeKeepsUnread: nobody has chosen that limit, so only a shortage bounds the unread part, and stops its publishers.
func TestDefaultSizeKeepsUnread(t *testing.T) {
	if testing.Short() {
		t.Skip("stores a GiB")
	}
	const size, beyond = 4 << 20, 4
	f := pinnedFixture(t, names.DefaultBytes)
	f.padding = size
	for range names.DefaultBytes/size + beyond {
		f.publish("t", 1)
		save(t, f.m, f.rows)
	}
	if h := f.info("h"); h.First > 100 || h.First < 90 || len(f.stops()) > 0 {
		t.Fatalf("the history begins at %d, and has the stops %v", h.First, f.stops())
	}
	var cursors []*shoalpb.HistoryCursor
	f.m.Cursors("app", func(_ string, c *shoalpb.HistoryCursor) { cursors = append(cursors, c) })
	if u := f.m.Histories().Unread(cursors, 0)[0]; !u.ByDisk {
		t.Errorf("the forecast is by max-bytes: %v", u)
	}
	if f.setRoom(1, 0); len(f.stops()) != 1 {
		t.Errorf("in a shortage, the stops are %v", f.stops())
	}
	f.propose(&shoalpb.Proposal{HistoryPins: f.m.Histories().NextPins(nil, true, 0)})
	if h := f.info("h"); h.Bytes > names.DefaultBytes || h.Bytes < names.DefaultBytes-2*size {
		t.Errorf("without readers it has %d bytes", h.Bytes)
	}
}
