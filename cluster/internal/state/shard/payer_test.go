package shard

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// untilFull calls more until it is refused, with numbers from 0, and returns how often it was
// not.
func untilFull(t *testing.T, most int, more func(i int) *shoalpb.Answer) int {
	t.Helper()
	for i := range most {
		switch a := more(i); a.GetCode() {
		case shoalpb.Code_CODE_DONE:
		case shoalpb.Code_CODE_QUOTA, shoalpb.Code_CODE_RETAIN_FULL:
			return i
		default:
			t.Fatalf("number %d: %v", i, a)
		}
	}
	return most
}

// openOf opens a durable session for a payer.
func (f *fixture) openOf(payer uint64, client string, own uint64) *shoalpb.Answer {
	f.t.Helper()
	return f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: client, ExpiryS: 60, Window: 32, Payer: payer, PayerSessions: own}})
}

// TestSessionsAreSharedOut: one user gets four fifths of a shard's durable sessions and
// leaves room for others, who find some however many came before them. Entries of older
// formats know no users.
func TestSessionsAreSharedOut(t *testing.T) {
	config := testConfig()
	config.limits.Sessions = 1000
	f := newFixture(t, New(config))
	openAll := func(payer uint64) int {
		return untilFull(t, 2000, func(i int) *shoalpb.Answer { return f.openOf(payer, fmt.Sprintf("%d-%d", payer, i), 0) })
	}
	for payer, want := range []int{800, 160, 32, 7} {
		if got := openAll(uint64(payer)); got != want {
			t.Errorf("payer %d has got %d sessions, want %d", payer, got, want)
		}
	}
	if a := f.openOf(0, "0-17", 0); a.Open == nil || !a.Open.Present {
		t.Errorf("one who has a session does not come back: %v", a)
	}
	if a := f.openOf(9, "0-17", 0); a.Open == nil || !a.Open.Present {
		t.Errorf("nor does it as another user: %v", a)
	}

	f = newFixture(t, New(config))
	f.format = logformat.FirstFormat
	if got := openAll(0); got != 1000 {
		t.Errorf("in format 1, %d sessions of 1000", got)
	}
}

// TestSessionsOfAUser: a user with a bound of its own has no more, and who ends a session
// makes room.
func TestSessionsOfAUser(t *testing.T) {
	f := newFixture(t, New(testConfig()))
	if got := untilFull(t, 10, func(i int) *shoalpb.Answer { return f.openOf(1, fmt.Sprint(i), 3) }); got != 3 {
		t.Errorf("%d sessions of 3", got)
	}
	if a := f.openOf(2, "other", 3); a.Open == nil {
		t.Errorf("another user: %v", a)
	}
	if a := f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: "transient", Payer: 1, PayerSessions: 3}}); a.Open == nil {
		t.Errorf("a transient session: %v", a)
	}
	f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: "1", CleanStart: true, Payer: 1, PayerSessions: 3}})
	if a := f.openOf(1, "new", 3); a.Open == nil {
		t.Errorf("in the place of another: %v", a)
	}
}

// TestSessionsOfOthers: who asks for its own sessions only does not get another payer's,
// connected or not, in whatever way it asks. What is over is nobody's, and so is what
// came before there were payers.
func TestSessionsOfOthers(t *testing.T) {
	for _, expiry := range []uint32{0, 60} {
		for _, connected := range []bool{true, false} {
			for _, first := range []uint64{0, 1} {
				for way := range 8 {
					f := newFixture(t, New(testConfig()))
					a := f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: "c", ExpiryS: expiry, Window: 1, Payer: first}})
					if !connected {
						f.do(&shoalpb.Command{Close: &shoalpb.Close{Client: "c", Conn: a.Open.Conn, Drained: true}})
					}
					others := first != 0 && (connected || expiry > 0)
					row := func() string {
						return string(f.m.sessions.byClient["c"].Row(statefile.Encoder{Use: func(*body.Body) {}, UserOf: f.m.quotas.UserOf}))
					}
					before := ""
					if others {
						before = row()
					}
					open := func(payer uint64) shoalpb.Code {
						return f.do(&shoalpb.Command{Open: &shoalpb.Open{
							Client: "c", ExpiryS: 60, Window: 1, Payer: payer, OnlyOwn: true, Seen: 1 << 40,
							CleanStart: way&1 > 0, Ask: way&2 > 0, Force: way&4 > 0,
						}}).GetCode()
					}
					if got := open(2); (got == shoalpb.Code_CODE_OTHER_PAYER) != others {
						t.Errorf("expiry %d, connected %t, of %d, way %d: %v", expiry, connected, first, way, got)
					}
					if others && row() != before {
						t.Errorf("expiry %d, connected %t, way %d: something has changed", expiry, connected, way)
					}
					if got := open(1); others && got == shoalpb.Code_CODE_OTHER_PAYER {
						t.Errorf("expiry %d, connected %t, way %d: its own session is refused", expiry, connected, way)
					}
				}
			}
		}
	}
}

