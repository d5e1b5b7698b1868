package main

import (
	"crypto/tls"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/mqtttest"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/servertest"
)

// idleClients is the argument of a process with many clients that do nothing. They
// are in a process of their own so that the node's shows what they cost it.
const idleClients = "idle-clients"

// beIdleClients connects a number of clients to a URL, says so, and keeps them until
// its standard input ends.
func beIdleClients(url, count string) int {
	scheme, addr, _ := strings.Cut(url, "://")
	n, err := strconv.Atoi(count)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return cli.ExitFailed
	}
	trusting := &tls.Config{InsecureSkipVerify: true}
	for i := range n {
		var c *mqtttest.Conn
		switch scheme {
		case "mqtt":
			c, err = mqtttest.Dial(addr, packet.V5, deadline)
		case "mqtts":
			c, err = mqtttest.DialTLS(addr, trusting, packet.V5, deadline)
		default:
			c, err = mqtttest.DialWebSocket(url+"/mqtt", trusting, packet.V5, deadline)
		}
		if err == nil {
			defer c.Close()
			_, err = c.Connect(packet.Connect{ClientID: fmt.Sprint(scheme, "-", i), CleanStart: true}, deadline)
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			return cli.ExitFailed
		}
	}
	fmt.Print("x")
	if _, err := io.Copy(io.Discard, os.Stdin); err != nil {
		return cli.ExitFailed
	}
	return 0
}

// inUse is what this process has of the heap, after a collection, and of stacks.
func inUse() (heap, stacks int) {
	var s runtime.MemStats
	for range 3 { // what pools keep goes with the second
		runtime.GC()
	}
	runtime.ReadMemStats(&s)
	return int(s.HeapAlloc), int(s.StackInuse)
}

// atRest is inUse once the heap has stopped shrinking. What a start or closed connections free after a
// first sample would be missing from every difference to it.
func atRest() (heap, stacks int) {
	heap, stacks = inUse()
	for still := 0; still < 5; still++ {
		time.Sleep(100 * time.Millisecond)
		last := heap
		if heap, stacks = inUse(); heap < last-16<<10 {
			still = 0
		}
	}
	return heap, stacks
}

// TestIdleConnections measures what a node has in memory for a connection that does
// nothing, for the table in docs/performance.md, and compares it with what the node
// says.
//
//test:norace
func TestIdleConnections(t *testing.T) {
	skipIfShort(t)
	const count = 400
	most := map[string]int{"mqtt": 2000, "mqtts": 12500, "ws": 13500, "wss": 21000}
	dir := t.TempDir()
	cert, key := servertest.KeyPair(t, dir)
	d, _ := startInside(t, "a", new(atomic.Uint64), "--data-dir="+filepath.Join(dir, "data"), "--gossip-addr=127.0.0.1:0", "--shards=2",
		"--mqtts-addr=127.0.0.1:0", "--ws-addr=127.0.0.1:0", "--wss-addr=127.0.0.1:0", "--tls-cert="+cert, "--tls-key="+key)
	awaitReady(t, d)
	for name := range most {
		t.Run(name, func(t *testing.T) {
			eventually(t, "the connections of before are gone", new(buffer), func() bool { return d.held(t)["connections"] == 0 })
			heap, stacks := atRest()
			held := sum(d.held(t))
			clients := exec.Command(program(t), idleClients, name+"://"+d.listener(name), fmt.Sprint(count))
			clients.Stderr = os.Stderr
			stdin, err := clients.StdinPipe()
			if err != nil {
				t.Fatal(err)
			}
			stdout, err := clients.StdoutPipe()
			if err != nil {
				t.Fatal(err)
			}
			if err := clients.Start(); err != nil {
				t.Fatal(err)
			}
			defer clients.Wait()
			defer stdin.Close()
			if _, err := io.ReadFull(stdout, make([]byte, 1)); err != nil {
				t.Fatal(err)
			}
			var grown, says, stack int
			right := func() bool {
				nowHeap, nowStacks := inUse()
				grown, says, stack = (nowHeap-heap)/count, (sum(d.held(t))-held)/count, (nowStacks-stacks)/count
				return grown <= most[name] && max(grown-says, says-grown) <= grown/5
			}
			for end := time.Now().Add(deadline); !right(); { // some may not be idle yet
				if time.Now().After(end) {
					t.Errorf("%d bytes of heap for each, at most %d are right, and the node says %d", grown, most[name], says)
					break
				}
			}
			t.Logf("%d bytes of heap for each, the node says %d; %d of stack", grown, says, stack)
		})
	}
}

// held is what the node says that it has in the heap, by kind.
func (d *daemon) held(t *testing.T) map[string]int {
	t.Helper()
	kinds := map[string]int{}
	families, err := d.Metrics().Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() != "shoal_memory_held_bytes" {
			continue
		}
		for _, m := range f.GetMetric() {
			kinds[m.GetLabel()[0].GetValue()] = int(m.GetGauge().GetValue())
		}
	}
	delete(kinds, "stacks")
	return kinds
}

func sum(kinds map[string]int) (bytes int) {
	for _, b := range kinds {
		bytes += b
	}
	return bytes
}

