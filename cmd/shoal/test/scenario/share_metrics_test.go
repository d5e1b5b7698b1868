package scenario_test

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

var shareSeries = regexp.MustCompile(`(?m)^shoal_share_(queued_messages|oldest_queued_seconds)\{share="(.*)"\} (.*)$`)

// shareBacklogs returns the sum and the maximum over all nodes, by Share Name, as the manual's queries do.
func shareBacklogs(c *servertest.Cluster) (queued, oldest map[string]float64) {
	time.Sleep(6 * time.Second) // a count is kept for 5 s
	queued, oldest = map[string]float64{}, map[string]float64{}
	for _, p := range c.Processes() {
		_, text := p.Get("/metrics")
		for _, m := range shareSeries.FindAllStringSubmatch(text, -1) {
			if value, _ := strconv.ParseFloat(m[3], 64); m[1] == "queued_messages" {
				queued[m[2]] += value
			} else {
				oldest[m[2]] = max(oldest[m[2]], value)
			}
		}
	}
	return queued, oldest
}

// TestBacklogOfAShareName: it counts each message once, wherever it waits, and is 0 when the work is done.
func TestBacklogOfAShareName(t *testing.T) {
	for name, tc := range map[string]struct {
		start func(testing.TB, int, ...string) *servertest.Cluster
		join  func(*storeGroup, string) *mqtttest.Client
		jobs  int
	}{
		"persistent members": {servertest.Start, func(g *storeGroup, id string) *mqtttest.Client { return g.join(id, 1, mqtttest.Resume()) }, 300},
		"clean members":      {servertest.Start, func(g *storeGroup, id string) *mqtttest.Client { return g.join(id, 1) }, 300},
		"backlog files":      {servertest.StartTiny, func(g *storeGroup, id string) *mqtttest.Client { return g.join(id, 1, mqtttest.Resume()) }, 2000},
	} {
		t.Run(name, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				c := tc.start(t, 3, "--shards=2")
				g := &storeGroup{t: t, nodes: c.Processes(), name: "plant"}
				members := []*mqtttest.Client{tc.join(g, "a"), tc.join(g, "b")}
				leaveSubscribed(c.Process(0), "plain", "plant/#")
				g.publish(tc.jobs, 1)
				time.Sleep(14 * time.Second)
				if name == "backlog files" && shardMetric(c.Process(0), "shoal_shard_backlog_messages") == 0 {
					t.Fatal("no message is in a backlog file")
				}
				if queued, oldest := shareBacklogs(c); len(queued) != 1 || queued["store"] != float64(tc.jobs) || oldest["store"] < 19 || oldest["store"] > 25 {
					t.Errorf("queued are %v, for %v s; want %d for 20 s", queued, oldest, tc.jobs)
				}
				for range 2 { // messages move to the member that reads
					for _, m := range members {
						g.read(m, 3*time.Second)
					}
				}
				if queued, oldest := shareBacklogs(c); len(queued) != 1 || queued["store"]+oldest["store"] != 0 {
					t.Errorf("after the work, queued are %v, for %v s", queued, oldest)
				}
			})
		})
	}
}

// TestShareNamesAreBounded: the longest backlogs keep their names, also without a connected member, and the sum stays right.
func TestShareNamesAreBounded(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := servertest.Start(t, 1, "--shards=2")
		g := &storeGroup{t: t, nodes: c.Processes(), name: "plant"}
		member, long := g.connect("member", mqtttest.Resume()), strings.Repeat("ä", 300)
		for i := range 150 {
			g.subscribe(member, fmt.Sprintf("$share/group%d/plant/#", i), 1)
		}
		for _, filter := range []string{"$share/z/plant/#", "$share/z/plant/+/data", "$share/" + long + "1/plant/#", "$share/" + long + "2/plant/#"} {
			g.subscribe(member, filter, 1)
		}
		member.Disconnect()
		time.Sleep(time.Second)
		g.publish(2, 1)
		queued, _ := shareBacklogs(c)
		if len(queued) != 101 || queued["z"] != 4 || queued[long[:256]+"…"] != 4 || queued["#"] != 2*52 {
			t.Errorf("%d names: %v", len(queued), queued)
		}
	})
}

// TestAvailableBacklogReturnsToZero: one of two persistent workers stops for good. What no other worker can get stays queued, but
// is not available.
func TestAvailableBacklogReturnsToZero(t *testing.T) {
	for name, tc := range map[string]struct {
		qos   packet.QoS
		start func(testing.TB, int, ...string) *servertest.Cluster
		flags []string
	}{
		"QoS 2":                  {2, servertest.Start, nil},
		"expired":                {1, servertest.Start, []string{"--message-expiry=plant/#=20s"}},
		"QoS 2, backlog files":   {2, servertest.StartTiny, nil},
		"expired, backlog files": {1, servertest.StartTiny, []string{"--message-expiry=plant/#=20s"}},
	} {
		t.Run(name, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				c := tc.start(t, 1, append(tc.flags, "--shards=2")...)
				g := &storeGroup{t: t, nodes: c.Processes(), name: "plant"}
				metric := func(name string) string {
					time.Sleep(6 * time.Second)
					_, text := c.Process(0).Get("/metrics")
					return regexp.MustCompile(`(?m)^shoal_share_` + name + `\{share="store"\} (.*)$`).FindStringSubmatch(text)[1]
				}
				g.join("b", tc.qos, mqtttest.Resume()).Disconnect()
				a := g.join("a", tc.qos, mqtttest.Resume())
				time.Sleep(time.Second)
				g.publish(300, tc.qos)
				time.Sleep(time.Second)
				a.Close()
				if n, _ := strconv.Atoi(metric("available_messages")); n < 100 || (n == 300) != (tc.qos == 1) {
					t.Errorf("without workers, %d of 300 are available", n)
				}
				time.Sleep(20 * time.Second)
				g.read(g.connect("b", mqtttest.Resume()), 40*time.Second)
				if queued, available, age := metric("queued_messages"), metric("available_messages"), metric("oldest_available_seconds"); available != "0" || age != "0" {
					t.Errorf("%s of %s queued are available, for %s s", available, queued, age)
				} else if tc.qos == 2 && queued == "0" {
					t.Error("the stopped worker keeps nothing")
				}
			})
		})
	}
}
