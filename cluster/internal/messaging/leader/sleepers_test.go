package leader

import (
	"fmt"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/test/heaptest"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// sleepers registers the devices from <= i < to, which subscribe to topic and disconnect.
func (x *rig) sleepers(from, to int, topic string, limits *shoalpb.QueueLimits) {
	for ; from < to; from += 500 {
		var opens, rest []*shoalpb.Command
		for i := from; i < min(from+500, to); i++ {
			opens = append(opens, &shoalpb.Command{Open: &shoalpb.Open{Client: fmt.Sprint("meter-", i), ExpiryS: 1 << 30, Window: 10, Limits: limits}})
		}
		for i, a := range x.propose("a", opens...) {
			client, conn := opens[i].Open.Client, a.Open.Conn
			rest = append(rest,
				&shoalpb.Command{Subscribe: &shoalpb.Subscribe{Client: client, Conn: conn, Subscriptions: []*shoalpb.Subscription{{Filter: topic, Qos: 1}}}},
				&shoalpb.Command{Close: &shoalpb.Close{Client: client, Conn: conn, Drained: true}})
		}
		x.send("a", rest...)
	}
}

func (x *rig) appendTo(topic string, n int) {
	commands := make([]*shoalpb.Command, n)
	for i := range commands {
		commands[i] = &shoalpb.Command{Append: &shoalpb.Append{Message: &shoalpb.Message{Topic: topic, Qos: 1}}}
	}
	x.send("a", commands...)
}

// awaitRounds returns the outlook after so many more measurements.
func (x *rig) awaitRounds(n int) Outlook {
	for lead := x.leads.serving(1); n > 0; n-- {
		for last := lead.forecast.Load(); lead.forecast.Load() == last; {
			time.Sleep(forecastInterval / 16)
		}
	}
	return x.leads.Outlook(1)
}

// awaitIdle fails unless the queue of a client is idle after so many measurements.
func (x *rig) awaitIdle(client string, rounds int) {
	x.t.Helper()
	x.awaitRounds(rounds)
	x.g.Read(func(m *Machine) {
		if m.IdleKindOf(client) == shard.NotIdle {
			x.t.Errorf("the queue of %s is still active", client)
		}
	})
}

func (x *rig) fullIn(client string) *uint64 {
	return x.leads.AcceptSessions(x.t.Context(), &shoalpb.SessionsRequest{Group: 1, Prefix: client, Exact: true}).Sessions[0].FullInS
}

// TestRoundCostsNothingForUnchangedQueues: neither short nor full ones add steps or allocations.
func TestRoundCostsNothingForUnchangedQueues(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		cost := func(from, to int) (steps, bytes int) {
			half := (from + to) / 2
			x.sleepers(from, half, fmt.Sprint(from), nil)
			x.sleepers(half, to, fmt.Sprint(from), &shoalpb.QueueLimits{Messages: 2})
			x.appendTo(fmt.Sprint(from), 2)
			if o := x.awaitRounds(3); o.Full.Count != to/2 || o.Longest.Messages != 2 {
				t.Errorf("of %d queues, %d are full, and the longest is %+v", to, o.Full.Count, o.Longest)
			}
			var trends trends
			bytes = heaptest.Allocated(func() {
				for range 20 {
					_, levels := x.leads.serving(1).nextForecast(t.Context(), &trends, time.Now())
					steps = len(levels.queues)
				}
			})
			return steps, bytes
		}
		steps, bytes := cost(0, 400)
		if moreSteps, moreBytes := cost(400, 4000); moreSteps != steps || moreBytes > 2*bytes {
			t.Errorf("rounds take %d steps and %d bytes beside 400 queues, but %d and %d beside 4,000", steps, bytes, moreSteps, moreBytes)
		}
		if left := x.fullIn("meter-3999"); left == nil || *left != 0 {
			t.Errorf("a full queue is full in %v", left)
		}
	})
}

// TestQueueGrowsAmongSleepers: the second measurement that sees it grow warns, also if it was idle in between.
func TestQueueGrowsAmongSleepers(t *testing.T) {
	for _, pauses := range []bool{false, true} {
		worldtest.Run(t, func(t *testing.T) {
			x := newRig(t)
			x.sleepers(0, 1000, "all", nil)
			x.sleepers(1000, 1001, "one", &shoalpb.QueueLimits{Messages: 100})
			x.appendTo("all", 10)
			x.awaitRounds(1)
			x.appendTo("all", 10) // so they are of its kind, and longer: it is in no sample
			x.appendTo("one", 1)
			x.awaitIdle("meter-1000", 3)
			x.appendTo("one", 1)
			if o := x.awaitRounds(1); o.Filling.Count > 0 {
				t.Errorf("one burst is a trend: %+v", o.Filling)
			}
			if pauses {
				x.awaitIdle("meter-1000", 3)
			}
			x.appendTo("one", 10)
			for round := range 4 { // the warning lasts while the trend does
				if o := x.awaitRounds(1); o.Filling.Count != 1 || o.Filling.Named[0].Client != "meter-1000" || o.Longest.Messages != 20 {
					t.Errorf("with pauses %v, in round %d: %+v", pauses, round, o)
				}
			}
		})
	}
}

// TestReaderHangsAmongSleepers: nothing changes its queue, and it is still found after two minutes.
func TestReaderHangsAmongSleepers(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		x.sleepers(0, 1000, "all", nil)
		x.subscribe("a", "reader", x.open("a", &shoalpb.Open{Client: "reader", ExpiryS: 60}), "all")
		x.appendTo("all", 1)
		time.Sleep(2*time.Minute - forecastInterval)
		if o := x.leads.Outlook(1); o.Stalled.Count > 0 {
			t.Errorf("too early: %+v", o.Stalled)
		}
		time.Sleep(2*forecastInterval + time.Second)
		if o := x.leads.Outlook(1); o.Stalled.Count != 1 || o.Stalled.Named[0].Client != "reader" {
			t.Errorf("stalled are %+v", o.Stalled)
		}
	})
}

// TestSleepersFillLimitTogether: each queue gets one message and never changes again.
func TestSleepersFillLimitTogether(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		const groups, each = 10, 200
		x := newRig(t, func(_ *rig, c *Config) {
			limits := shard.FirstLimits
			limits.Queued, limits.QueuedCountsTails = groups*each, true
			c.Limits = func(uint32, uint32) shard.Limits { return limits }
		})
		for g := range groups {
			x.sleepers(g*each, (g+1)*each, fmt.Sprint(g), nil)
		}
		x.awaitRounds(1)
		for g := range groups - 2 {
			x.appendTo(fmt.Sprint(g), 1)
			if f := x.awaitRounds(1).Filling; (f.Count == 1 && f.Named[0].Limit == shoalpb.LimitTotal) != (g >= 2) {
				t.Errorf("after %d groups: %+v", g+1, f)
			}
		}
		x.awaitIdle("meter-1599", 2)
		if x.leads.Outlook(1).Filling.Count != 1 || x.fullIn("meter-1599") == nil {
			t.Errorf("the warning has ended although the trend lasts: %+v", x.leads.Outlook(1))
		}
		x.appendTo(fmt.Sprint(groups-2), 1)
		x.appendTo(fmt.Sprint(groups-1), 1)
		x.awaitIdle("meter-1999", 3)
		if full := x.leads.Outlook(1).Full; full.Count != 1 || full.Named[0].Limit != shoalpb.LimitTotal {
			t.Errorf("full are %+v", full)
		}
	})
}
