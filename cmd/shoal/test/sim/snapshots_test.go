package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

const safeAfterRestore = "what is acknowledged after a restore is safe"

// snapshotRun is a cluster whose volumes are copied at different times under load, and then all restored.
type snapshotRun struct {
	*world
	r *rand.Rand

	mu    sync.Mutex
	acked []string
}

// TestVolumeSnapshots: the seed chooses the order and the times of the snapshots and of the starts. Readers get all
// that is acknowledged after the restore, also while nodes are still missing or give up their disks.
func TestVolumeSnapshots(t *testing.T) { runSnapshots(t, 7, 8) }

//test:long
func TestManyVolumeSnapshots(t *testing.T) { runSnapshots(t, 9, 28) }

func runSnapshots(t *testing.T, from, to uint64) {
	for seed := from; seed <= to; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			simulate(t, fmt.Sprint("snapshots-", seed), func(t *testing.T, h *servertest.History) {
				r := rand.New(rand.NewPCG(seed, 1))
				s := &snapshotRun{world: newWorld(t, h, fork(r), usual(3, 3)), r: r}
				defer s.close()
				if s.awaitHealed() {
					s.run(t)
					t.Logf("a replica had another history: %v; groups had different ages: %v", s.HasLogged("DIFFERENT HISTORIES"), s.HasLogged("restored to different times"))
				}
			})
		})
	}
}

func (s *snapshotRun) run(t *testing.T) {
	readers := s.subscribe("early")
	stop := s.publish("old")
	copies := map[*machine]string{}
	for i, m := range s.shuffled() {
		if i == 2 {
			readers = append(readers, s.subscribe("late")...) // they may come back without their routes
		}
		time.Sleep(pick(s.r, 10*time.Millisecond, time.Second, 25*time.Second, 70*time.Second))
		if oneIn(s.r, 3) { // elections, without a restart
			drain(s.world, s.r, time.Second)
		}
		copies[m] = s.cluster.CopyMachine(m.Machine).Disk.Dir()
		s.Note("the volume of %s is copied", m)
	}
	stop()
	s.kill(s.machines()...)
	s.isRestored.Store(true)
	for m, dir := range copies {
		m.Disk.Wipe()
		if err := os.CopyFS(m.Disk.Dir(), os.DirFS(dir)); err != nil {
			t.Fatal(err)
		}
	}

	stop = s.publish("new")
	ctx, cancel := context.WithTimeout(s.running, 2*time.Minute)
	defer cancel()
	var kubelets sync.WaitGroup
	for _, m := range s.shuffled() {
		kubelets.Go(func() { s.supervise(ctx, m) })
		time.Sleep(pick(s.r, 0, 0, 300*time.Millisecond, 20*time.Second))
	}
	time.Sleep(45 * time.Second)
	stop()
	if len(s.acked) == 0 {
		s.Violate(available, "", "nothing is acknowledged after the restore")
	}
	for _, name := range readers {
		s.expect(name, s.acked)
	}
	newest := s.subscribe("newest")
	stop = s.publish("newest")
	time.Sleep(2 * time.Second)
	stop()
	for _, name := range newest {
		s.expect(name, s.acked)
	}
	cancel()
	kubelets.Wait()
}