// TestRetainedAreSharedOut: one client leaves room for others of its user, and they for
// other users, in messages and in bytes. Replacing a value is always allowed.
func TestRetainedAreSharedOut(t *testing.T) {
	for _, of := range []struct {
		what string
		Limits
		size int
	}{
		{"messages", Limits{RetainedMessages: 1000}, 20},
		{"bytes", Limits{RetainedBytes: 1_000_000}, 990},
	} {
		config := testConfig()
		config.limits = of.Limits
		f := newFixture(t, New(config))
		retain := func(payer uint64, client, topic string, size int) *shoalpb.Answer {
			m := &shoalpb.Message{Topic: topic, Payload: []byte(strings.Repeat("x", size)), Retain: true, Publisher: client, Payer: payer}
			return f.do(&shoalpb.Command{Retain: &shoalpb.Retain{Message: m}})
		}
		retainAll := func(payer uint64, client string) int {
			return untilFull(t, 2000, func(i int) *shoalpb.Answer {
				return retain(payer, client, fmt.Sprintf("%s%03d", client, i), of.size-9-len(client))
			})
		}
		a, b, c := retainAll(1, "a"), retainAll(1, "b"), retainAll(2, "c")
		if a < 750 || a > 780 || b < 20 || a+b > 815 || c < 140 || a+b+c > 975 {
			t.Errorf("%s: one client has %d, the next of its user %d, that of another %d", of.what, a, b, c)
		}
		if answer := retain(1, "a", "a000", of.size-10); answer != nil {
			t.Errorf("%s: a value in the place of another: %v", of.what, answer)
		}
		if of.RetainedMessages > 0 {
			if answer := retain(1, "a", "a000", 5000); answer != nil {
				t.Errorf("a larger one: %v", answer)
			}
		}
	}
}

// TestRetainedValuesCanBeReplacedAtTheLimit: also by larger ones, of the same user or of others. Whoever uses up the reserve for that
// leaves room for others, and a refusal deletes no value that was acknowledged.
func TestRetainedValuesCanBeReplacedAtTheLimit(t *testing.T) {
	var f *fixture
	var client string
	retain := func(payer uint64, topic string, size int, qos uint32) *shoalpb.Answer {
		m := &shoalpb.Message{Topic: topic, Payload: make([]byte, size), Qos: qos, Retain: true, Publisher: client, Payer: payer}
		return f.do(&shoalpb.Command{Retain: &shoalpb.Retain{Message: m}})
	}
	fill := func(users uint64) {
		config := testConfig()
		config.limits = Limits{RetainedBytes: 100_000}
		f, client = newFixture(t, New(config)), "gateway"
		for payer := range users {
			untilFull(t, 2000, func(i int) *shoalpb.Answer { return retain(payer+1, fmt.Sprint(payer+1, "/", i), 100, 1) })
		}
	}
	fill(10)
	client = "another connection"
	for _, payer := range []uint64{1, 10, 11} {
		if a := retain(payer, "new", 100, 1); a.GetCode() != shoalpb.Code_CODE_RETAIN_FULL {
			t.Fatalf("a new topic of user %d: %v", payer, a)
		}
		if a := retain(payer, "1/0", 200+int(payer), 1); a != nil {
			t.Errorf("a larger value of user %d: %v", payer, a)
		}
	}

	fill(1)
	n := untilFull(t, 500, func(i int) *shoalpb.Answer { return retain(1, fmt.Sprint("1/", i), 1000, 1) })
	refused := fmt.Sprint("1/", n)
	if a := retain(2, "new", 100, 1); n == 0 || n == 500 || a != nil {
		t.Errorf("after %d larger values, the new topic of another user: %v", n, a)
	}
	if got := retainedIn(t, f.m, nil)[refused]; len(got) != 100 {
		t.Errorf("after a refusal, the topic has %d bytes", len(got))
	}
	retain(1, refused, 1000, 0)
	if _, has := retainedIn(t, f.m, nil)[refused]; has {
		t.Error("a value stays that is out of date, and no publisher was told")
	}
}

