package shard

import (
	"fmt"
	"math"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// fastest returns the processor time of the fastest of some calls, so that other work on a busy machine does not
// matter.
func fastest(calls int, call func(n int)) time.Duration {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	used := func() time.Duration {
		var at unix.Timespec
		if err := unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &at); err != nil {
			panic(err)
		}
		return time.Duration(at.Nano())
	}
	least := time.Duration(math.MaxInt64)
	for n := range calls {
		before := used()
		call(n)
		least = min(least, used()-before)
	}
	return least
}

// inMessages returns for how many plain messages apply needs this much processor time. So a bound holds on a slow machine too,
// and under the race detector.
func inMessages(t *testing.T, took time.Duration) int {
	const batch = 1000
	f := newFixture(t, New(testConfig()))
	f.subscribe("s", f.open("s"), "a", 1)
	return int(took * batch / fastest(10, func(int) {
		for n := range batch {
			f.append("a", n)
		}
	}))
}

// TestUnsubscribeFromManyShares: a client leaves hundreds of Shared Subscriptions at once, while many
// messages of another one wait in its queue. Apply must not look at all messages for each of them.
func TestUnsubscribeFromManyShares(t *testing.T) {
	f := newFixture(t, New(testConfig()))
	conn := f.open("s")
	sub := &shoalpb.Subscribe{Client: "s", Conn: conn}
	for n := range 1001 {
		sub.Subscriptions = append(sub.Subscriptions, &shoalpb.Subscription{Filter: fmt.Sprintf("$share/g/a/%d", n), Qos: 1})
	}
	f.do(&shoalpb.Command{Subscribe: sub})
	for n := range 50_000 {
		f.do(&shoalpb.Command{Append: &shoalpb.Append{
			Message: &shoalpb.Message{Topic: "a/0", Payload: fmt.Appendf(nil, "%d", n), Qos: 1}, Picks: []*shoalpb.Pick{{Share: "$share/g/a/0"}},
		}})
	}
	took := fastest(5, func(n int) {
		un := &shoalpb.Unsubscribe{Client: "s", Conn: conn}
		for _, s := range sub.Subscriptions[1+200*n:][:200] {
			un.Filters = append(un.Filters, s.Filter)
		}
		f.do(&shoalpb.Command{Unsubscribe: un})
	})
	if n := inMessages(t, took); n > 40_000 { // usually 2,000
		t.Errorf("UNSUBSCRIBE takes as long as %d messages", n)
	}
	if n := f.m.Stats().Queued; n != 50_000 {
		t.Errorf("%d messages wait", n)
	}
}

// TestManyRetainedSendsEnd: a client subscribes again and again to thousands of filters with retained messages.
// Apply must not look at all retained sends for each of them.
func TestManyRetainedSendsEnd(t *testing.T) {
	f := newFixture(t, New(testConfig()))
	conn := f.open("s")
	sub := &shoalpb.Subscribe{Client: "s", Conn: conn}
	for n := range 10_000 {
		sub.Subscriptions = append(sub.Subscriptions, &shoalpb.Subscription{Filter: fmt.Sprint("a/", n), Qos: 1})
		sub.Replay = append(sub.Replay, AllRegisters)
	}
	took := fastest(10, func(int) { f.do(&shoalpb.Command{Subscribe: sub}) })
	if n := inMessages(t, took); n > 40_000 { // usually 5,000
		t.Errorf("SUBSCRIBE takes as long as %d messages", n)
	}
	if n := len(sendRows(f.m.sessions.byClient["s"])); n != 10_000 {
		t.Errorf("the session has %d replays", n)
	}
}

// TestManySharesOfOneAway: a client that is away has thousands of Shared Subscriptions that all match. Each
// message of others brings a copy for each of them. Apply must not look at all subscriptions for each copy.
func TestManySharesOfOneAway(t *testing.T) {
	const shares, messages = 8000, 20
	f := newFixture(t, New(testConfig()))
	f.format = logformat.FirstFormat // now a session gets fewer, but it may still have them
	conn := f.open("s")
	sub, picks := &shoalpb.Subscribe{Client: "s", Conn: conn}, make([]*shoalpb.Pick, shares)
	for n := range shares {
		name := fmt.Sprintf("$share/%d/#", n)
		sub.Subscriptions = append(sub.Subscriptions, &shoalpb.Subscription{Filter: name, Qos: 1})
		picks[n] = &shoalpb.Pick{Share: name}
	}
	f.do(&shoalpb.Command{Subscribe: sub})
	f.format = 0
	f.do(&shoalpb.Command{Close: &shoalpb.Close{Client: "s", Conn: conn}})
	publish := func(int) {
		f.do(&shoalpb.Command{Append: &shoalpb.Append{Message: &shoalpb.Message{Topic: "a", Qos: 1}, Picks: picks}})
	}
	took := fastest(messages/2, publish) // later ones find the queue full
	for n := range messages / 2 {
		publish(n)
	}
	if n := inMessages(t, took); n > 20_000 { // usually 2,000
		t.Errorf("a message takes as long as %d plain ones", n)
	}
	if n := f.m.Stats().Queued; n != 100_000 {
		t.Errorf("%d messages wait", n)
	}
}
