package scenario_test

import (
	"fmt"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// workerKind describes a persistent member that does one job at a time, and acknowledges it then.
type workerKind struct {
	version packet.Version
	qos     packet.QoS
	// receiveMaximum is 0 for none. batch is how many jobs it acknowledges together, 0 for each at once.
	receiveMaximum uint16
	batch          int
	jobTime        time.Duration
	// quick is how many of the first jobs take no time.
	quick int
	// worksAtPubrel: it does a job of QoS 2 between PUBREL and PUBCOMP, as Paho for Python does.
	worksAtPubrel bool
}

// workforce is the workers of a storeGroup. mu guards done.
type workforce struct {
	*storeGroup
	running sync.WaitGroup
	clients []*mqtttest.Client

	mu   sync.Mutex
	done map[string][]int // by worker
}

func newWorkforce(t *testing.T, c *servertest.Cluster, name string) *workforce {
	return &workforce{storeGroup: &storeGroup{t: t, nodes: c.Processes(), name: name}, done: map[string][]int{}}
}

// subscribed connects a worker that does not work yet.
func (w *workforce) subscribed(name, filter string, k workerKind) *mqtttest.Client {
	w.dialed++
	c := w.nodes[w.dialed%len(w.nodes)].Dial(k.version)
	options := []mqtttest.Option{mqtttest.ID(w.name + "-" + name), mqtttest.Resume(), mqtttest.KeepAlive(0)}
	if k.version == packet.V5 {
		options = append(options, mqtttest.Expiry(3600), mqtttest.ReceiveMaximum(k.receiveMaximum))
	}
	c.Connect(options...)
	w.subscribe(c, filter, k.qos)
	return c
}

func (w *workforce) hire(name string, k workerKind) {
	w.work(name, w.subscribed(name, w.filter(), k), k)
}

func (w *workforce) work(name string, c *mqtttest.Client, k workerKind) {
	w.clients = append(w.clients, c)
	w.running.Go(func() {
		var answers []packet.Packet
		received := map[uint16]int{}
		do := func(job int) {
			if job >= k.quick {
				time.Sleep(k.jobTime)
			}
			w.mu.Lock()
			defer w.mu.Unlock()
			w.done[name] = append(w.done[name], job)
		}
		for p, err := c.Receive(time.Hour); err == nil; p, err = c.Receive(time.Hour) {
			switch p := p.(type) {
			case *packet.Ack:
				if k.worksAtPubrel {
					do(received[p.PacketID])
				}
				_ = c.Send(&packet.Ack{Type: packet.TypePubcomp, PacketID: p.PacketID}) // Receive fails too
			case *packet.Publish:
				if received[p.PacketID], _ = strconv.Atoi(string(p.Payload)); !k.worksAtPubrel {
					do(received[p.PacketID])
				}
				answer := &packet.Ack{Type: map[packet.QoS]packet.Type{1: packet.TypePuback, 2: packet.TypePubrec}[p.QoS], PacketID: p.PacketID}
				if answers = append(answers, answer); len(answers) >= k.batch {
					_, answers = c.Send(answers...), nil
				}
			}
		}
	})
}

func (w *workforce) jobs() (all []int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, list := range w.done {
		all = append(all, list...)
	}
	return all
}

// await waits for all jobs, and returns how long that took.
func (w *workforce) await(limit time.Duration) time.Duration {
	began := time.Now()
	for len(w.jobs()) < w.published && time.Since(began) < limit {
		time.Sleep(20 * time.Millisecond)
	}
	return time.Since(began)
}

// finish is await, and then expects that each job was done once.
func (w *workforce) finish(limit time.Duration) time.Duration {
	took := w.await(limit)
	time.Sleep(2 * time.Second)
	for _, c := range w.clients {
		c.Close()
	}
	w.running.Wait()
	if w.got = w.jobs(); w.missing() > 0 || len(w.got) != w.published {
		w.t.Errorf("%s: after %v, %d jobs of %d are done, and %d are missing", w.name, took, len(w.got), w.published, w.missing())
	}
	return took
}

// TestNewWorkersRelieveASlowOne: a slow member keeps little more than its client was sent, also if it was fast before a pause.
func TestNewWorkersRelieveASlowOne(t *testing.T) {
	for name, tc := range map[string]struct {
		workerKind
		jobs, kept int
		wasOffline bool
	}{
		"MQTT 3.1.1":        {workerKind{version: packet.V311, qos: 1}, 200, 90, false},
		"QoS 2":             {workerKind{version: packet.V311, qos: 2}, 200, 90, false},
		"back from offline": {workerKind{version: packet.V311, qos: 1}, 200, 90, true},
		"one job at a time": {workerKind{version: packet.V5, qos: 1, receiveMaximum: 1}, 50, 16, false},
		// Paho for Python handles a second message before it writes its first PUBACK.
		"acknowledges late":           {workerKind{version: packet.V311, qos: 1, batch: 2}, 200, 90, false},
		"works at PUBREL":             {workerKind{version: packet.V311, qos: 2, worksAtPubrel: true}, 200, 90, false},
		"was fast":                    {workerKind{version: packet.V311, qos: 1, quick: 2000}, 200, 90, false},
		"was fast, QoS 2":             {workerKind{version: packet.V311, qos: 2, quick: 2000}, 200, 90, false},
		"was fast, acknowledges late": {workerKind{version: packet.V311, qos: 1, quick: 2000, batch: 2}, 200, 90, false},
		"was fast, works at PUBREL":   {workerKind{version: packet.V311, qos: 2, quick: 2000, worksAtPubrel: true}, 200, 90, false},
		"was fast, one job at a time": {workerKind{version: packet.V5, qos: 1, quick: 2000, receiveMaximum: 1}, 50, 16, false},
	} {
		t.Run(name, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				w, k := newWorkforce(t, servertest.Start(t, 3, "--shards=2"), "plant"), tc.workerKind
				k.jobTime = time.Second
				if tc.wasOffline {
					w.leaveBacklog(tc.jobs, "first")
				}
				if w.hire("first", k); k.quick > 0 {
					w.publish(k.quick, k.qos)
					w.await(time.Minute)
					time.Sleep(2 * time.Second)
				}
				if !tc.wasOffline {
					w.publish(tc.jobs, k.qos)
				}
				time.Sleep(5 * time.Second)
				for i := range 7 {
					w.hire(fmt.Sprint("new", i), k)
				}
				took, each := w.finish(5*time.Minute), []int{}
				for i := range 7 {
					each = append(each, len(w.done[fmt.Sprint("new", i)]))
				}
				kept := len(w.done["first"]) - k.quick
				t.Logf("the first worker has done %d jobs, and the new ones %v, in %v", kept, each, took)
				// The last to join may find that all jobs have been sent to the others.
				if kept > tc.kept || len(w.done) < 3 {
					t.Error("the first worker has kept too many")
				}
			})
		})
	}
}