// TestHeldBytes: what all sessions have in filters and Wills is bounded and shared out.
func TestHeldBytes(t *testing.T) {
	config := testConfig()
	config.limits.HeldBytes = 1 << 20
	f := newFixture(t, New(config))
	conns := map[string]uint64{}
	subscribe := func(payer uint64, client, filter string) *shoalpb.Answer {
		if conns[client] == 0 {
			conns[client] = f.openOf(payer, client, 0).Open.Conn
		}
		a := f.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{
			Client: client, Conn: conns[client], Subscriptions: []*shoalpb.Subscription{{Filter: filter, Qos: 1}},
		}})
		return a
	}
	many := untilFull(t, 5000, func(i int) *shoalpb.Answer { return subscribe(1, fmt.Sprint("a", i/100), fmt.Sprint("one/", i)) })
	if held := f.m.Stats().HeldBytes; held < 800<<10 || held > 860<<10 {
		t.Errorf("one user has %d bytes in %d subscriptions", held, many)
	}
	if a := subscribe(1, "a0", "one/0"); a.Subscribe == nil {
		t.Errorf("a subscription that is there: %v", a)
	}
	if a := subscribe(2, "b", "two"); a.Subscribe == nil {
		t.Errorf("another user: %v", a)
	}
	will := func(payer uint64, client string, size int) *shoalpb.Answer {
		w := &shoalpb.Will{Message: &shoalpb.Message{Topic: "will", Payload: make([]byte, size)}}
		return f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: client, Payer: payer, Will: w}})
	}
	if a := will(1, "c", 1); a.GetCode() != shoalpb.Code_CODE_QUOTA {
		t.Errorf("a Will of the first user: %v", a)
	}
	if a := f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: "c", Payer: 1}}); a.Open == nil {
		t.Errorf("the same client without a Will: %v", a)
	}
	if got := untilFull(t, 100, func(i int) *shoalpb.Answer { return will(2, fmt.Sprint("d", i), 16<<10) }); got < 5 || got > 13 {
		t.Errorf("%d Wills of 16 KiB of another user", got)
	}
	if a := will(2, "d0", 16<<10); a.Open == nil {
		t.Errorf("a Will in the place of its like: %v", a)
	}
}

// TestNodesSayNoBounds: a node tells its replica of a shard which one it is, and nothing
// that apply decides by. RestoreBytes decides what is in memory alone: TestRandom
// compares replicas with and without.
func TestNodesSayNoBounds(t *testing.T) {
	var told []string
	for _, f := range reflect.VisibleFields(reflect.TypeFor[Config]()) {
		if f.IsExported() {
			told = append(told, f.Name)
		}
	}
	if want := []string{"Group", "Life", "RestoreBytes", "RegisterOf", "SlotOf"}; !slices.Equal(told, want) {
		t.Errorf("a node tells its replica %q, want %q; bounds belong into Limits", told, want)
	}
}

