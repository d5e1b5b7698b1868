package e2e

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
)

// BenchmarkMeasureRetainedQoS0 counts the disk writes of three nodes for retained messages of QoS 0, with persistent subscribers.
// The temporary directory must be on a disk.
func BenchmarkMeasureRetainedQoS0(b *testing.B) {
	const seconds = 12 // longer than the delay of a checkpoint
	var table strings.Builder
	table.WriteString("| subscribers | messages a second | written without them | with them |\n|---|---|---|---|\n")
	for _, part := range []struct {
		name              string
		subscribers, rate int
	}{{"offline", 24, 25}, {"connected", 12, 50}} {
		b.Run(part.name, func(b *testing.B) {
			c := newCluster(b, 3, 6).serve()
			c.awaitPreferredLeaders()
			sensor, err := connectWire(c.nodes[0].mqtt, packet.V311, "sensor", true)
			must(b, err)
			defer sensor.Close()
			publish := func(topic string) (bytesPerSecond float64) {
				before, tick := c.written(), time.Tick(time.Second/time.Duration(part.rate))
				for i := range seconds * part.rate {
					<-tick
					sensor.append(&packet.Publish{Topic: fmt.Append(nil, topic, i%50), Payload: fmt.Appendf(nil, "%100d", i), Retain: true})
					must(b, sensor.flush())
				}
				return float64(c.written()-before) / seconds
			}
			alone := publish("unread/")
			var readers sync.WaitGroup
			for i := range part.subscribers {
				w, err := connectWire(c.nodes[i%len(c.nodes)].mqtt, packet.V311, deviceName(i), false)
				must(b, err)
				must(b, subscribeWire(w, "state/#", packet.QoS1))
				if part.name == "offline" {
					must(b, w.Close())
					continue
				}
				readers.Go(func() {
					var err error
					for n := 0; n < seconds*part.rate && err == nil; n++ {
						_, err = w.next(time.Now().Add(patience))
					}
					if err = errors.Join(err, w.Close()); err != nil {
						b.Errorf("subscriber %d: %v", i, err)
					}
				})
			}
			time.Sleep(time.Second)
			with := publish("state/")
			readers.Wait()
			fmt.Fprintf(&table, "| %d %s | %d | %.2f MB/s | %.2f MB/s |\n", part.subscribers, part.name, part.rate, alone/1e6, with/1e6)
		})
	}
	fmt.Printf("\n%s\n", table.String())
}
