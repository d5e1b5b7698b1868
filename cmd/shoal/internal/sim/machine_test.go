package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cluster/lease"
	"github.com/shoalmq/shoal/cluster/peers"
	"github.com/shoalmq/shoal/cluster/raftnet"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cmd/shoal/internal/users"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// limitedQueue is how many messages wait for a client of limitedPort.
const limitedQueue = 10

// machine is where a node runs.
type machine struct {
	host host
	name string
	disk *disk
	skew atomic.Int64 // by how much its wall clock is ahead
	// process is nil while none runs.
	process atomic.Pointer[process]

	// power is held by the fault or the operator that stops and starts the node. It guards the fields below.
	power   sync.Mutex
	founder bool      // it creates the cluster, or has the disk with which it did
	stopped time.Time // when its last process ended
	// boots counts how often it was turned on, and booted is when, by task.BootTime. booted is 0 while it is off.
	boots  uint64
	booted time.Duration
}

func (m *machine) String() string { return m.name }

// process is one run of a node, from its start until it is stopped or killed.
type process struct {
	*machine
	stack   *stack
	dir     string
	node    *cluster.Node
	broker  *broker.Broker
	users   *users.Service
	metrics *prometheus.Registry
	began   time.Time
	alive   context.Context
	die     context.CancelFunc

	connectors nodeConnectors

	// The world's mu guards these.
	readySince    time.Time // zero while it is not ready
	minoritySince time.Time // zero unless it is cut off from the majority
	stopping      bool
}

// start starts the node of a machine, as shoal serve does. The caller holds m.power.
func (w *world) start(m *machine) {
	p := &process{machine: m, stack: &stack{network: w.net, host: m.host}, metrics: prometheus.NewRegistry(), began: time.Now()}
	p.alive, p.die = context.WithCancel(context.Background())
	m.disk.with(func() { p.dir = m.disk.dir })
	w.net.change(func() { w.net.off[m.host] = false })
	if m.booted == 0 {
		m.boots, m.booted = m.boots+1, task.BootTime()-time.Second
		w.noteBoot(m)
	}
	c := w.clusterConfig(p)
	var err error
	if p.node, err = cluster.Open(c); err != nil {
		w.violate(nodeRuns, "", "%s does not start: %v", m, err)
		p.die()
		return
	}
	p.broker = broker.New(broker.Config{NodeID: m.name, AllowAnonymous: true, Log: c.Log.With("node", m.name), Metrics: p.metrics})
	p.broker.Attach(p.node)
	p.node.Attach(p.broker)
	w.startConnectors(p, c.Log)
	w.openUsers(p)
	m.process.Store(p)
	w.changed("%s starts", m)
	w.tasks.Go(func() { w.watchReady(p) })
}

func (w *world) clusterConfig(p *process) cluster.Config {
	booted := p.booted
	c := cluster.Config{
		NodeID: p.name, DataDir: p.dir, GossipAddr: p.host.at(gossipPort).String(), RPCAddr: p.host.at(rpcPort).String(),
		BootstrapExpect: 1, Shards: w.shards, Detection: lease.Detections[w.detection], QueueMemory: w.queueMemory, LogEngine: w.logEngine,
		Replicas: w.replicas, RepairAfter: w.repairAfter, SharedStrategy: w.strategy, MinFreeBytes: minFreeBytes, Metrics: p.metrics,
		Log:    w.logger(logLevel, func() bool { return p.alive.Err() == nil }),
		Answer: p.connectors.answer,
		Net: &cluster.NetHooks{
			Step: w.step,
			Dial: func(ctx context.Context, _ string, _ raftnet.Class, hostport string) (net.Conn, error) {
				return p.stack.dial(ctx, hostport)
			},
			Listen: func(hostport string) (net.Listener, error) {
				return p.stack.listen(netip.MustParseAddrPort(hostport)), nil
			},
			Gossip: func(stop context.Context, hostport string) (memberlist.Transport, error) {
				return gossipTransport{p.stack.listen(netip.MustParseAddrPort(hostport)), stop}, nil
			},
		},
		Disk: &cluster.DiskHooks{BeforeSync: func(file string) { p.disk.flush(p.alive, file) }, Free: p.disk.free},
		Clocks: &peers.ClockHooks{
			Machine: uint64(p.host)<<32 | p.boots,
			Boot:    func() time.Duration { return task.BootTime() - booted },
			Wall:    p.wall,
		},
	}
	if p.founder {
		c.BootstrapExpect = w.nodes
	}
	for _, m := range w.machines() {
		if m != p.machine {
			c.Join = append(c.Join, m.host.at(gossipPort).String())
		}
	}
	return c
}

