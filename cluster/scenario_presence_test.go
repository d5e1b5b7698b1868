package cluster

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

const statusOfAll = "$SYS/clients/+/status"

// TestScenarioPresence: clients connect, are taken over and go, a node dies that has clients and
// leads a shard, another is drained, and another leader steps down. Every subscriber is told once
// that a connection has begun and once that it has ended, and in this order.
func TestScenarioPresence(t *testing.T) {
	skipIfShort(t)
	testScenarioPresence(t, 60)
}

// TestScenarioPresenceOfMany is TestScenarioPresence with thousands of clients.
//
//test:long
func TestScenarioPresenceOfMany(t *testing.T) {
	skipIfShort(t)
	testScenarioPresence(t, 2000)
}

func testScenarioPresence(t *testing.T, clients int) {
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 2, func(c *Config) { c.Presence = true })
		for id := range uint32(c.parts) {
			eventually(t, "presence is on", func() (err error) {
				c.shard(id+1, func(m *shard.Machine) {
					if !m.Limits().Presence {
						err = fmt.Errorf("not in shard %d", id+1)
					}
				})
				return err
			})
			c.lead(id+1, c.names[id])
		}
		w := &statusWatch{c: c}
		w.join(0)
		w.join(3600)
		opened := make([]int, clients)
		open := func(i int, node string) *client {
			opened[i]++
			return c.node(node).openWith(t, session.OpenRequest{Client: fmt.Sprint("device/", i), CleanStart: i%2 == 0, ExpirySeconds: uint32(i % 4 / 2 * 600), Payer: 1}, nil)
		}
		each(clients, func(i int) { // a third goes, a third is taken over, a third stays
			x := open(i, []string{"n1", "n2", "n1"}[i%3])
			switch i % 3 {
			case 0:
				x.link.Close(session.CloseRequest{})
			case 1:
				open(i, "n1")
			}
		})
		w.join(3600) // while announcements are under way
		c.kill("n1")
		last := make([]*client, clients)
		each(clients, func(i int) { last[i] = open(i, []string{"n2", "n3"}[i%2]) })
		c.start("n1")
		c.ready()
		c.lead(2, "n2")
		c.operate("drain", "n2", false)
		each(clients, func(i int) { // it disconnects half of its clients before they are at another node
			if former := last[i]; i%2 == 0 {
				if i%4 == 0 {
					former.link.Close(session.CloseRequest{})
				}
				last[i] = open(i, "n1")
			}
		})
		eventually(t, "the drained node leads nothing", func() error {
			for id := range uint32(c.parts) {
				if c.leader(id+1) == "n2" {
					return fmt.Errorf("it leads shard %d", id+1)
				}
			}
			return nil
		})
		c.lead(2, "n3")
		each(clients, func(i int) { last[i].link.Close(session.CloseRequest{}) })
		w.expect(opened)
	})
}

// each calls f for all numbers below n, some at a time.
func each(n int, f func(i int)) {
	var tasks sync.WaitGroup
	next := make(chan int)
	for range min(n, 16) {
		tasks.Go(func() {
			for i := range next {
				f(i)
			}
		})
	}
	for i := range n {
		next <- i
	}
	close(next)
	tasks.Wait()
}

// statusWatch are subscribers of all statuses.
type statusWatch struct {
	c    *testCluster
	subs []*client
}

func (w *statusWatch) join(expiry uint32) {
	x := w.c.node("n3").open(w.c.t, fmt.Sprint("watch-", len(w.subs)), true, expiry)
	x.subscribe(statusOfAll, 2)
	w.subs = append(w.subs, x)
}

// changes are what a subscriber was told of a client, in order.
func (x *client) changes(id int) (list []string) {
	x.in.mu.Lock()
	defer x.in.mu.Unlock()
	topic := fmt.Sprintf("$SYS/clients/device%%2F%d/status", id)
	for _, m := range x.in.got {
		if m.Topic == topic {
			list = append(list, connectionIn(m)+" "+string(m.Payload))
		}
	}
	return list
}

// connectionIn is the User Property that names the connection.
func connectionIn(m *shoalpb.Message) string {
	_, value, _ := strings.Cut(string(m.Properties), "connection")
	return value[2 : 2+value[1]]
}

// expect waits until the subscribers know that all clients have gone, and compares what they were
// told. opened is how often each client has connected.
func (w *statusWatch) expect(opened []int) {
	t := w.c.t
	t.Helper()
	for id := range uint32(w.c.parts) {
		eventually(t, "everything is announced", func() error {
			if st := w.c.stats(id + 1); st.Statuses+st.OutboxEntries > 0 || st.Attached > len(w.subs) {
				return fmt.Errorf("%d statuses wait, %d are on their way, %d sessions are attached", st.Statuses, st.OutboxEntries, st.Attached)
			}
			return nil
		})
	}
	for id, times := range opened {
		var all []string
		eventually(t, fmt.Sprint("client ", id, " has gone"), func() error {
			all = w.subs[0].changes(id)
			return whole(all, times)
		})
		for i := 1; i < len(w.subs); i++ {
			eventually(t, fmt.Sprint("subscriber ", i, " knows the same of client ", id), func() error {
				got := w.subs[i].changes(id)
				from := max(len(all)-len(got), 0)
				if i == 1 && from > 0 || len(got) == 0 || !slices.Equal(got, all[from:]) {
					return fmt.Errorf("%q, not %q", got, all)
				}
				return nil
			})
		}
	}
}

// whole checks that each connection has begun and then ended, one after the other.
func whole(changes []string, times int) error {
	for i, change := range changes {
		conn, status, _ := strings.Cut(change, " ")
		if i%2 == 0 && status == "online" || i%2 == 1 && status == "offline" && strings.HasPrefix(changes[i-1], conn+" ") {
			continue
		}
		return fmt.Errorf("%q", changes)
	}
	if len(changes) != 2*times {
		return fmt.Errorf("%d connections, and %q", times, changes)
	}
	return nil
}
