package scenario_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// TestHealthOfALeaderBehindASlowLink: it names the node, and its advice brings the throughput back.
func TestHealthOfALeaderBehindASlowLink(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		const gateways, readings = 10, 50 // each second
		c := servertest.Start(t, 3, "--shards=1")
		time.Sleep(time.Minute) // the leader has reached its place
		leader := c.Machine(slices.IndexFunc(c.Processes(), func(p *node) bool { return p.Machine.Name == p.Node().Overview(t.Context()).Shards[0].Leader }))
		others := slices.DeleteFunc(c.Processes(), func(p *node) bool { return p.Machine == leader })
		app := others[0].Dial(packet.V311)
		app.Connect(mqtttest.ID("app"), mqtttest.Resume(), mqtttest.KeepAlive(0))
		app.Subscribe("plant/#", 1)
		defer handleMessages(app, func(_ int, id uint16) { sendPuback(app, id) })()

		var acknowledged atomic.Int64
		var stopped atomic.Bool
		var running sync.WaitGroup
		defer running.Wait()
		defer stopped.Store(true)
		for i := range gateways {
			gateway := others[i%2].Dial(packet.V311)
			gateway.Connect(mqtttest.ID(fmt.Sprint("gateway", i)), mqtttest.KeepAlive(0))
			running.Go(func() {
				for time.Sleep(time.Duration(i) * time.Second / gateways); !stopped.Load(); {
					next := time.Now().Add(time.Second)
					for range readings {
						gateway.Write(&packet.Publish{Topic: []byte("plant/1"), Payload: fmt.Appendf(nil, "%02000d", 0), QoS: 1, PacketID: gateway.NextID()})
					}
					for range readings {
						if _, err := gateway.Receive(time.Minute); err == nil {
							acknowledged.Add(1)
						}
					}
					time.Sleep(time.Until(next))
				}
			})
		}
		rate := func(seconds int64) int64 {
			before := acknowledged.Load()
			time.Sleep(time.Duration(seconds) * time.Second)
			return (acknowledged.Load() - before) / seconds
		}

		rate(10)
		expectProblems(t, others[0])
		c.Net.Throttle(leader.Host, 10_000_000)
		slow := rate(45)
		problem := expectProblems(t, others[0], "warning leader_slow "+leader.Name).Problems[0]
		_, command, _ := strings.Cut(problem.Action, "`shoal ")
		command, _, _ = strings.Cut(command, "`")
		expectOutput(t, others[0], "is drained", strings.Fields(command)...)
		rate(15)
		cured := rate(10)
		t.Logf("%d readings a second, and %d after %q. %s", slow, cured, command, problem.Summary)
		if slow > gateways*readings*2/3 || cured < gateways*readings*95/100 {
			t.Error("the link has not slowed the readings, or the advice has not helped")
		}
		expectProblems(t, others[0], "notice node_drained "+leader.Name)
	})
}
