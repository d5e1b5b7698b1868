package sim

import (
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// This file has the part far: clients behind links with a delay, and nodes at several sites.

// sites are the hosts of clients that are far away, by their round trip to the nodes.
var sites = map[time.Duration]worldtest.Host{50 * time.Millisecond: 140, 300 * time.Millisecond: 141}

const neighbourHost = 45

// distances says where clients are. Safe for concurrent use.
type distances struct {
	stacks map[time.Duration]*worldtest.Stack // immutable
	// neighbours has the clients that come from neighbourHost. An address counts as the user of an anonymous client.
	neighbours sync.Map

	mu       sync.Mutex
	rand     *rand.Rand // nil without the part
	byClient map[string]time.Duration
}

// spreadClients lets place draw distances. It must come before the first client.
func (w *world) spreadClients(r *rand.Rand) {
	d := &w.distances
	d.rand, d.stacks, d.byClient = r, map[time.Duration]*worldtest.Stack{}, map[string]time.Duration{}
	for roundTrip, host := range sites {
		d.stacks[roundTrip] = w.cluster.Net.Stack(host)
		w.cluster.Net.Slow(host, roundTrip/2)
	}
}

// spreadNodes may put the machines, also later ones, at three sites in turn: two halls and a far site, or all apart.
func (w *world) spreadNodes(r *rand.Rand) {
	const machines = 30
	far := pick(r, 0, 10*time.Millisecond, 30*time.Millisecond, 30*time.Millisecond)
	near, farSite := min(far, pick(r, 2*time.Millisecond, far)), worldtest.Host(r.IntN(3))
	for a := worldtest.Host(1); a <= machines; a++ {
		for b := a + 1; b <= machines; b++ {
			switch {
			case a%3 == b%3:
			case a%3 == farSite || b%3 == farSite:
				w.cluster.Net.Separate(a, b, far)
			default:
				w.cluster.Net.Separate(a, b, near)
			}
		}
	}
	w.Note("the site of n%d is %v from the other two, which are %v apart", (farSite+2)%3+1, far, near)
}

// place draws the round trip of all connections of a client. It is 0 if the draw is above most.
func (w *world) place(client string, most time.Duration) {
	d := &w.distances
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.rand == nil {
		return
	}
	if roundTrip := pick(d.rand, 0, 50*time.Millisecond, 300*time.Millisecond); roundTrip > 0 && roundTrip <= most {
		d.byClient[client] = roundTrip
		w.Record(client, "is %v away", roundTrip)
	}
}

// siteOf returns the round trip of a client, and its network.
func (w *world) siteOf(client string) (time.Duration, *worldtest.Stack) {
	d := &w.distances
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, ok := d.neighbours.Load(client); ok {
		return 0, w.cluster.Net.Stack(neighbourHost)
	}
	if roundTrip := d.byClient[client]; roundTrip > 0 {
		return roundTrip, d.stacks[roundTrip]
	}
	return 0, w.cluster.Clients
}

// farthestDevice returns the longest round trip at which a device of the plant can keep up. A panel gets the messages of its whole line.
func (s settings) farthestDevice(isPanel bool) time.Duration {
	switch {
	case !slices.ContainsFunc(s.plantLimits, func(limit string) bool { return strings.HasPrefix(limit, "max-in-flight=") }):
		return time.Second
	case isPanel:
		return 0
	}
	return 50 * time.Millisecond
}
