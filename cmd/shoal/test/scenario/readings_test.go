package scenario_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/devices"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories/readings"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// TestReadingsOutlastTheLeader: each node lists a sensor whose last reading is in an old file, also after the history's
// leader has died.
func TestReadingsOutlastTheLeader(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.Tails = servertest.TinyTails
		nodes := startAll(c)
		expectOutput(t, nodes[0], "history h keeps", "history", "add", "h", "--topic=t/#")
		stopped := connectReader(nodes[0], packet.V5, mqtttest.ID("stopped"))
		stopped.Publish("t/stopped", `{"temp": 7}`, 1)
		stopped.Disconnect()
		time.Sleep(2 * time.Minute)
		leader := historyStatus(nodes[0]).Node
		at := slices.IndexFunc(nodes, func(n *node) bool { return n.Node().Status().Node == leader })
		other := nodes[(at+1)%3]
		sensor := connectReader(other, packet.V5, mqtttest.ID("active"))
		for i := range 600 {
			sensor.Publish("t/active", fmt.Sprintf(`{"temp": %d, "text": "%0200d"}`, i, i), 1)
		}
		time.Sleep(untilCheckpoint)
		eventually(t, "files", func() bool { return historyStatus(other).DiskBytes > 0 })
		lists := func(p *node, want string) {
			t.Helper()
			api := describe(t, p)
			eventually(t, want, func() bool {
				var l readings.List
				api.ask(200, "GET", "/api/v1/readings?silent_for=2m", "", &l)
				got := fmt.Sprint(l.Problems)
				for _, r := range l.Items {
					if r.Values[0].Number == nil {
						return false
					}
					got += fmt.Sprint(", ", r.Publisher, " ", *r.Values[0].Number, " ", r.Stale)
				}
				return got == want
			})
		}
		for _, p := range nodes {
			lists(p, "[], active 599 false, stopped 7 true")
		}
		var page devices.Page
		if describe(t, other).ask(200, "GET", "/api/v1/devices?count=true", "", &page); *page.Count != (devices.Count{Devices: 2, Connected: 1}) {
			t.Errorf("the devices are %+v", page.Count)
		}

		nodes[at].Machine.Kill()
		eventually(t, "a new leader", func() bool { return historyStatus(other).Node != leader })
		connectReader(other, packet.V5, mqtttest.ID("active")).Publish("t/active", `{"temp": -1}`, 1)
		lists(other, "[], active -1 false, stopped 7 true")
	})
}

// TestReadingsAfterRestore: a restore leaves a gap in the offsets, and the topics on both sides of it are listed.
func TestReadingsAfterRestore(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		_, p := startHistory(t, 1)
		connectReader(p, packet.V5).Publish("t/before", "1", 1)
		file := filepath.Join(t.TempDir(), "backup")
		expectOutput(t, p, "1, with 1 message", "backup", file)
		to := restoreTiny(t, file)
		connectReader(to, packet.V5).Publish("t/after", "2", 1)
		var l readings.List
		if describe(t, to).ask(200, "GET", "/api/v1/readings", "", &l); len(l.Items) != 2 || !l.SearchingBefore.IsZero() {
			t.Errorf("the readings are %+v", l)
		}
	})
}
