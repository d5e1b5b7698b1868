package e2e

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/mqttclient"
)

// TestBridgeBacklog: a cluster that is cut off queues messages of QoS 2. Then the other broker's subscriber gets each of
// them once and in order, through all kinds of faults. SHOAL_MESSAGES sets their number.
func TestBridgeBacklog(t *testing.T) {
	total := numberFromEnv(t, "SHOAL_MESSAGES", 0)
	if total == 0 {
		t.Skip("runs on request: SHOAL_MESSAGES=30000")
	}
	window := min(total/256, 2000) // well below a step
	t.Run("shoal", func(t *testing.T) {
		other := newCluster(t, 1, 1)
		other.nodes[0].configure(fmt.Sprintf("failure-detection: slow\nlimits: {client: {receive-maximum: %d}}", window))
		other.serve()
		runBacklog(t, total, window, other.nodes[0].mqtt, func() { other.nodes[0].kill(); other.serve() })
	})
	t.Run("mosquitto", func(t *testing.T) {
		addr, restart := startStoringMosquitto(t, fmt.Sprint("max_inflight_messages ", window))
		runBacklog(t, total, window, addr, restart, oneAtATime)
	})
}

const (
	// backlogBridge has the slot 1022, and the highest slots move first when shards are added.
	backlogBridge = "picky_93"
	backlogTopics = 100
	backlogPrefix = "site-7/"
	// backlogWriters divides backlogTopics, so each topic has one publisher.
	backlogWriters = 10
)

func runBacklog(t *testing.T, total, window int, other string, restartOther func(), reader ...func(*packet.Connect)) {
	relay := targettest.StartRelay(t, other)
	relay.SetDown(true)
	c := newCluster(t, 3, 2)
	for _, n := range c.nodes {
		n.configure(fmt.Sprintf("failure-detection: slow\nconnectors: [{name: %s, mqtt: {url: 'mqtt://%s', max-in-flight: %d, out: [{topic: 'plant/#', qos: 2, remote-prefix: %s}]}}]",
			backlogBridge, relay.Addr, window, backlogPrefix))
	}
	c.serve()
	arrived := &numberTally{seen: make([]bool, total+1)}
	openPersistent(t, []string{other}, "reader", 0, backlogPrefix+"#", arrived.count, reader...)
	f := &bridgeFaults{t: t, c: c, relay: relay, step: int64(total / 64), holdNext: make(chan chan struct{})}

	var writers []*mqttclient.Client
	for i := range backlogWriters {
		writers = append(writers, openPersistent(t, c.addrs(), fmt.Sprint("writer-", i), 300, "", nil))
	}
	publish := func(n int) {
		must(t, writers[n%backlogWriters].Publish(t.Context(), &packet.Publish{Topic: fmt.Appendf(nil, "plant/%d", n%backlogTopics), QoS: 2, Payload: fmt.Appendf(nil, "%064d", n)}))
	}
	began := time.Now()
	for n := range total {
		if publish(n); n == total/2 {
			c.leader("shard-1").kill()
			c.start()
		}
	}
	for _, w := range writers {
		must(t, w.Settle(t.Context()))
	}
	c.awaitReady()
	c.nodes[0].awaitConnector(backlogBridge, "all messages wait", func(s connector.Status) bool { return s.Queued == uint64(total) })
	t.Logf("%d messages are queued after %v", total, time.Since(began).Round(time.Second))

	began = time.Now()
	defer f.limit.Store(math.MaxInt64)
	relay.Trap(f.watch, nil)
	relay.SetDown(false)
	f.advance("the start")
	for round := range 2 {
		for range 3 {
			cutConnections(relay)
			f.advance("a cut")
		}
		f.owner().kill()
		f.advance("a kill")
		c.serve()
		f.freezeOwner(round == 1)
		f.advance("a thaw")
		restartOther()
		f.advance("a restart of the other broker")
		if round == 0 {
			f.addShard()
		} else {
			c.kill(c.nodes...)
			c.serve()
			f.advance("a kill of all nodes")
		}
	}
	if s := c.nodes[0].awaitConnector(backlogBridge, "it runs", isRunning); s.Queued == 0 {
		t.Fatal("the queue was empty before the last fault")
	}
	f.limit.Store(math.MaxInt64)
	publish(total) // whatever comes twice comes before it
	awaitCount(t, "the subscriber's messages", arrived.distinct.Load, int64(total+1))
	c.nodes[0].awaitConnector(backlogBridge, "an empty queue", func(s connector.Status) bool { return s.Queued+s.SetAside+s.Dropped == 0 })
	arrived.mu.Lock()
	defer arrived.mu.Unlock()
	t.Logf("after %v: %d messages, %d doubled, %d out of order; about %d PUBLISH packets", time.Since(began).Round(time.Second),
		arrived.distinct.Load()-1, arrived.doubled, arrived.late, f.passed.Load())
	if arrived.doubled+arrived.late > 0 {
		t.Error("not exactly once and in order")
	}
	c.awaitEqual()
}

