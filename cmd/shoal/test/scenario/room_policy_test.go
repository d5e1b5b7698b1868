package scenario_test

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// jobQueue is a publisher that sends jobs as fast as it may, and the record of those that workers have got.
type jobQueue struct {
	conn               *mqtttest.Client
	qos                packet.QoS
	noise              *rand.ChaCha8
	sent, acknowledged int
	done               map[int]bool
}

// fill publishes until the broker makes it wait.
func (j *jobQueue) fill(t *testing.T) {
	for {
		for ; j.sent < j.acknowledged+50; j.sent++ {
			payload := make([]byte, 2000)
			_, _ = j.noise.Read(payload)
			copy(payload, fmt.Sprintf("%08d", j.sent))
			j.conn.Write(&packet.Publish{Topic: []byte("jobs"), QoS: j.qos, PacketID: j.conn.NextID(), Payload: payload})
		}
		p, err := j.conn.Receive(2 * time.Second)
		if err != nil {
			return
		}
		if a := p.(*packet.Ack); a.Code.Failed() || j.sent > 20_000 {
			t.Fatalf("after %d jobs: %+v", j.sent, a)
		} else if a.Type != packet.TypePubcomp {
			j.acknowledged++
		}
	}
}

// work takes up to count jobs.
func (j *jobQueue) work(c *mqtttest.Client, count int) {
	for c.AutoAck = true; count > 0; {
		p, err := c.Receive(3 * time.Second)
		if err != nil {
			return
		}
		if m, ok := p.(*packet.Publish); ok {
			n, _ := strconv.Atoi(string(m.Payload[:8]))
			j.done[n], count = true, count-1
		}
	}
}

// TestWorkersInTurnsLoseNoJob: with block, two persistent members of a Shared Subscription keep the disk full. Whenever one
// comes, the backlog of the other moves.
func TestWorkersInTurnsLoseNoJob(t *testing.T) {
	skipIfShort(t)
	for nodes, qos := range map[int]packet.QoS{1: 1, 3: 2} {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				all := startAll(newCluster(t, nodes, smallBudgetFlag, "--shards=3", "--queue-overflow=block"))
				connect := func(turn int) *mqtttest.Client {
					c := all[turn%nodes].Dial(packet.V311)
					c.Connect(mqtttest.ID(fmt.Sprint("worker", turn%2)), mqtttest.Resume(), mqtttest.KeepAlive(0))
					return c
				}
				for turn := range 2 {
					c := connect(turn)
					c.Subscribe("$share/workers/jobs", qos)
					c.Disconnect()
				}
				j := &jobQueue{conn: newMeter(all[0], "", 0).conn, qos: qos, noise: rand.NewChaCha8([32]byte{}), done: map[int]bool{}}
				j.conn.AutoAck = true
				j.fill(t)
				for turn := range 6 {
					c := connect(turn)
					for range 3 {
						j.work(c, 200)
						j.fill(t)
					}
					c.Write(&packet.Disconnect{}) // with jobs in flight
				}
				for turn := range 3 {
					c := connect(turn)
					j.work(c, j.sent)
					c.Disconnect()
				}
				lost := 0
				for n := range j.acknowledged {
					if !j.done[n] {
						lost++
					}
				}
				if t.Log(j.acknowledged, "jobs"); lost > 0 || j.acknowledged < 3000 {
					t.Errorf("%d of %d acknowledged jobs are lost", lost, j.acknowledged)
				}
			})
		})
	}
}

// TestForgottenSessionLeavesSpace: nothing of it is ever evicted, so it has to stop while another user's application and a
// history still find space. Alone, it gets most of the disk.
func TestForgottenSessionLeavesSpace(t *testing.T) {
	skipIfShort(t)
	const capacity, size, readings = 64 << 20, 10_000, 600
	for _, policy := range []string{"drop-new", "reject", "block"} {
		t.Run(policy, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				c := newCluster(t, 1, fmt.Sprint("--max-backlog-bytes=", capacity), "--shards=3", "--queue-overflow="+policy).Start()
				p := c.Process(0)
				leaveAt(t, c, 9, "forgotten", "other")
				flood, m := noisyMeter(p, "other"), noisyMeter(p, "t")
				flood.size, m.size = size, size
				flood.publishSlowly(7000, 1000)
				kept := sessionDetails(p, "forgotten").Queued
				expectOutput(t, p, "", "history", "add", "h", "--topic=t")
				leaveSubscribed(p, "app", "t")
				m.publishSlowly(readings, 100)
				t.Logf("the forgotten session has %d%% of the disk", kept*size*100/capacity)
				if s := historyStatus(p); s.Messages != readings || m.answered != readings || m.rejected > 0 {
					t.Errorf("%d readings are answered, and %d rejected; the history has %d", m.answered, m.rejected, s.Messages)
				}
				if now := sessionDetails(p, "forgotten").Queued; kept*size < capacity*7/10 || now != kept {
					t.Errorf("the forgotten session had %d messages, and has %d", kept, now)
				}
				expectFailure(t, p, `client "forgotten"`, "health")
				expectReadings(t, p, "app", 0, readings)
			})
		})
	}
}
