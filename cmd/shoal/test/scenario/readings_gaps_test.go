package scenario_test

import (
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// TestReadingsKnowWhatHistoriesLack: the filters of a history change, or its retention is shorter than the window.
func TestReadingsKnowWhatHistoriesLack(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		_, p := startHistory(t, 1)
		c := connectReader(p, packet.V5)
		history := func(args ...string) {
			time.Sleep(time.Second)
			expectOutput(t, p, "keeps", append([]string{"history"}, args...)...)
			time.Sleep(time.Second)
		}
		history("add", "old", "--topic=k/#")
		c.Publish("k/1", "20", 1)
		history("add", "young", "--topic=p/#")
		c.Publish("p/1", "95", 1)
		history("change", "old", "--topic=k/#", "--topic=p/#")
		c.Publish("p/2", "20", 1)
		expectReadingsOutput(t, p, "p/+ --max 80", 3, "PROBLEM: 1 of 2 outside limits (p/1 = 95")

		history("change", "old", "--topic=p/#")
		c.Publish("k/1", "95", 1)
		history("change", "old", "--topic=k/#")
		expectReadingsOutput(t, p, "k/+ --max 80 --wait 1s", 3, "PROBLEM: incomplete: history old: it did not keep k/+ during a part of the window\n")
		expectReadingsOutput(t, p, "p/2 --max 80", 0, "OK: 1 of 1 topics pass\n")

		history("add", "brief", "--topic=b/#", "--max-age=1m")
		c.Publish("b/1", "95", 1)
		time.Sleep(3 * time.Minute)
		c.Publish("b/1", "20", 1)
		expectReadingsOutput(t, p, "b/+ --max 80", 0, "OK: 1 of 1 topics pass; checked only since 20")
	})
}