// TestQueuesAreSharedOut: before logformat.FormatFlow, a queue that may not get longer loses its oldest message for
// each that comes. Others of its user, and those of others, have room, and a client that
// is connected gets its messages whatever waits for those who are away.
func TestQueuesAreSharedOut(t *testing.T) {
	config := testConfig()
	config.limits.Queued = 1000
	f := newFixture(t, New(config))
	f.format = logformat.FormatTaken
	away := func(payer uint64, client string) {
		conn := f.openOf(payer, client, 0).Open.Conn
		f.subscribe(client, conn, client, 1)
		f.do(&shoalpb.Command{Close: &shoalpb.Close{Client: client, Conn: conn, Drained: true}})
	}
	fillUp := func(client string) int {
		for i := range 2000 {
			f.append(client, i)
		}
		if q := &f.m.sessions.byClient[client].queue; q.Len() > 0 {
			_, first := q.Next(0, false)
			last := q.Find(q.NextSeq() - 1)
			if got := string(last.Body.Message.Payload); got != "1999" || string(first.Body.Message.Payload) != fmt.Sprint(2000-q.Len()) {
				t.Errorf("%s: from %s to %s", client, first.Body.Message.Payload, got)
			}
			return q.Len()
		}
		return 0
	}
	away(1, "a")
	away(1, "b")
	away(2, "c")
	a, b, c := fillUp("a"), fillUp("b"), fillUp("c")
	if a < 750 || a > 780 || b < 20 || a+b > 805 || c < 120 || a+b+c > 970 {
		t.Errorf("%d messages wait for one client, %d for the next of its user, %d for that of another", a, b, c)
	}
	for i := range 20 { // until nothing is free
		away(3, fmt.Sprint("d", i))
		fillUp(fmt.Sprint("d", i))
	}
	conn := f.openOf(1, "here", 0).Open.Conn
	f.subscribe("here", conn, "here", 1)
	for i := range queue.MinSendable {
		f.append("here", i)
	}
	if got := f.m.sessions.byClient["here"].queue.Len(); got != queue.MinSendable {
		t.Errorf("%d messages are on the way to a client that is connected, not %d", got, queue.MinSendable)
	}
	replays := func() {
		f.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{
			Client: "here", Conn: conn, Subscriptions: []*shoalpb.Subscription{{Filter: "r/#", Qos: 1}}, Replay: []uint32{1},
		}})
	}
	replays()
	f.m.NextPages(func(r PageRequest) bool {
		if r.Messages != 0 {
			t.Errorf("a page may have %d messages, and there is no room", r.Messages)
		}
		return true
	})
	// Retained messages, too, come as far as there is room, and none is passed over.
	var seqs []uint64
	for i := range queue.MinSendable {
		seqs = append(seqs, uint64(i+1))
	}
	f.do(&shoalpb.Command{Ack: &shoalpb.Ack{Client: "here", Conn: conn, Seqs: seqs}})
	replays()
	for _, page := range []struct{ messages, taken int }{{queue.MinSendable + 1, 0}, {queue.MinSendable, queue.MinSendable}} {
		f.m.NextPages(func(r PageRequest) bool {
			if r.Messages != queue.MinSendable {
				t.Errorf("a page may have %d messages, not %d", r.Messages, queue.MinSendable)
			}
			p := &shoalpb.Page{Client: "here", Replay: r.ID, Group: 1, NextGroup: 2}
			for i := range page.messages {
				p.Messages = append(p.Messages, &shoalpb.Message{Topic: fmt.Sprint("r/", i), Payload: []byte("x"), Qos: 1})
			}
			f.propose(&shoalpb.Proposal{Page: p})
			return true
		})
		if got := f.m.sessions.byClient["here"].queue.Len(); got != page.taken {
			t.Errorf("of a page of %d messages %d are in the queue, not %d", page.messages, got, page.taken)
		}
	}
	// Not even one retained message comes to a client that is away: it would be lost.
	conn = f.openOf(1, "gone", 0).Open.Conn
	f.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{
		Client: "gone", Conn: conn, Subscriptions: []*shoalpb.Subscription{{Filter: "r/#", Qos: 1}}, Replay: []uint32{1},
	}})
	f.do(&shoalpb.Command{Close: &shoalpb.Close{Client: "gone", Conn: conn, Drained: true}})
	f.propose(&shoalpb.Proposal{Page: &shoalpb.Page{Client: "gone", Replay: f.m.sends.LastID(), Group: 1, NextGroup: 2,
		Messages: []*shoalpb.Message{{Topic: "r/0", Payload: []byte("x"), Qos: 1}}}})
	if gone := f.m.sessions.byClient["gone"]; !gone.sends().IsSending() || dropped(gone) != 0 {
		t.Errorf("a replay without room ended and lost %d messages", dropped(gone))
	}
	if got := f.m.Stats().Queued; got > 1000+queue.MinSendable {
		t.Errorf("%d messages wait, of 1000", got)
	}
	wide := f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: "wide", ExpiryS: 60, Window: 100, Payer: 1}}).Open.Conn
	f.subscribe("wide", wide, "wide", 1)
	for i := range 200 {
		f.append("wide", i)
	}
	if got := f.m.sessions.byClient["wide"].queue.Len(); got != 100 {
		t.Errorf("%d messages are on the way to a client with a window of 100", got)
	}
	st := f.m.Stats()
	if err := st.Account(); err != nil {
		t.Error(err)
	}
}