// watchReady does for a process what the function of this name does in shoal serve: it opens the
// listeners, and sends the clients of a drained node away. It also notes since when the node is ready.
func (w *world) watchReady(p *process) {
	listening, sentAway, last := false, false, "starting"
	for pause(p.alive, task.Beat(task.Grid)) {
		if err := p.node.Live(); err != nil {
			w.violate(nodeRuns, "", "%s stops: %v", p, err)
			return
		}
		err := p.node.Ready()
		if err == nil && !listening {
			err = p.connectors.manager.Load().Starting()
		}
		if err == nil && !listening {
			listening = true
			w.tasks.Go(func() { w.serveUsers(p) })
			small := admission.ListenerLimits{Each: admission.Limits{Queue: &shoalpb.QueueLimits{Messages: limitedQueue, Policy: w.overflow}}}
			w.tasks.Go(func() { _ = p.broker.Serve(p.alive, &broker.Listener{Listener: p.stack.listen(p.host.at(mqttPort))}) })
			w.tasks.Go(func() {
				_ = p.broker.Serve(p.alive, &broker.Listener{Listener: p.stack.listen(p.host.at(limitedPort)), Limits: small})
			})
		}
		drained, leaving, others := p.node.Wish()
		if drained = leaving || drained && others; drained && err == nil {
			err = fmt.Errorf("drained")
		}
		w.setReady(p, err == nil)
		if now := fmt.Sprint(err); err == nil && last != "" {
			w.note("%s is ready", p)
			last = ""
		} else if err != nil && last == "" {
			w.note("%s is not ready: %s", p, now)
			last = now
		}
		if drained && !sentAway {
			p.broker.LetGo(p.alive, leaving)
		}
		sentAway = drained
		p.node.ServesClients(!leaving)
	}
}

// stop stops the node of a machine in order. The caller holds m.power.
func (w *world) stop(m *machine) {
	p := m.process.Load()
	if p == nil {
		return
	}
	w.mu.Lock()
	p.stopping, p.readySince = true, time.Time{}
	w.mu.Unlock()
	w.changed("%s gets SIGTERM", m)
	within := func(d time.Duration, f func(context.Context) error) error {
		ctx, cancel := context.WithTimeout(context.Background(), d)
		defer cancel()
		return f(ctx)
	}
	_ = within(15*time.Second, func(ctx context.Context) error { p.node.StepDown(ctx); return nil })
	p.connectors.running.Wait()
	p.node.Drain()
	// The process exits after these times, whatever is left. A disk that hangs may keep both from ending.
	closed := make(chan struct{})
	w.tasks.Go(func() {
		defer close(closed)
		_ = within(10*time.Second, p.broker.Close)
		_ = within(10*time.Second, p.node.Close)
	})
	select {
	case <-closed:
	case <-time.After(time.Minute):
	}
	w.end("exits", nil, m)
}

// kill ends the processes of machines at the same moment. The caller holds their power.
func (w *world) kill(machines ...*machine) { w.end("is killed", nil, machines...) }

// powerOff is kill, but nobody is told, and what was not flushed may be lost: see disk.track.
func (w *world) powerOff(r *rand.Rand, machines ...*machine) { w.end("loses power", r, machines...) }

// end cuts processes off from the network and their disks. Their goroutines end later, unheard.
func (w *world) end(how string, tear *rand.Rand, machines ...*machine) {
	time.Sleep(time.Nanosecond) // all other goroutines wait then, so the files do not change while they are copied
	var ended []*process
	for _, m := range machines {
		if p := m.process.Swap(nil); p != nil {
			p.stack.end(tear != nil)
			ended = append(ended, p)
		}
	}
	for _, p := range ended {
		if p.stopped = time.Now(); tear != nil {
			p.booted = 0
		}
		w.setReady(p, false)
		w.changed("%s %s", p, how)
		if torn, err := p.disk.moveTo(w.newDir(), tear); err != nil {
			w.t.Errorf("copy the disk of %s: %v", p, err)
		} else if torn {
			w.note("%s loses sectors of its log that were not flushed", p)
			w.count("torn logs")
		}
	}
	for _, p := range ended {
		p.die()
		w.tasks.Go(func() {
			over, cancel := context.WithCancel(context.Background())
			cancel()
			var closing sync.WaitGroup
			closing.Go(func() { _ = p.broker.Close(over) })
			p.connectors.running.Wait()
			_ = p.node.Close(context.Background())
			closing.Wait()
			_ = os.RemoveAll(p.dir)
		})
	}
}

// wipe gives a stopped machine an empty disk. The caller holds m.power.
func (w *world) wipe(m *machine) {
	m.disk.with(func() {
		_ = os.RemoveAll(m.disk.dir)
		m.disk.dir = w.newDir()
	})
	m.founder = false
	w.note("%s gets an empty disk", m)
}
