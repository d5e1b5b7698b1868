package e2e

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
)

// BenchmarkMeasureFailover measures the time from kill -9 of a leader to the next PUBACK of its shards.
// SHOAL_FAILOVERS says how many kills (50).
func BenchmarkMeasureFailover(b *testing.B) {
	kills := 50
	if s := os.Getenv("SHOAL_FAILOVERS"); s != "" {
		kills, _ = strconv.Atoi(s)
	}
	c := newCluster(b, 3, 6).serve()
	clients := shardClients(b, c)
	rng := rand.New(rand.NewPCG(1, 12))
	var all []time.Duration
	for range kills {
		c.awaitReady()
		c.awaitLeaders()
		n := c.nodes[rng.IntN(len(c.nodes))]
		all = append(all, failover(b, c, n, clients)...)
		n.start()
	}
	slices.Sort(all)
	at := func(p float64) time.Duration { return all[int(p*float64(len(all)-1))].Round(time.Millisecond) }
	b.Logf("failover, kill -9 to PUBACK at QoS 1 of the dead leader's shards, %d kills, %d shards: p50 %v, p99 %v, most %v",
		kills, len(all), at(.5), at(.99), at(1))
}

// failover kills n and returns how long each shard that it led did not
// acknowledge. The client of each shard publishes to itself, on another node.
func failover(t testing.TB, c *cluster, n *node, clients map[string]*person) (took []time.Duration) {
	t.Helper()
	s, err := n.status()
	must(t, err)
	var mu sync.Mutex
	var tasks sync.WaitGroup
	others := slices.DeleteFunc(c.addrs(), func(a string) bool { return a == n.mqtt })
	var moved []*person
	for _, g := range s.Groups {
		if p := clients[g.Group]; p != nil && g.State == "Leader" {
			p.offline()
			p.nodes = others
			must(t, p.online())
			moved = append(moved, p)
		}
	}
	n.kill()
	killed := time.Now()
	for _, p := range moved {
		tasks.Go(func() {
			m := packet.Publish{Topic: []byte("failover/" + p.connect.ClientID), Payload: []byte("x"), QoS: packet.QoS1}
			if err := p.publish(m, nil); err != nil {
				t.Error(err)
			}
			mu.Lock()
			defer mu.Unlock()
			took = append(took, time.Since(killed))
		})
	}
	tasks.Wait()
	return took
}

// shardClients returns a durable client for each shard, subscribed to a topic of
// its own: what is published there has to be committed in its shard. It finds
// them by trying names and looking which shard has one more session.
func shardClients(t testing.TB, c *cluster) map[string]*person {
	t.Helper()
	sessions := func() map[string]int {
		s, err := c.nodes[0].status()
		must(t, err)
		by := map[string]int{}
		for _, g := range s.Groups {
			if g.Group != "directory" {
				by[g.Group] = g.Sessions
			}
		}
		return by
	}
	clients := map[string]*person{}
	for i := 0; len(clients) < len(sessions()); i++ {
		before := sessions()
		name := fmt.Sprint("failover-", i)
		p := newPerson(c.addrs(), 0, packet.Connect{ClientID: name, HasSessionExpiry: true, SessionExpiry: 3600})
		must(t, p.online())
		must(t, p.subscribe(func(*packet.Publish) {}, packet.Subscription{Filter: "failover/" + name, QoS: packet.QoS1}))
		eventually(t, "the new session", func() error {
			for g, count := range sessions() {
				if count > before[g] {
					clients[g] = p
					return nil
				}
			}
			return errors.New("in no shard")
		})
	}
	return clients
}