// TestFullQueuesAreEqual: when the room for queued messages runs out while a message is given to many sessions,
// a replica that comes from a checkpoint has to give it to the same of them. It knows them in another order.
func TestFullQueuesAreEqual(t *testing.T) {
	config := testConfig()
	config.limits.Queued = 300
	f := newFixture(t, New(config))
	for i := range 20 {
		client := fmt.Sprint("c", (i*7+5)%20)
		conn := f.openOf(uint64(1+i%3), client, 0).Open.Conn
		f.subscribe(client, conn, "t", 1)
		if i%2 == 0 {
			f.subscribe(client, conn, "+", 1)
		}
		f.do(&shoalpb.Command{Close: &shoalpb.Close{Client: client, Conn: conn, Drained: true}})
	}
	rows := memRows{}
	save(t, f.m, rows)
	again := newFixture(t, load(t, config, rows))
	for i := range 50 {
		f.append("t", i)
		again.append("t", i)
		if f.m.Digest() != again.m.Digest() {
			t.Fatalf("after %d messages, the replicas differ: %d and %d are queued", i+1, f.m.Stats().Queued, again.m.Stats().Queued)
		}
	}
	if n := f.m.Stats().Queued; n < 200 || n > 320 {
		t.Errorf("%d messages are queued, and the limit is 300", n)
	}
}

// Of a Shared Subscription's members the one whose user has room gets a message, even if
// more wait for it already.
func TestShareGoesWhereRoomIs(t *testing.T) {
	config := testConfig()
	config.limits.Queued = 4000
	f := newFixture(t, New(config))
	for payer, client := range []string{"full", "member of full", "member"} {
		conn := f.openOf(uint64(1+payer/2), client, 0).Open.Conn
		f.subscribe(client, conn, client, 1)
		if payer > 0 {
			f.subscribe(client, conn, "$share/g/jobs", 1)
		}
		f.do(&shoalpb.Command{Close: &shoalpb.Close{Client: client, Conn: conn, Drained: true}})
	}
	for i := range 4000 {
		f.append("full", i)
	}
	for i := range backlog.MaxGuaranteedRoom {
		f.append("member of full", i)
	}
	for i := range backlog.MaxGuaranteedRoom + 1 {
		f.append("member", i)
	}
	before := f.m.sessions.byClient["member of full"].queue.Len()
	for range 20 {
		f.do(&shoalpb.Command{Append: &shoalpb.Append{
			Message: &shoalpb.Message{Topic: "jobs", Qos: 1}, Picks: []*shoalpb.Pick{{Share: "$share/g/jobs"}},
		}})
	}
	if of, other := f.m.sessions.byClient["member of full"].queue.Len()-before, f.m.sessions.byClient["member"].queue.Len()-backlog.MaxGuaranteedRoom-1; of != 0 || other != 20 {
		t.Errorf("%d messages went to the member whose user has no room, %d to the other", of, other)
	}
}
