package e2e

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

const (
	// connackTimeout: a client that gets no CONNACK goes elsewhere.
	connackTimeout = 5 * time.Second
	backoffLeast   = 20 * time.Millisecond
	// maxLag is well below the limit of a session's queue.
	maxLag = 20_000
)

// load is the clients of servertest at work on real processes. For each node there are a persistent subscriber
// with QoS 1, one with QoS 2, and a publisher of both. They begin at that node, and change it now and then.
type load struct {
	t       testing.TB
	c       *cluster
	history *servertest.History
	ledger  *servertest.Ledger
	clients *servertest.Load
	judge   servertest.Judge
	nodes   []string
	first   sync.Map // the node of each client that has not tried to connect yet
}

// loadConfig says what clients are like.
type loadConfig struct {
	seed   uint64
	window int           // of each publisher
	pace   time.Duration // between two messages of a publisher, 0 for none
	// patient: a client of each kind does not notice a silent connection, like clients without keep alive.
	patient bool
	// publishers, if not 0, replaces the usual clients for tests in which connectors read: there are so
	// many publishers of one QoS, and no subscribers. They change their node only when they must.
	publishers int
	qos        packet.QoS
	padding    int // bytes before each payload
	// fillsDisks: the subscribers stay away until Recall, the padding does not compress, and nodes may refuse messages.
	fillsDisks bool
}

// shortOfSpace is the judge for nodes that may refuse messages. It counts that as refusals.
type shortOfSpace struct {
	servertest.Untimed
	history *servertest.History
}

const refusals = "refusals"

func (shortOfSpace) MayLackSpace(time.Time) bool { return true }

func (j shortOfSpace) Refused(_ time.Time, what any, code packet.Code) {
	if _, isMessage := what.(*servertest.Message); isMessage && code == packet.CodeQuotaExceeded {
		j.history.Count(refusals)
	}
}

// startLoad returns when all subscribers have their SUBACK and the publishers are started. Everything ends with the test.
func startLoad(t testing.TB, c *cluster, lc loadConfig) *load {
	t.Helper()
	h := servertest.NewHistory(nil)
	l := &load{t: t, c: c, history: h, ledger: servertest.NewLedger(h), judge: servertest.Untimed{}, nodes: c.addrs()}
	config := servertest.LoadConfig{Connect: l.connect, Backoff: 200 * time.Millisecond, MaxLag: maxLag}
	if lc.publishers == 0 {
		config.Stay = 10 * time.Second
	}
	if lc.fillsDisks {
		l.judge, config.MaxLag = shortOfSpace{history: h}, 0
	}
	l.clients = servertest.NewLoad(l.ledger, config)
	t.Cleanup(func() {
		if l.clients.Stop(); h.HasFailed() {
			t.Error(h.Report())
		}
	})
	r := rand.New(rand.NewPCG(lc.seed, 1))
	add := func(name string, i int, role servertest.Role) {
		role.Name, role.Version, role.LowestID = fmt.Sprint(name, "-", i), packet.V5, i == 1
		if i == 0 {
			role.Version = packet.V311
		}
		if i > 0 || !lc.patient {
			role.Silence = time.Duration(1500+r.IntN(2500)) * time.Millisecond
		}
		l.first.Store(role.Name, l.nodes[i%len(l.nodes)])
		l.clients.Add(r, role)
	}
	for i := 0; lc.publishers == 0 && i < len(l.nodes); i++ {
		role := []servertest.Role{{Filter: "chaos/#"}, {Filter: "chaos/+"}, {Filter: "+/+", ReceiveMaximum: 7}}[i%3]
		role.Absent = lc.fillsDisks
		for role.QoS = packet.QoS1; role.QoS <= packet.QoS2; role.QoS++ {
			add(fmt.Sprintf("subscriber-qos%d", role.QoS), i, role)
		}
	}
	eventually(t, "subscribers", l.clients.AllSubscribed)
	for i := range cmp.Or(lc.publishers, len(l.nodes)) {
		add("publisher", i, servertest.Role{
			Topic: fmt.Sprint("chaos/", i), QoS: lc.qos, MixesQoS: lc.publishers == 0, Window: lc.window, Pace: lc.pace, Padding: lc.padding,
			Noise: lc.fillsDisks,
		})
	}
	return l
}

func (l *load) connect(ctx context.Context, r *rand.Rand, role servertest.Role, hello *packet.Connect) *servertest.Conn {
	addr := l.nodes[r.IntN(len(l.nodes))]
	if first, ok := l.first.LoadAndDelete(role.Name); ok {
		addr = first.(string)
	}
	w, err := l.c.access.dial(addr, role.Version)
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, connackTimeout)
	defer cancel()
	c := servertest.NewConn(l.history, w.Conn, addr, l.judge)
	if !c.Connect(ctx, l.c.access.sign(hello)) {
		c.Close()
		return nil
	}
	return c
}

// ackedNow counts the messages that are acknowledged.
func (l *load) ackedNow() int { return l.ledger.Owed() }

// awaitAcked waits until so many messages are acknowledged.
func awaitAcked(l *load, many int) {
	l.t.Helper()
	eventually(l.t, "acknowledgements", func() error {
		if n := l.ackedNow(); n < many {
			return fmt.Errorf("%d of %d", n, many)
		}
		return nil
	})
}

// stopPublishing returns when everything that was sent is answered and delivered.
func (l *load) stopPublishing() {
	l.t.Helper()
	must(l.t, l.clients.Settle(patience))
}

// finish ends the load, checks that the cluster has dropped nothing and holds nothing, and returns a summary.
// The cluster must be whole.
func (l *load) finish() string {
	l.t.Helper()
	must(l.t, l.clients.Drain(patience))
	eventually(l.t, "empty queues", l.queuesAreEmpty)
	must(l.t, l.clients.Settle(patience))
	for _, n := range l.c.nodes {
		for series, count := range n.series("shoal_shard_messages_dropped_total") {
			if count > 0 && !(l.history.Counted(refusals) > 0 && strings.Contains(series, `"rejected"`)) {
				l.t.Errorf("node %s counts %v dropped messages for %s", n.name, count, series)
			}
		}
	}
	if l.history.HasFailed() {
		l.t.FailNow() // the cleanup reports why
	}
	l.t.Log("the load:", l.history.Summary())
	return l.history.Summary()
}

func (l *load) queuesAreEmpty() error {
	for _, n := range l.c.nodes {
		s, err := n.status()
		if err != nil {
			return err
		}
		for _, g := range s.Groups {
			if g.Queued > 0 || g.Outbox > 0 {
				return fmt.Errorf("%s on node %s: %d queued, %d in the outbox", g.Group, n.name, g.Queued, g.Outbox)
			}
		}
	}
	return nil
}