// TestKeyedJobsStayWithASlowWorker: with hash and sticky, what waits for a connected member does not move.
func TestKeyedJobsStayWithASlowWorker(t *testing.T) {
	for _, strategy := range []string{"hash", "sticky"} {
		t.Run(strategy, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				w := newWorkforce(t, servertest.Start(t, 1, "--shards=2", "--shared-strategy="+strategy), "plant")
				k := workerKind{version: packet.V311, qos: 1, jobTime: 200 * time.Millisecond}
				w.hire("first", k)
				w.publish(100, 1)
				for i := range 7 {
					w.hire(fmt.Sprint("new", i), k)
				}
				if w.finish(time.Minute); len(w.done) != 1 || !slices.IsSorted(w.done["first"]) {
					t.Errorf("the workers have done %v", w.done)
				}
			})
		})
	}
}

// TestFastMemberKeepsItsThroughput: it works off a backlog about as fast as it would without a share window.
func TestFastMemberKeepsItsThroughput(t *testing.T) {
	skipIfShort(t)
	for i, flush := range []time.Duration{15 * time.Millisecond, 150 * time.Millisecond} {
		for name, tc := range map[string]struct {
			workerKind
			jobs int
			// withoutMs is the virtual time that it took with each flush at cluster version 16, which has no share window.
			withoutMs [2]time.Duration
		}{
			"at once":           {workerKind{version: packet.V311, qos: 1}, 20_000, [2]time.Duration{408, 2881}},
			"QoS 2":             {workerKind{version: packet.V311, qos: 2}, 10_000, [2]time.Duration{546, 4703}},
			"50 a second":       {workerKind{version: packet.V311, qos: 1, jobTime: 20 * time.Millisecond}, 1000, [2]time.Duration{20_085, 20_759}},
			"one job at a time": {workerKind{version: packet.V5, qos: 1, receiveMaximum: 1}, 10_000, [2]time.Duration{11_324, 12_680}},
			"batches of 100":    {workerKind{version: packet.V311, qos: 1, batch: 100}, 10_000, [2]time.Duration{4784, 6940}},
		} {
			t.Run(fmt.Sprint(name, ", flush of ", flush), func(t *testing.T) {
				worldtest.Run(t, func(t *testing.T) {
					c := servertest.Start(t, 1, "--shards=1")
					w := newWorkforce(t, c, "plant")
					w.subscribed("worker", w.filter(), tc.workerKind).Disconnect()
					w.publish(tc.jobs, tc.qos)
					defer c.Machine(0).Disk.Slow(flush)()
					began := time.Now()
					w.hire("worker", tc.workerKind)
					with, without := time.Since(began)+w.finish(5*time.Minute), tc.withoutMs[i]*time.Millisecond
					// Its share window needs some commits to grow, and how acks fall into commits makes two runs differ by as many.
					if with > without+without/10+12*flush {
						t.Errorf("%d jobs take %v, and %v without a share window", tc.jobs, with.Round(time.Millisecond), without)
					}
				})
			})
		}
	}
}