func (s *snapshotRun) shuffled() []*machine {
	all := s.machines()
	s.r.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

// supervise starts a node, and again whenever it has ended.
func (s *snapshotRun) supervise(ctx context.Context, m *machine) {
	for ; ctx.Err() == nil; worldtest.Pause(ctx, time.Second) {
		if p := m.process.Load(); p != nil && p.Err() == nil && p.Node().Live() == nil {
			continue
		}
		s.kill(m)
		if started, err := m.Start(); err != nil {
			s.Note("%s does not start: %v", m, err)
		} else {
			p := &process{Process: started, machine: m, began: time.Now()}
			p.mayEnd.Store(true)
			m.process.Store(p)
			s.changed("%s starts", m)
			s.tasks.Go(func() { s.watchReady(p) })
		}
	}
}

// connectAny tries the ready nodes until ctx ends. It judges no delay, because nodes come and go.
func (s *snapshotRun) connectAny(ctx context.Context, hello *packet.Connect) *servertest.Conn {
	for turn := len(hello.ClientID); worldtest.Pause(ctx, 100*time.Millisecond); turn++ {
		if ready := s.ready(); len(ready) > 0 {
			p := ready[turn%len(ready)]
			if socket, err := s.cluster.Clients.Dial(ctx, p.Host.Addr(mqttPort)); err == nil {
				c := servertest.NewConn(s.History, socket, p.machine.Name, servertest.Untimed{})
				if c.Handshake(ctx, hello) && c.Connack.Code == packet.CodeSuccess {
					return c
				}
				c.Close()
			}
		}
	}
	return nil
}

func persistent(name string) *packet.Connect {
	return &packet.Connect{Version: packet.V311, ClientID: name}
}

// subscribe returns the names of new persistent sessions, which are offline. Each has a filter that no other prefix has.
func (s *snapshotRun) subscribe(prefix string) (names []string) {
	ctx, cancel := context.WithTimeout(s.running, grace)
	defer cancel()
	filter := map[string]string{"early": "t/#", "late": "t/+", "newest": "+/+"}[prefix]
	for i := range 4 {
		name := fmt.Sprint(prefix, "-reader-", i)
		c := s.connectAny(ctx, persistent(name))
		if c == nil || !c.Subscribe(ctx, filter, packet.QoS2, nil) {
			s.Violate(available, name, "%s cannot subscribe", name)
			return names
		}
		c.Disconnect()
		names = append(names, name)
	}
	return names
}

// publish lets six sensors in different shards publish at QoS 1 and 2 until stop is called. It begins acked anew.
func (s *snapshotRun) publish(prefix string) (stop func()) {
	s.acked = nil
	ctx, cancel := context.WithCancel(s.running)
	var sensors sync.WaitGroup
	for i := range 6 {
		sensors.Go(func() {
			name, n := fmt.Sprint(prefix, "-sensor-", i), 0
			for c := s.connectAny(ctx, persistent(name)); c != nil; c = s.connectAny(ctx, persistent(name)) {
				for isAcked := true; isAcked && worldtest.Pause(ctx, 500*time.Millisecond); {
					n++
					payload := fmt.Sprint(name, " ", n)
					if isAcked = c.Publish(ctx, &packet.Publish{Topic: []byte("t/" + name), QoS: packet.QoS(1 + i%2), Payload: []byte(payload)}); isAcked {
						s.mu.Lock()
						s.acked = append(s.acked, payload)
						s.mu.Unlock()
					}
				}
				c.Close()
			}
		})
	}
	return func() { cancel(); sensors.Wait() }
}

// expect checks that a session gets some payloads. A late session may be lost as a whole.
func (s *snapshotRun) expect(name string, payloads []string) {
	ctx, cancel := context.WithTimeout(s.running, grace)
	defer cancel()
	c := s.connectAny(ctx, persistent(name))
	if c == nil {
		s.Violate(available, name, "%s cannot connect", name)
		return
	}
	defer c.Disconnect()
	if name[0] == 'l' && !c.Connack.SessionPresent {
		return
	}
	got := map[string]int{}
	for p := c.Next(time.Now().Add(3 * time.Second)); p != nil; p = c.Next(time.Now().Add(3 * time.Second)) {
		c.Answer(p)
		if m, is := p.(*packet.Publish); is {
			got[string(m.Payload)]++
		}
	}
	if lost := slices.DeleteFunc(slices.Clone(payloads), func(p string) bool { return got[p] > 0 }); len(lost) > 0 {
		s.Violate(safeAfterRestore, name, "%s lacks %d of %d messages, first %q", name, len(lost), len(payloads), lost[0])
	}
}
