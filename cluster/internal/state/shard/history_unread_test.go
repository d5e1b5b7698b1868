package shard

import (
	"strconv"
	"testing"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/format"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/history"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestUnreadCountsRecords: from each offset, across a jump, and within a range.
func TestUnreadCountsRecords(t *testing.T) {
	f := newHistoryFixture(t, definition("h", 0, 1<<20, "#"))
	f.publish("t", 30)
	f.propose(&shoalpb.Proposal{Recover: &shoalpb.Recover{Server: &shoalpb.NodeDisk{}, Shards: 1}})
	f.wallUs = 1e15
	f.publish("t", 20)
	i := f.info("h")
	unread := func(c *shoalpb.HistoryCursor) *shoalpb.HistoryUnread {
		c.Name, c.Id = "h", i.State.Id
		return f.m.Histories().Unread([]*shoalpb.HistoryCursor{c}, f.m.Clock())[0]
	}
	for offset := range uint64(31) {
		if u := unread(&shoalpb.HistoryCursor{Offset: offset}); u.Messages != 50-offset || u.Bytes > u.KeptBytes || u.KeptBytes > i.Bytes || u.Outdated {
			t.Errorf("from %d: %v", offset, u)
		}
	}
	for want, c := range map[uint64]*shoalpb.HistoryCursor{
		0: {Offset: i.End}, 3: {Offset: i.End - 3}, 20: {SinceUs: 1e15}, 12: {Offset: 5, End: new(uint64(17))}, 25: {Offset: 5, End: &i.End, UntilUs: 1e15},
	} {
		if u := unread(c); u.Messages != want {
			t.Errorf("%v has %d unread, want %d", c, u.Messages, want)
		}
	}
}

// TestReadersTakeTheMemoryOfSubscriptions: they are refused at the limit, and give back what they have taken.
func TestReadersTakeTheMemoryOfSubscriptions(t *testing.T) {
	f := newHistoryFixture(t, definition("h", 0, 1<<20, "#"))
	c, before := f.connect("c", nil), f.m.Stats()
	f.propose(Limits{HeldBytes: before.HeldBytes + 5*history.ReaderOverhead}.Proposal())
	granted := 0
	for f.follow(c, readerOf("h", strconv.Itoa(granted))).GetSubscribe() != nil {
		granted++
	}
	if f.restart(); granted == 0 || granted >= 5 || f.m.Stats().Subscriptions != before.Subscriptions+granted {
		t.Fatalf("%d readers are granted: %+v", granted, f.m.Stats())
	}
	f.do(&shoalpb.Command{Unsubscribe: &shoalpb.Unsubscribe{Client: "c", Conn: c.conn, Filters: []string{readerOf("h", "0").Filter}}})
	f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: "c", CleanStart: true, ExpiryS: 60}})
	if after := f.m.Stats(); after.HeldBytes != before.HeldBytes || after.Subscriptions != before.Subscriptions {
		t.Errorf("%+v, was %+v", after, before)
	}
}

// TestReadersCountFromTheirFormatOn: a session keeps the readers that it got before, and may repeat them.
func TestReadersCountFromTheirFormatOn(t *testing.T) {
	f := newHistoryFixture(t, definition("h", 0, 1<<20, "#"))
	c, empty := f.connect("c", &shoalpb.QueueLimits{Subscriptions: 1}), f.m.Stats().HeldBytes
	f.m.rules = format.RulesOf(logformat.FormatLosses)
	if a := f.follow(c, readerOf("h", "a"), readerOf("h", "b")); a.GetSubscribe() == nil || f.m.Stats().HeldBytes != empty {
		t.Fatalf("in format 14: %v, and %d bytes", a, f.m.Stats().HeldBytes)
	}
	f.m.setFormat(logformat.FormatRoom)
	held := f.m.Stats().HeldBytes
	if f.restart(); held <= empty || f.m.Stats().HeldBytes != held {
		t.Errorf("%d bytes without readers, %d with them, and %d after a restart", empty, held, f.m.Stats().HeldBytes)
	}
	if f.follow(c, readerOf("h", "a")).GetSubscribe() == nil || f.follow(c, readerOf("h", "c")).GetCode() != shoalpb.Code_CODE_QUOTA {
		t.Error("want a reader to be repeated, and a new one refused")
	}
}
