package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"

	"github.com/shoalmq/shoal/cluster/internal/network/raftnet"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// network is worldtest's network by the names of nodes, with a filter for single raft messages and
// steps. Its methods are safe for concurrent use.
type network struct {
	world *worldtest.Network
	// relays lets the nodes notice what is done to links, and relay their traffic. Otherwise their probes
	// always pass, so that a test can keep from a node what another one sends.
	relays bool

	mu    sync.Mutex
	port  uint16                 // the last one that a process has got
	mends map[[2]string][]func() // of the faults from one node to another
	raft  raftFilter
	step  func(ctx context.Context, node, what string)
}

// raftFilter returns what a message waits for, and whether it is dropped after that.
type raftFilter func(raftnet.Message) (wait <-chan struct{}, drop bool)

// mostNodes is the highest number in the name of a node.
const mostNodes = 9

func hostOf(node string) worldtest.Host { return worldtest.Host(node[1] - '0') }

func newNetwork() *network {
	return &network{world: worldtest.NewNetwork(1), port: 7000, mends: map[[2]string][]func(){}}
}

// plug connects a process, at new addresses. unplug closes its sockets.
func (w *network) plug(c *Config) (unplug func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	name, host := c.NodeID, hostOf(c.NodeID)
	stack, probes := w.world.Stack(host), w.world.Stack(host+mostNodes)
	w.port += 2
	c.GossipAddr, c.RPCAddr = host.Addr(w.port-1), host.Addr(w.port)
	c.Net = &NetHooks{
		Fault: w, Listen: stack.Listen, Gossip: stack.Gossip,
		Dial: func(ctx context.Context, to DialTarget) (net.Conn, error) {
			if to.Class >= raftnet.Probe && !w.relays {
				return probes.Dial(ctx, to.Addr)
			}
			return stack.Dial(ctx, to.Addr)
		},
		Step: func(ctx context.Context, what string) {
			w.mu.Lock()
			f := w.step
			w.mu.Unlock()
			if f != nil {
				f(ctx, name, what)
			}
		},
	}
	return func() { stack.Kill(); probes.Kill() }
}

// wall breaks and refuses the connections that one node makes to another, as a firewall does.
func (w *network) wall(from, to string) { w.begin(w.world.Reject, from, to) }

// cut drops all packets between two nodes.
func (w *network) cut(a, b string) { w.begin(w.world.Cut, a, b); w.begin(w.world.Cut, b, a) }

// hold keeps back what two nodes send to each other, and breaks nothing.
func (w *network) hold(a, b string) { w.begin(w.world.Hold, a, b); w.begin(w.world.Hold, b, a) }

func (w *network) begin(fault func(from, to worldtest.Host) func(), from, to string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	way := [2]string{from, to}
	w.mends[way] = append(w.mends[way], fault(hostOf(from), hostOf(to)))
}

// join ends the faults between two nodes.
func (w *network) join(a, b string) {
	w.mend(func(from, to string) bool { return from == a && to == b || from == b && to == a })
}

func (w *network) mend(which func(from, to string) bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for way, mends := range w.mends {
		if which(way[0], way[1]) {
			for _, mend := range mends {
				mend()
			}
			delete(w.mends, way)
		}
	}
}

// isolate, freeze and rejoin are cut, hold and join for all links of a node.
func (w *network) isolate(name string) { eachLink(name, w.cut) }
func (w *network) freeze(name string)  { eachLink(name, w.hold) }
func (w *network) rejoin(name string)  { eachLink(name, w.join) }

func eachLink(name string, f func(a, b string)) {
	for i := range mostNodes {
		if other := fmt.Sprint("n", i+1); other != name {
			f(name, other)
		}
	}
}

// heal ends all that a test has done to the network.
func (w *network) heal() {
	w.filter(nil)
	w.onStep(nil)
	w.mend(func(string, string) bool { return true })
}

// filter sets what decides about raft messages. nil lets all pass.
func (w *network) filter(f raftFilter) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.raft = f
}

// onStep sets NetHooks.Step of all nodes.
func (w *network) onStep(f func(ctx context.Context, node, what string)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.step = f
}

// Pass implements raftnet.Fault.
func (w *network) Pass(ctx context.Context, m raftnet.Message) error {
	w.mu.Lock()
	f := w.raft
	w.mu.Unlock()
	if f == nil {
		return nil
	}
	wait, drop := f(m)
	if wait != nil {
		select {
		case <-wait:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	if drop {
		return errors.New("the test drops the message")
	}
	return nil
}
