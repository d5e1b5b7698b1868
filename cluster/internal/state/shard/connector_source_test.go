package shard

import (
	"fmt"
	"math"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	names "github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// sourceFixture has one connector, and does the work of its owner and of the shard's leader.
type sourceFixture struct {
	historyFixture
	owner scriptConn
}

func newSourceFixture(t testing.TB) *sourceFixture {
	f := &sourceFixture{historyFixture: newHistoryFixture(t, definition("h", 0, 1<<20, "#"))}
	f.propose(roomOf(1 << 20))
	f.do(&shoalpb.Command{Connector: &shoalpb.ConnectorCommand{
		Client: testConnector, Action: shoalpb.ConnectorCommand_ACTION_CREATE, Payer: 1, Filters: []string{"#"}, History: &shoalpb.HistoryCursor{Name: "h"},
	}})
	f.open()
	return f
}

func (f *sourceFixture) open() {
	open := &shoalpb.Open{Client: testConnector, ExpiryS: neverExpires, Window: 3, Payer: 1, Limits: &shoalpb.QueueLimits{}}
	f.owner = scriptConn{client: testConnector, conn: f.do(&shoalpb.Command{Open: open}).Open.Conn}
}

func (f *sourceFixture) session() *session { return f.m.sessions.byClient[testConnector] }

// change sends a command of the owner, with the mark of the history that a reader has.
func (f *sourceFixture) change(c *shoalpb.ConnectorCommand, reader *shoalpb.Subscription) {
	if reader != nil {
		c.Former = &shoalpb.HistoryMark{}
		for _, i := range f.m.Histories().Describe(reader.History.Name) {
			c.Former = &shoalpb.HistoryMark{Id: i.State.Id, First: i.First, End: i.End, NowUs: f.wallUs}
		}
	}
	c.Client, c.Conn = testConnector, f.owner.conn
	f.do(&shoalpb.Command{Connector: c})
}

// presentReader returns the reader of the definition, or nil.
func (f *sourceFixture) presentReader() *shoalpb.Subscription {
	for _, r := range f.session().readers().All() {
		if !names.IsFormer(r.Filter) {
			return r
		}
	}
	return nil
}

// overlapping returns the former reader that has no end yet, or nil.
func (f *sourceFixture) overlapping() *shoalpb.Subscription {
	for _, r := range f.session().readers().All() {
		if names.IsFormer(r.Filter) && r.History.End == nil {
			return r
		}
	}
	return nil
}

// edit defines the connector. Without a history it has subscriptions.
func (f *sourceFixture) edit(history, filter string, excluded ...string) {
	c := &shoalpb.ConnectorCommand{Action: shoalpb.ConnectorCommand_ACTION_DEFINE, Filters: []string{filter}, Excluded: excluded}
	if history != "" {
		c.History = &shoalpb.HistoryCursor{Name: history}
	}
	f.change(c, f.presentReader())
}

func (f *sourceFixture) endOverlap() {
	f.change(&shoalpb.ConnectorCommand{Action: shoalpb.ConnectorCommand_ACTION_END_OVERLAP}, f.overlapping())
}

// work proposes refills and a page for each reader that may have one, and then takes some messages.
func (f *sourceFixture) work(page, taken int) []int {
	for _, p := range f.rows.refills(f.t, f.m) {
		f.propose(p)
	}
	for _, r := range slices.Backward(f.m.Readers(testConnector)) {
		if p := f.rows.historyPage(f.t, f.m, testConnector, r.Subscription, page); p != nil && r.Messages > 0 {
			f.propose(p)
		}
	}
	return f.take(f.owner, taken)
}

// finish returns all that the connector has yet to write.
func (f *sourceFixture) finish() (numbers []int) {
	for {
		before := proto.CloneOf(f.m.Session(&shoalpb.SessionsRequest{Prefix: testConnector, Subscriptions: true}, 0))
		got := f.work(math.MaxInt, math.MaxInt)
		if numbers = append(numbers, got...); len(got) == 0 && proto.Equal(before, f.m.Session(&shoalpb.SessionsRequest{Prefix: testConnector, Subscriptions: true}, 0)) {
			return numbers
		}
	}
}

// TestEditsApplyToNewMessages: whenever its history and filters change, a connector gets each message that the definition in
// force has selected, once and in the order of its topic.
func TestEditsApplyToNewMessages(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		draw := func(n int, label string) int { return rapid.IntRange(0, n-1).Draw(rt, label) }
		f := newSourceFixture(rapidTB{t, rt})
		if draw(2, "short heads") == 1 {
			f.enable(tinyTails, 1<<20)
		}
		topics, topicOf := []string{"a", "b"}, map[int]string{}
		want, got := map[string][]int{}, map[string][]int{}
		filter, excluded, histories := "#", []string(nil), 0
		publish := func() {
			name := topics[draw(2, "topic")]
			selected := topic.MatchOne(filter, name) && !slices.Contains(excluded, name)
			if r := f.overlapping(); r != nil {
				selected = selected || topic.MatchOne(r.History.Filters[0], name) && !slices.Contains(r.History.Excluded, name)
			}
			for range 1 + draw(6, "count") {
				if f.publish(name, 1); selected {
					want[name] = append(want[name], f.last)
				}
				topicOf[f.last] = name
			}
		}
		receive := func(numbers []int) {
			for _, n := range numbers {
				got[topicOf[n]] = append(got[topicOf[n]], n)
			}
		}
		for range draw(30, "steps") {
			switch draw(7, "step") {
			case 0, 1:
				publish()
			case 2:
				receive(f.work(1+draw(4, "page"), 1+draw(4, "taken")))
			case 3:
				f.restart()
				f.leave(f.owner)
				f.open()
			default:
				history := f.presentReader().GetHistory().GetName()
				switch draw(3, "source") {
				case 0:
					history = ""
				case 1: // a new one has only new messages
					history, histories = fmt.Sprint("h", histories), histories+1
					f.do(historyCommand(shoalpb.HistoryCommand_ACTION_ADD, definition(history, 0, 1<<20, "#")))
				}
				filter, excluded = []string{"#", "a", "b"}[draw(3, "filter")], topics[:draw(2, "excluded")]
				if f.edit(history, filter, excluded...); f.overlapping() != nil {
					publish()
					f.restart()
					receive(f.work(3, 3))
					f.endOverlap()
				}
			}
		}
		f.endOverlap()
		if receive(f.finish()); fmt.Sprint(got) != fmt.Sprint(want) {
			rt.Fatalf("it writes %v, want %v", got, want)
		}
		s, row := f.session(), &shoalpb.SessionRow{}
		if s.connector().Record(row); s.readers().Len() > 1 || s.holdsTail() || row.Connector.Overlap != nil {
			rt.Fatalf("%v and %v are left", s.readers().All(), row.Connector.Overlap)
		}
	})
}

