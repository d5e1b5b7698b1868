package scenario_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// TestBurstKeepsNobodyOut: a worker with a queue of 100 needs 50 ms for a job, and gets a burst of 1,500. Another publisher's
// alarms are acknowledged within seconds and arrive, long before the worker has finished the burst.
func TestBurstKeepsNobodyOut(t *testing.T) {
	skipIfShort(t)
	for _, policy := range []string{"block", "drop-new", "reject"} {
		for name, expiry := range map[string]uint32{"clean": 0, "persistent": 600} {
			t.Run(policy+" "+name, func(t *testing.T) {
				worldtest.Run(t, func(t *testing.T) { alarmsAfterBurst(t, policy, expiry) })
			})
		}
	}
}

func alarmsAfterBurst(t *testing.T, policy string, expiry uint32) {
	const jobs, window, alarms = 1500, 20, 15
	config := "queue-overflow: " + policy + "\nlimits: {client: {max-queued-messages: 100}}\n"
	p := servertest.NewCluster(t, servertest.Options{Founders: 1, Flags: []string{"--shards=1"}, Config: config}).Start().Process(0)
	worker := listenTo(p, "work/#", 1, mqtttest.ID("worker"), mqtttest.Expiry(expiry))
	worker.AutoAck = false
	var arrived atomic.Int32
	go func() {
		for {
			next, err := worker.Receive(time.Hour)
			m, ok := next.(*packet.Publish)
			if err != nil || !ok || !worldtest.Pause(t.Context(), 50*time.Millisecond) {
				return
			}
			if string(m.Topic) == "work/alarm" {
				arrived.Add(1)
			}
			_ = worker.Send(&packet.Ack{Type: packet.TypePuback, PacketID: m.PacketID}) // the next Receive fails too
		}
	}()
	producer, sensor := connectReader(p, packet.V311), connectReader(p, packet.V311)
	go func() {
		var err error
		for i := 0; i < jobs && err == nil; i++ {
			if err = producer.Send(&packet.Publish{Topic: []byte("work/job"), QoS: 1, PacketID: uint16(i + 1)}); err == nil && i >= window {
				_, err = producer.Receive(time.Hour)
			}
		}
	}()
	time.Sleep(3 * time.Second)
	var longest time.Duration
	for i := range alarms {
		began := time.Now()
		sensor.Write(&packet.Publish{Topic: []byte("work/alarm"), QoS: 1, PacketID: sensor.NextID()})
		if _, err := sensor.Receive(10 * time.Second); err != nil {
			t.Fatalf("alarm %d has no PUBACK: %v", i, err)
		}
		if longest = max(longest, time.Since(began)); i%3 == 2 { // three come at once
			time.Sleep(time.Second)
		}
	}
	time.Sleep(90 * time.Second)
	if got := arrived.Load(); got != alarms {
		t.Errorf("%d alarms of %d arrive; the longest wait for a PUBACK was %v", got, alarms, longest)
	}
}
