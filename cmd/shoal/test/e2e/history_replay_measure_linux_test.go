package e2e

import (
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
)

// BenchmarkMeasureHistoryReplay replays a tenth of SHOAL_MESSAGES readings to an application, and then all of them. Meanwhile
// it gets live readings too, of which none may be lost.
func BenchmarkMeasureHistoryReplay(b *testing.B) {
	c, total := startSmallNodes(b, 1, ""), numberFromEnv(b, "SHOAL_MESSAGES", 2_000_000)
	n, s := c.nodes[0], newSensors(b, c, 1)
	n.shoal("history", "add", "plant", "--topic=plant/#", "--max-bytes=20GiB")
	for _, stored := range []int{total / 10, total} {
		s.sendUpTo(stored)
		s.settle()
		until := time.Now().UTC().Format(time.RFC3339Nano)
		o, got := c.options("app"), new(readingTally)
		o.Subscribe.Subscriptions = []packet.Subscription{{Filter: sensorFilter, QoS: 1}}
		o.Message = func(p *packet.Publish) bool { got.count(p.Payload); return true }
		app := openClient(b, o)

		began, before, resident := time.Now(), c.processorTime(), int64(0)
		n.shoal("history", "replay", "plant", "--since=1d", "--until="+until, "--to=app", "--detach")
		awaitCount(b, "the replayed and the live readings", func() int64 {
			missing := int64(s.sent) - got.distinct.Load()
			if resident = max(resident, rssBytes(b, n.pid())); missing > 1000 {
				s.sendUpTo(stored + int(time.Since(began).Milliseconds()))
			}
			return int64(stored) - missing
		}, int64(stored))
		took, cost := time.Since(began), c.processorTime()-before
		if doubled, _ := got.await(b, "the application", s.sent); doubled > 0 {
			b.Errorf("%d readings have come twice", doubled)
		}
		b.Logf("%d readings, beside %d live ones: %v, %v of processor time, at most %d MiB resident", stored, s.sent-stored, took.Round(time.Millisecond), cost, resident>>20)
		app.Close()
		n.shoal("session", "delete", "app")
	}
}