// numberTally counts numbered messages. The number also tells the topic.
type numberTally struct {
	distinct atomic.Int64

	mu            sync.Mutex
	seen          []bool
	highest       [backlogTopics]int
	doubled, late int
}

func (a *numberTally) count(p *packet.Publish) {
	n, _ := strconv.Atoi(string(p.Payload))
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.seen[n] {
		a.doubled++
		return
	}
	highest := &a.highest[n%backlogTopics]
	if n < *highest {
		a.late++
	}
	a.seen[n], *highest = true, max(*highest, n)
	a.distinct.Add(1)
}

// awaitCount waits until count reaches least. It is patient as long as count rises.
func awaitCount(t testing.TB, what string, count func() int64, least int64) {
	t.Helper()
	for was := count(); was < least; was = count() {
		eventually(t, what, func() error {
			if count() == was {
				return fmt.Errorf("%d of %d", was, least)
			}
			return nil
		})
	}
}

// bridgeFaults lets a backlog pass a relay in steps, so that each fault happens while messages are in flight.
type bridgeFaults struct {
	t     *testing.T
	c     *cluster
	relay *targettest.Relay
	step  int64
	// passed counts the PUBLISH packets. More than limit wait in the relay.
	passed, limit atomic.Int64
	// holdNext takes a channel. The CONNECT that gets it waits until it is closed.
	holdNext chan chan struct{}
}

// watch is a targettest.Finder that finds nothing.
func (f *bridgeFaults) watch(sent []byte) int {
	if bytes.Contains(sent, []byte("MQTT")) {
		select {
		case release := <-f.holdNext:
			<-release
		default:
		}
	}
	n := int64(bytes.Count(sent, []byte(backlogPrefix)))
	for n > 0 && f.passed.Load() >= f.limit.Load() {
		time.Sleep(10 * time.Millisecond)
	}
	f.passed.Add(n)
	return -1
}

// advance returns when a step has passed, and leaves another one to pass.
func (f *bridgeFaults) advance(after string) {
	f.t.Helper()
	from := f.passed.Load()
	f.limit.Store(from + 2*f.step)
	awaitCount(f.t, "messages after "+after, f.passed.Load, from+f.step)
	f.t.Logf("%s: %d have passed after %s", time.Now().Format(time.TimeOnly), f.passed.Load(), after)
}

func (f *bridgeFaults) owner() *node {
	return f.c.byName(f.c.nodes[0].awaitConnector(backlogBridge, "it runs", isRunning).Node)
}

// freezeOwner freezes the bridge's node until its successor has sent messages. With whileConnecting the frozen node's
// CONNECT arrives only then, and takes the successor's connection away.
func (f *bridgeFaults) freezeOwner(whileConnecting bool) {
	f.c.awaitPreferredLeaders()
	f.advance("the return of a node")
	frozen, release := f.owner(), make(chan struct{})
	if whileConnecting {
		eventually(f.t, "a CONNECT", func() error {
			cutConnections(f.relay)
			select {
			case f.holdNext <- release:
				return nil
			case <-time.After(10 * time.Second):
				return fmt.Errorf("none from node %s", frozen.name)
			}
		})
	}
	frozen.freeze()
	awake := f.c.nodes[(slices.Index(f.c.nodes, frozen)+1)%len(f.c.nodes)]
	awake.awaitConnector(backlogBridge, "a successor", func(s connector.Status) bool { return isRunning(s) && s.Node != frozen.name })
	f.advance("a freeze")
	close(release)
	f.c.serve()
}

// addShard does not wait for the bridge's slot, which stays if its backlog takes too long to move.
func (f *bridgeFaults) addShard() {
	eventually(f.t, "more shards", func() error {
		_, err := f.c.nodes[0].operate("shards", "--count=3", "--force")
		return err
	})
	eventually(f.t, "slots for the new shard", func() error {
		s, err := f.c.nodes[0].status()
		if err == nil && (len(s.Placement) < 3 || s.Placement[2].Slots == 0) {
			err = fmt.Errorf("%+v", s.Placement)
		}
		return err
	})
	f.advance("a new shard")
}
