package scenario_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/heaptest"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/server"
)

// heldBy is what the node says that it has in the heap, by kind.
func heldBy(t *testing.T, d *server.Server) map[string]int {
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
	d *node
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
	nc, err := overTCP.Dial(h.d.Context(), h.d.MQTTAddr())
	must(err)
	c := mqtttest.Over(unkept{h.t}, nc, packet.V5)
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
func TestLedger(t *testing.T) {
	skipIfShort(t)
	if heaptest.RanInChild(t) {
		return
	}
	worldtest.Run(t, func(t *testing.T) {
		const enough = 60 << 20
		const tables = enough / 8 // maps keep their size when they have become empty
		d := startNode(t, "--shards=2")
		heap := heaptest.Live()
		held := sum(heldBy(t, d.Server))
		h := &holding{t, d}
		kinds := slices.Sorted(maps.Keys(holders))
		seed := rand.Uint64()
		r := rand.New(rand.NewPCG(seed, 0))
		var there []func()
		for i := 0; sum(heldBy(t, d.Server)) < enough; i++ {
			if len(there) > 10 && r.IntN(4) == 0 {
				k := r.IntN(len(there))
				there[k]()
				there = slices.Delete(there, k, k+1)
			}
			there = append(there, holders[kinds[r.IntN(len(kinds))]](h, fmt.Sprint("c", i)))
		}
		compare := func(when string) {
			t.Helper()
			time.Sleep(time.Minute) // what has been closed is gone then
			grown, says := heaptest.Live()-heap, sum(heldBy(t, d.Server))-held
			if max(grown-says, says-grown) >= max(grown/5, tables) {
				t.Errorf("seed %d, %s: the heap is not what the node says", seed, when)
			}
			t.Logf("%s: the heap has grown by %d KiB, the node says %d KiB", when, grown>>10, says>>10)
		}
		compare("full")
		for _, gone := range there {
			gone()
		}
		compare("empty")
	})
}
