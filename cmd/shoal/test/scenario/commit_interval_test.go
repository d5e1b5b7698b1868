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

// TestCommitInterval: the flushes for quiet devices follow the key. A client that waits for each answer is not slowed.
//
//test:race
func TestCommitInterval(t *testing.T) {
	for _, interval := range []time.Duration{7 * time.Millisecond, 28 * time.Millisecond, 60 * time.Millisecond} {
		worldtest.Run(t, func(t *testing.T) {
			const readings, gap = 500, 4 * time.Millisecond
			c := servertest.Start(t, 1, "--shards=1", fmt.Sprint("--commit-interval=", interval))
			leaveSubscribed(c.Process(0), "application", "t")
			var devices []*mqtttest.Client
			for i := range 50 {
				devices = append(devices, connectReader(c.Process(0), packet.V5, mqtttest.ID(fmt.Sprint("device", i))))
			}
			eager := connectReader(c.Process(0), packet.V5, mqtttest.ID("eager"))
			var flushes atomic.Int32
			send := func(count int) {
				for i := range count {
					post(devices[i%len(devices)], "t", "x", packet.QoS1, false)
					time.Sleep(gap)
				}
			}
			send(readings / 5) // until the shard is busy
			c.Machine(0).Disk.BeforeFlush(func(string) { flushes.Add(1) })
			send(readings)
			if got, want := int(flushes.Load()), int(readings*gap/interval); got < want*9/10 || got > want*11/10+5 {
				t.Errorf("with %v there are %d flushes, want about %d", interval, got, want)
			}
			began := time.Now()
			for range 100 {
				eager.Publish("t", "x", 1)
			}
			if took := time.Since(began); took > interval+300*time.Millisecond {
				t.Errorf("with %v, 100 messages in a row take %v", interval, took)
			}
		})
	}
}

// TestBeatsOfQoS2: the shards of a fleet at QoS 2 have the second interval, although each has little of the log.
func TestBeatsOfQoS2(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		const devices, readings, interval = 200, 10, 7 * time.Millisecond
		p := servertest.Start(t, 1, "--shards=6").Process(0)
		leaveSubscribed(p, "application", "t")
		var clients []*mqtttest.Client
		for i := range devices {
			clients = append(clients, connectReader(p, packet.V311, mqtttest.ID(fmt.Sprint("device", i)), mqtttest.Resume()))
		}
		var sending sync.WaitGroup
		took, began := make([]time.Duration, devices), time.Now()
		for i, c := range clients {
			sending.Go(func() {
				for n := range readings {
					due := began.Add(time.Duration(n*devices+i) * time.Millisecond)
					time.Sleep(time.Until(due))
					c.Publish("t", strings.Repeat("x", 170), packet.QoS2)
					took[i] = time.Since(due)
				}
			})
		}
		sending.Wait()
		// PUBLISH waits for half of a beat, and PUBREL for a whole one.
		if slices.Sort(took); took[devices/2] < 2*interval || took[devices/2] > 4*interval {
			t.Errorf("in virtual time the median exchange takes %v, want about %v", took[devices/2], 3*interval)
		}
	})
}
