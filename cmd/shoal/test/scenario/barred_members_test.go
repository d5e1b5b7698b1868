package scenario_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// sendJobs publishes numbered messages in one burst, and fails unless all are accepted.
func (c *changingRights) sendJobs(from, to int) {
	for i := from; i < to; i++ {
		c.writer.Write(&packet.Publish{Topic: fmt.Appendf(nil, "jobs/%d", i%7), Payload: fmt.Append(nil, i), QoS: 1, PacketID: c.writer.NextID()})
	}
	for range to - from {
		if a := mqtttest.Expect[*packet.Ack](c.writer); a.Code.Failed() {
			c.t.Fatalf("a message is refused with %v", a.Code)
		}
	}
}

func (c *changingRights) shardOf(client string) string {
	s, err := c.nodes[0].d.Node().Session(c.t.Context(), client)
	must(err)
	return fmt.Sprint(s.Shard)
}

// TestMemberWithoutRightGetsNothing: ann has a backlog and a limit of 50 when she loses the right. cat gets all that ann was not sent.
func TestMemberWithoutRightGetsNothing(t *testing.T) {
	for name, tc := range map[string]struct {
		config, policy, annKeeps string
		annHangs, catIsOnline    bool
		// isSwap: cat gets the right by the same change.
		isSwap bool
		// annReturns: she connects once without the right.
		annReturns bool
	}{
		"offline":       {policy: "auto"},
		"reject":        {policy: "reject"},
		"block":         {policy: "block", annKeeps: "news"},
		"reconnected":   {policy: "auto", annReturns: true},
		"swap":          {policy: "auto", isSwap: true},
		"hung":          {policy: "auto", annHangs: true, annKeeps: "news"},
		"hung and swap": {policy: "auto", annHangs: true, isSwap: true},
		"hash":          {policy: "auto", annHangs: true, catIsOnline: true, config: "shared-strategy: hash\n"},
	} {
		for _, shards := range []int{1, 4} {
			t.Run(fmt.Sprint(name, " ", shards), func(t *testing.T) {
				worldtest.Run(t, func(t *testing.T) {
					const window = 2
					c := startChangingRights(t, tc.config, fmt.Sprint("--shards=", shards))
					c.limits += ", queue-overflow: " + tc.policy
					c.allow("jobs/#, news", "jobs/#")
					ann := c.subscribe(c.at(1, "ann", append(persistent("ann"), mqtttest.KeepAlive(0), mqtttest.ReceiveMaximum(window))...), "$share/g/jobs/#")
					if tc.annKeeps != "" {
						c.subscribe(ann, tc.annKeeps)
					}
					cat := c.subscribe(c.at(2, "cat", append(persistent("cat"), mqtttest.KeepAlive(0))...), "$share/g/jobs/#")
					if shards > 1 && c.shardOf("ann") == c.shardOf("cat") {
						t.Fatal("both members are in one shard")
					}
					want := 240
					if tc.annHangs {
						want -= window
					} else {
						ann.Disconnect()
					}
					if !tc.catIsOnline {
						cat.Disconnect()
					}
					if tc.isSwap {
						c.allow("jobs/#, news", "news")
					}
					time.Sleep(2 * time.Second)
					c.sendJobs(0, 40)
					c.allow("news", "jobs/#")
					c.sendJobs(40, 140) // before the routes have changed
					time.Sleep(2 * time.Second)
					if tc.annReturns {
						c.at(0, "ann", append(persistent("ann"), mqtttest.KeepAlive(0))...).Disconnect()
						time.Sleep(2 * time.Second)
					}
					c.sendJobs(140, 240)
					time.Sleep(2 * time.Second)
					if s, err := c.nodes[0].d.Node().Session(t.Context(), "ann"); err != nil || int(s.Queued) != 240-want {
						t.Errorf("ann has %d messages (%v), want %d", s.Queued, err, 240-want)
					}
					if !tc.catIsOnline {
						cat = c.at(2, "cat", persistent("cat")...)
					}
					cat.AutoAck = true
					got := map[string]bool{}
					for _, m := range untilQuiet(cat) {
						got[string(m.Payload)] = true
					}
					if len(got) != want {
						t.Errorf("cat gets %d messages, want %d", len(got), want)
					}
					expectLost(t, c.nodes[0].d, 0)
				})
			})
		}
	}
}

// TestGroupWithoutRightsKeepsItsMessages: a rule that is removed by mistake drops nothing, and the member's policy still holds.
func TestGroupWithoutRightsKeepsItsMessages(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := startChangingRights(t, "", "--shards=4")
		c.limits += ", queue-overflow: reject"
		c.allow("jobs/#", "news")
		c.subscribe(c.at(1, "ann", persistent("ann")...), "$share/g/jobs/#").Disconnect()
		c.send("jobs/a", 20)
		c.nodes[0].says("rule add --user ann deny subscribe jobs/#", "go to the members that may read them")
		time.Sleep(2 * time.Second)
		c.send("jobs/a", 30)
		c.writer.Write(&packet.Publish{Topic: []byte("jobs/a"), QoS: 1, PacketID: c.writer.NextID()})
		if a := mqtttest.Expect[*packet.Ack](c.writer); !a.Code.Failed() {
			t.Error("the full queue refuses no publisher")
		}
		c.nodes[0].says("rule remove --user ann 1")
		reader := c.at(2, "ann", persistent("ann")...)
		reader.AutoAck = true
		if got := len(untilQuiet(reader)); got != 50 {
			t.Errorf("the member gets %d messages, want 50", got)
		}
	})
}
