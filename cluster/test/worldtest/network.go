package worldtest

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"
)

// Host is the number of a machine, from 0 to 150. By custom, clients are at host 0.
type Host int

// Addr returns the host's address with a port, as host:port. It is a loopback address, but nothing is ever bound.
func (h Host) Addr(port uint16) string { return h.at(port).String() }

func (h Host) at(port uint16) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 77, 0, byte(h + 100)}), port)
}

func hostOf(a netip.AddrPort) Host { return Host(a.Addr().As16()[15]) - 100 }

// DeadAfter is when the end that has dialled gives up a connection over a cut link, as the
// kernel does for package raftnet. The other end learns of it when the link works again.
const DeadAfter = 3 * time.Second

// way is one direction of a link.
type way struct{ from, to Host }

// Network is TCP and UDP in memory. Data takes up to a millisecond. Faults may overlap: each returns
// the function that ends it. mu guards the network, its stacks and its sockets.
type Network struct {
	seed uint64

	mu        sync.Mutex
	rands     map[Host]*rand.Rand
	listeners map[netip.AddrPort]*listener
	sockets   []*socket
	// These count the faults of each kind.
	cuts, holds, rejects map[way]int
	off                  map[Host]bool // has no power
	delays               map[Host]time.Duration
	distances            map[way]time.Duration
	mtus                 map[way][]int // of the calls of Narrow
	uplinks              map[Host]*uplink
}

// NewNetwork returns a network without faults. Each host draws its delays from its own source, so
// that what one node sends does not change the luck of the others.
func NewNetwork(seed uint64) *Network {
	return &Network{
		seed: seed, rands: map[Host]*rand.Rand{}, listeners: map[netip.AddrPort]*listener{},
		cuts: map[way]int{}, holds: map[way]int{}, rejects: map[way]int{}, off: map[Host]bool{}, delays: map[Host]time.Duration{},
		distances: map[way]time.Duration{}, mtus: map[way][]int{}, uplinks: map[Host]*uplink{},
	}
}

// Cut drops all packets from one host to another. Their connections break after DeadAfter.
func (n *Network) Cut(from, to Host) (mend func()) {
	return n.fault(func(by int) { n.cuts[way{from, to}] += by })
}

// Hold keeps back the TCP data from one host to another, and breaks nothing. Others see that of a frozen process.
func (n *Network) Hold(from, to Host) (mend func()) {
	return n.fault(func(by int) { n.holds[way{from, to}] += by })
}

// Reject resets and refuses the connections that one host makes to another, as a firewall does.
func (n *Network) Reject(from, to Host) (mend func()) {
	return n.fault(func(by int) { n.rejects[way{from, to}] += by })
}

// Slow delays the TCP data to and from a host.
func (n *Network) Slow(h Host, delay time.Duration) (mend func()) {
	return n.fault(func(by int) { n.delays[h] += time.Duration(by) * delay })
}

// Separate adds to the round trip of the TCP data between two hosts, for good.
func (n *Network) Separate(a, b Host, roundTrip time.Duration) {
	n.change(func() {
		n.distances[way{a, b}] += roundTrip / 2
		n.distances[way{b, a}] += roundTrip / 2
	})
}

// Delay returns what Slow adds for a host.
func (n *Network) Delay(h Host) time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.delays[h]
}

// CanTalk reports whether no cut and no lack of power lies between two hosts.
func (n *Network) CanTalk(a, b Host) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.connects(a, b)
}

func (n *Network) fault(count func(by int)) (mend func()) {
	n.change(func() { count(1) })
	return sync.OnceFunc(func() { n.change(func() { count(-1) }) })
}

// change lets f change the links, and tells the sockets.
func (n *Network) change(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
	for _, s := range slices.Clone(n.sockets) {
		s.readable.set()
		s.writable.set()
		n.watchStall(s)
		from, to := s.stack.host, s.peer.stack.host
		switch {
		case !s.dialled:
		case n.rejects[way{from, to}] > 0:
			s.abort(syscall.ECONNRESET)
		case n.connects(from, to) && s.timeout != nil:
			s.timeout.Stop()
			s.timeout = nil
		case !n.connects(from, to) && s.timeout == nil:
			s.timeout = time.AfterFunc(DeadAfter, func() {
				n.mu.Lock()
				defer n.mu.Unlock()
				s.abort(syscall.ETIMEDOUT)
			})
		}
	}
}

func (n *Network) latency(from, to Host) time.Duration {
	const least, spread = 100 * time.Microsecond, 900 * time.Microsecond
	return least + time.Duration(n.rands[from].Int64N(int64(spread))) + n.delays[from] + n.delays[to] + n.distances[way{from, to}]
}

func (n *Network) passes(from, to Host) bool {
	return n.cuts[way{from, to}] == 0 && !n.off[from] && !n.off[to]
}

func (n *Network) connects(a, b Host) bool { return n.passes(a, b) && n.passes(b, a) }