// holders make a node hold something, each another kind. What they return takes it away
// again.
var holders = map[string]func(h *holding, id string) (gone func()){
	"filters": func(h *holding, id string) func() {
		return h.client(id, func(c *mqtttest.Client) { h.subscribe(c, id, 1000) }).close
	},
	"long filters": func(h *holding, id string) func() {
		return h.client(id, func(c *mqtttest.Client) {
			for i := range 8 {
				c.Subscribe(fmt.Sprint(id, "/", i, strings.Repeat("f", 30_000)), 0)
			}
		}).close
	},
	"queue": func(h *holding, id string) func() {
		c := h.client(id, func(c *mqtttest.Client) { c.Subscribe(id, 1) }, mqtttest.ReceiveMaximum(3))
		h.publish(id, false, 50)
		return c.close
	},
	"aliases": func(h *holding, id string) func() {
		return h.client(id, func(c *mqtttest.Client) {
			for i := range 60 {
				c.Write(&packet.Publish{Topic: fmt.Append(nil, strings.Repeat("t", 4000), i), HasAlias: true, TopicAlias: uint16(i + 1)})
			}
			c.Ping()
		}).close
	},
	"persistent filters": func(h *holding, id string) func() {
		h.client(id, func(c *mqtttest.Client) { h.subscribe(c, id, 1000) }, mqtttest.Expiry(3600)).close()
		return func() { h.client(id, nil).close() }
	},
	"persistent queue": func(h *holding, id string) func() {
		h.client(id, func(c *mqtttest.Client) { c.Subscribe(id, 1) }, mqtttest.Expiry(3600)).close()
		h.publish(id, false, 50)
		return func() { h.client(id, nil).close() }
	},
	"wills": func(h *holding, id string) func() {
		var all []holder
		for i := range 20 {
			all = append(all, h.client(fmt.Sprint(id, "-", i), nil, mqtttest.Expiry(3600), func(p *packet.Connect) {
				p.Will = &packet.Will{Topic: "will", Payload: make([]byte, 15_000), DelaySeconds: 3600}
			}))
		}
		return func() {
			for _, c := range all {
				c.close()
				h.client(c.id, nil).close()
			}
		}
	},
	"retained": func(h *holding, id string) func() {
		h.publish(id, true, 50)
		return func() { h.publish(id, true, -50) }
	},
}

// holding is a node that holds something for clients.
type holding struct {
	t *testing.T
	d *daemon
}

// holder is a client of it.
type holder struct {
	*mqtttest.Client
	id string
}

// unkept is a test that does not keep its clients until it ends.
type unkept struct{ testing.TB }

func (unkept) Cleanup(func()) {}

func (h *holding) client(id string, do func(*mqtttest.Client), options ...mqtttest.Option) holder {
	c := mqtttest.DialTest(unkept{h.t}, h.d.mqtt(), packet.V5)
	c.Connect(append(options, mqtttest.ID(id))...)
	if do != nil {
		do(c)
	}
	return holder{c, id}
}

func (h holder) close() {
	h.Write(&packet.Disconnect{})
	h.Close()
}

// subscribe gives a client filters as people write them.
func (h *holding) subscribe(c *mqtttest.Client, id string, count int) {
	for i := 0; i < count; i += 200 {
		subs := make([]packet.Subscription, 200)
		for j := range subs {
			subs[j].Filter = fmt.Sprintf("%s/%d/+/temperature", id, i+j)
			subs[j].RetainHandling = 2 // a search for retained messages takes a while for each filter
		}
		c.SubscribeAll(subs...)
	}
}

// publish publishes 20 kB to each of count topics, or to one if they are not retained.
// With a negative count it clears what is retained.
func (h *holding) publish(topic string, retain bool, count int) {
	payload := make([]byte, 20_000)
	if count < 0 {
		count, payload = -count, nil
	}
	c := h.client(topic+"-publisher", nil)
	for i := range count {
		p := &packet.Publish{Topic: []byte(topic), Payload: payload, QoS: 1, Retain: retain, PacketID: c.NextID()}
		if retain {
			p.Topic = fmt.Append(p.Topic, "/", i)
		}
		c.Write(p)
		mqtttest.Expect[*packet.Ack](c.Client)
	}
	c.close()
}

// TestLedger: clients and what outlives them come and go. What a node says that it
// holds is what the heap has grown by, and without clients and state it is next to
// nothing.
//
//test:norace
func TestLedger(t *testing.T) {
	skipIfShort(t)
	const enough = 60 << 20
	const tables = enough / 8 // maps keep their size when they have become empty
	d, _ := startInside(t, "a", new(atomic.Uint64), "--data-dir="+t.TempDir(), "--gossip-addr=127.0.0.1:0", "--shards=2")
	awaitReady(t, d)
	heap, _ := atRest()
	held := sum(d.held(t))
	h := &holding{t, d}
	kinds := slices.Sorted(maps.Keys(holders))
	seed := rand.Uint64()
	r := rand.New(rand.NewPCG(seed, 0))
	var there []func()
	for i := 0; sum(d.held(t)) < enough; i++ {
		if len(there) > 10 && r.IntN(4) == 0 {
			k := r.IntN(len(there))
			there[k]()
			there = slices.Delete(there, k, k+1)
		}
		there = append(there, holders[kinds[r.IntN(len(kinds))]](h, fmt.Sprint("c", i)))
	}
	compare := func(when string) {
		t.Helper()
		var grown, says int
		eventually(t, fmt.Sprintf("seed %d, %s: the heap is what the node says", seed, when), new(buffer), func() bool { // what has been closed goes soon
			now, _ := inUse()
			grown, says = now-heap, sum(d.held(t))-held
			return max(grown-says, says-grown) < max(grown/5, tables)
		})
		t.Logf("%s: the heap has grown by %d KiB, the node says %d KiB", when, grown>>10, says>>10)
	}
	compare("full")
	for _, gone := range there {
		gone()
	}
	compare("empty")
}