// TestOverlapLeavesOutNothingThatOnlyLooksAlike: a record without a copy stays, although an equal message was queued.
func TestOverlapLeavesOutNothingThatOnlyLooksAlike(t *testing.T) {
	for name, repeat := range map[string]func(f *sourceFixture){
		"once, later": func(f *sourceFixture) { f.wait(1500); f.last--; f.publish("t", 1) },
		"twice":       func(f *sourceFixture) { f.last--; f.publish("t", 1); f.last--; f.publish("t", 1) },
	} {
		f := newSourceFixture(t)
		f.publish("t", 1)
		mark := &shoalpb.HistoryMark{Id: f.info("h").State.Id, NowUs: f.wallUs} // the message has come since
		f.change(&shoalpb.ConnectorCommand{Action: shoalpb.ConnectorCommand_ACTION_DEFINE, Filters: []string{"#"}, Former: mark}, nil)
		repeat(f)
		f.change(&shoalpb.ConnectorCommand{Action: shoalpb.ConnectorCommand_ACTION_END_OVERLAP, Former: &shoalpb.HistoryMark{Id: mark.Id, End: 1}}, nil)
		if got := f.finish(); len(got) != int(f.info("h").Messages) {
			t.Errorf("repeated %s: it writes %v", name, got)
		}
	}
}

// TestRemovedHistoryCountsWhatIsUnread: once, for present and former readers, and also if its name is used again.
func TestRemovedHistoryCountsWhatIsUnread(t *testing.T) {
	d := definition("h", 0, 1<<20, "#")
	for _, steps := range []string{"r", "ra", "er", "re", "rae", "era", "ur", "ru", "rau", "ura"} {
		f := newSourceFixture(t)
		f.publish("t", 5)
		f.expectRun(f.finish(), 1, 5)
		f.publish("t", 7)
		for _, step := range steps {
			switch step {
			case 'r':
				f.do(historyCommand(shoalpb.HistoryCommand_ACTION_REMOVE, d))
			case 'a':
				f.do(historyCommand(shoalpb.HistoryCommand_ACTION_ADD, d))
				f.publish("t", 3)
			case 'e':
				f.edit("h", "t")
			case 'u':
				f.edit("", "#")
				f.endOverlap()
			}
			f.restart()
		}
		if got := f.finish(); f.m.counters.Overtaken != 7 || len(got) != f.last-12 || f.session().holdsTail() {
			t.Errorf("%s: it writes %v, and %d count as lost", steps, got, f.m.counters.Overtaken)
		}
	}
}

// TestEndedSessionLeavesItsReadersToBeCounted: that outlasts a restart, and a repeated count does nothing.
func TestEndedSessionLeavesItsReadersToBeCounted(t *testing.T) {
	f := newSourceFixture(t)
	f.publish("t", 5)
	f.edit("h", "t")
	f.change(&shoalpb.ConnectorCommand{Action: shoalpb.ConnectorCommand_ACTION_REWIND, History: &shoalpb.HistoryCursor{Name: "h"}}, nil)
	f.change(&shoalpb.ConnectorCommand{Action: shoalpb.ConnectorCommand_ACTION_REMOVE}, nil)
	c := f.connect("c", nil)
	f.follow(c, readerOf("h", "#"))
	f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: "c", CleanStart: true, ExpiryS: 60, Payer: 2}}) // its own decision
	f.restart()
	list := f.m.Abandoned(9)
	for _, r := range slices.Concat(list, list) {
		next := proto.CloneOf(r.Subscription.History)
		next.Missed += 5
		f.propose(&shoalpb.Proposal{HistoryPage: &shoalpb.HistoryPage{Client: r.Client, Filter: r.Subscription.Filter, From: r.Subscription.History, Next: next, Abandoned: true}})
	}
	if f.restart(); len(list) != 2 || len(f.m.Abandoned(9)) > 0 || f.m.counters.SessionEnded != 10 {
		t.Errorf("%v are abandoned, and %d count as lost", list, f.m.counters.SessionEnded)
	}
	if stats := f.m.Stats(); stats.Account() != nil {
		t.Error(stats.Account())
	}
}
