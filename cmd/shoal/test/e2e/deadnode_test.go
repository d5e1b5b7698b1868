package e2e

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
)

// BenchmarkMeasureDeadNode measures the time from kill -9 of a node without a fencing agent to SUBACK and PUBACK for its clients.
// They reconnect to other nodes at once. Each node dies once, and comes back with the same state as the others.
func BenchmarkMeasureDeadNode(b *testing.B) {
	for _, detection := range []string{"fast", "normal", "slow"} {
		for _, size := range []struct{ nodes, clients int }{{3, 200}, {3, 2000}, {3, 5000}, {5, 3000}, {7, 2000}} { // clients of each node
			b.Run(fmt.Sprint(detection, "/", size.nodes, "x", size.clients), func(b *testing.B) {
				c := newCluster(b, size.nodes, 6)
				for _, n := range c.nodes {
					n.flags = append(n.flags, "--failure-detection="+detection, "--fencing-agent=false")
				}
				c.serve()
				var subacks, pubacks []time.Duration
				for i, n := range slices.Clone(c.nodes) {
					c.awaitLeaders()
					s, p := c.moveClients(n, size.clients, fmt.Sprint("kill-", i))
					subacks, pubacks = append(subacks, s...), append(pubacks, p...)
					n.start()
					c.awaitReady()
					c.awaitEqual()
				}
				fmt.Printf("failure-detection %s, %d nodes with %d clients each, kill -9 to SUBACK elsewhere: %s; to PUBACK: %s\n",
					detection, size.nodes, size.clients, middleAndMost(subacks), middleAndMost(pubacks))
			})
		}
	}
}

func middleAndMost(all []time.Duration) string {
	slices.Sort(all)
	at := func(p float64) time.Duration { return all[int(p*float64(len(all)-1))].Round(10 * time.Millisecond) }
	return fmt.Sprintf("p50 %v, p99 %v", at(.5), at(.99))
}

// populate connects clients with durable sessions to a node, a hundred at a time.
func (c *cluster) populate(n *node, clients int, name string) []*person {
	all, turns := make([]*person, clients), make(chan struct{}, 100)
	var tasks sync.WaitGroup
	for i := range all {
		all[i] = newPerson([]string{n.mqtt}, 0, packet.Connect{ClientID: fmt.Sprint(name, "-", i), HasSessionExpiry: true, SessionExpiry: 3600})
		turns <- struct{}{}
		tasks.Go(func() {
			defer func() { <-turns }()
			if err := all[i].online(); err != nil {
				c.t.Error(err)
			}
		})
	}
	tasks.Wait()
	return all
}

// moveClients gives each node clients, and kills one. Its clients go to the others evenly, as behind a load balancer.
// Half of them subscribe there, and half publish. They stay until all have their answers.
func (c *cluster) moveClients(n *node, clients int, name string) (subacks, pubacks []time.Duration) {
	c.t.Helper()
	for i, other := range c.nodes {
		if other != n {
			for _, p := range c.populate(other, clients, fmt.Sprint("stays-", i)) {
				defer p.offline()
			}
		}
	}
	all := c.populate(n, clients, name)
	others := slices.DeleteFunc(c.addrs(), func(a string) bool { return a == n.mqtt })
	killed := time.Now() // the kernel takes a while to close thousands of sockets
	n.kill()
	var mu sync.Mutex
	var tasks sync.WaitGroup
	for i, p := range all {
		defer p.offline()
		tasks.Go(func() {
			p.offline()
			p.nodes, p.at = others, i/2
			err := p.online()
			took, topic := &subacks, "dead/"+p.connect.ClientID
			if i%2 == 0 {
				took = &pubacks
				if err == nil {
					err = p.publish(packet.Publish{Topic: []byte(topic), Payload: []byte("x"), QoS: packet.QoS1}, nil)
				}
			} else if err == nil {
				err = p.subscribe(func(*packet.Publish) {}, packet.Subscription{Filter: topic, QoS: packet.QoS1})
			}
			if err != nil {
				c.t.Error(err)
			}
			mu.Lock()
			defer mu.Unlock()
			*took = append(*took, time.Since(killed))
		})
	}
	tasks.Wait()
	return subacks, pubacks
}
