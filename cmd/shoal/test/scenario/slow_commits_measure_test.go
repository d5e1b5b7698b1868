package scenario_test

import (
	"encoding/binary"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// BenchmarkMeasureSlowCommits compares acknowledged and delivered readings of 10,000 devices while commits take 0.6 s.
// Each device publishes every 5 s and waits for PUBACK, and one persistent application reads everything. The clock is
// real. The three nodes are in this process, because only simulated disks can be slowed without privileges.
func BenchmarkMeasureSlowCommits(b *testing.B) {
	const devices, every, periods = 10_000, 5 * time.Second, 6
	c := servertest.Start(b, 3, "--failure-detection=slow", "--connect-rate=1000000")
	var acknowledged, delivered, failed atomic.Int64
	app, seen := c.Process(0).Dial(packet.V311), make([]bool, devices*periods)
	app.Connect(mqtttest.ID("app"), mqtttest.Resume())
	app.Subscribe("data/#", 1)
	countPackets(app, &delivered, func(p packet.Packet) bool {
		n := binary.BigEndian.Uint32(p.(*packet.Publish).Payload)
		isNew := !seen[n]
		seen[n] = true
		return isNew
	})
	fleet := make([]*mqtttest.Client, devices)
	for first := 0; first < devices; first += 100 {
		for i := first; i < first+100; i++ {
			fleet[i] = c.Process(i % 3).Dial(packet.V311)
			fleet[i].Write(&packet.Connect{ClientID: fmt.Sprint("device-", i)})
		}
		for _, device := range fleet[first : first+100] {
			if code := mqtttest.Expect[*packet.Connack](device).Code; code.Failed() {
				b.Fatal("CONNACK ", code)
			}
		}
	}
	for _, m := range c.Machines() {
		m.Disk.Slow(300 * time.Millisecond) // the leader flushes, then a follower
	}
	var publishing sync.WaitGroup
	began := time.Now()
	for i, device := range fleet {
		publishing.Go(func() {
			for period := range periods {
				worldtest.Pause(b.Context(), time.Until(began.Add(time.Duration(period*devices+i)*every/devices)))
				p := &packet.Publish{Topic: fmt.Append(nil, "data/", i), QoS: 1, PacketID: 1, Payload: make([]byte, 170)}
				binary.BigEndian.PutUint32(p.Payload, uint32(period*devices+i))
				_ = device.Send(p) // then Receive fails too
				if _, err := device.Receive(time.Minute); err != nil {
					failed.Add(1)
					return
				}
				acknowledged.Add(1)
			}
		})
	}
	fmt.Println("| until | acknowledged/s | delivered/s | behind |\n|---|---|---|---|")
	var lastAcknowledged, lastDelivered int64
	for period, tick := 1, time.Tick(every); period <= periods; period++ {
		<-tick
		a, d, seconds := acknowledged.Load(), delivered.Load(), int64(every/time.Second)
		fmt.Printf("| %v | %d | %d | %d |\n", time.Duration(period)*every, (a-lastAcknowledged)/seconds, (d-lastDelivered)/seconds, max(a-d, 0))
		lastAcknowledged, lastDelivered = a, d
	}
	publishing.Wait()
	for last := int64(-1); delivered.Load() > last && delivered.Load() < acknowledged.Load(); worldtest.Pause(b.Context(), every) {
		last = delivered.Load()
	}
	lost := max(acknowledged.Load()-delivered.Load(), 0)
	fmt.Printf("%d acknowledged, %d lost, %d devices closed\n", acknowledged.Load(), lost, failed.Load())
	if lost > 0 || failed.Load() > 0 {
		b.Fail()
	}
}
