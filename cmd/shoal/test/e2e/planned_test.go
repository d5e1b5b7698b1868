package e2e

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// BenchmarkMeasurePlannedStops measures how long clients are without a node or a PUBACK when nodes stop in turn.
// Each node is told to stop, and stays away for a while.
func BenchmarkMeasurePlannedStops(b *testing.B) {
	c := newCluster(b, 3, 6).serve()
	ctx, stop := context.WithCancel(context.Background())
	var tasks sync.WaitGroup
	clients := make([]moving, 12)
	for i := range clients {
		clients[i].id, clients[i].nodes, clients[i].pause = fmt.Sprint("moving-", i), c.addrs(), 5*time.Millisecond
		if i%2 == 0 {
			clients[i].expiry = 3600
		}
		tasks.Go(func() { clients[i].run(ctx) })
	}
	for range 3 {
		for _, n := range c.nodes {
			c.awaitLeaders()
			time.Sleep(time.Second)
			n.stop()
			time.Sleep(5 * time.Second) // longer than any lease
			n.start()
			c.awaitReady()
		}
	}
	stop()
	tasks.Wait()
	var away, silent []time.Duration
	for i := range clients {
		away, silent = append(away, clients[i].away...), append(silent, clients[i].silent)
	}
	if len(away) < len(c.nodes) {
		b.Fatalf("clients have moved %d times", len(away))
	}
	b.Logf("planned stops: clients moved %d times, were away for %v at most, and waited for a PUBACK for %v at most",
		len(away), slices.Max(away).Round(time.Millisecond), slices.Max(silent).Round(time.Millisecond))
}

// moving is a client that publishes to itself, one message after the other, and goes to
// the next node when it loses its own.
type moving struct {
	id     string
	nodes  []string
	access *access
	// keepAlive is how long it waits for an answer; 0 is for patience.
	keepAlive  time.Duration
	pause      time.Duration // between two messages
	expiry     uint32
	away       []time.Duration // from each end of a connection to the next CONNACK
	longest    string          // what the longest of them was made of
	silent     time.Duration   // the longest time for which a message waited for its PUBACK
	silentFrom time.Time       // when that began
	acked      atomic.Int64    // counts the PUBACKs; only this field may be read during run
}

func (m *moving) run(ctx context.Context) {
	var lost, due time.Time
	tries := 0
	for next := 0; ctx.Err() == nil; next++ {
		begin := time.Now()
		tries++
		w, err := m.access.dial(m.nodes[next%len(m.nodes)], packet.V5)
		if err != nil {
			time.Sleep(10 * time.Millisecond)
			continue
		}
		dialed := time.Now()
		c := mqtttest.NewConn(w.Conn, packet.V5)
		ack, err := c.Connect(*m.access.sign(&packet.Connect{ClientID: m.id, HasSessionExpiry: true, SessionExpiry: m.expiry}), cmp.Or(m.keepAlive, patience))
		if err == nil && ack.Code == packet.CodeSuccess {
			if away := time.Since(lost); !lost.IsZero() {
				if away > slices.Max(append(m.away, 0)) {
					m.longest = fmt.Sprintf("try %d after %v: connected after %v, CONNACK after %v", tries, begin.Sub(lost), dialed.Sub(begin), time.Since(dialed))
				}
				m.away = append(m.away, away)
			}
			lost = m.publish(ctx, c, &due)
			tries = 0
		}
		c.Close()
	}
}

// publish goes on until the connection or ctx ends, or the node has been silent for too
// long, and returns when there was no node any more. due is since when a message waits for
// its PUBACK, zero if none does.
func (m *moving) publish(ctx context.Context, c *mqtttest.Conn, due *time.Time) (lost time.Time) {
	if c.Send(&packet.Subscribe{PacketID: 1, Subscriptions: []packet.Subscription{{Filter: "moving/client/" + m.id, QoS: packet.QoS1}}}) != nil {
		return time.Now()
	}
	heard := time.Now()
	for id := uint16(2); ctx.Err() == nil; id = max(id+1, 2) {
		if due.IsZero() {
			*due = time.Now()
		}
		if c.Send(&packet.Publish{Topic: []byte("moving/client/" + m.id), QoS: packet.QoS1, PacketID: id, Payload: []byte("x")}) != nil {
			return time.Now()
		}
		// One that rests between two messages listens, too.
		for end := time.Now().Add(cmp.Or(m.keepAlive, patience)); ; {
			p, err := c.Receive(time.Until(end))
			if errors.Is(err, mqtttest.ErrTimeout) {
				if due.IsZero() {
					break
				}
				return heard
			}
			if _, over := p.(*packet.Disconnect); over || err != nil {
				return time.Now()
			}
			heard = time.Now()
			if a, ok := p.(*packet.Ack); ok && a.Type == packet.TypePuback && a.PacketID == id {
				m.acked.Add(1)
				if waited := time.Since(*due); waited > m.silent {
					m.silent, m.silentFrom = waited, *due
				}
				*due, end = time.Time{}, time.Now().Add(m.pause)
			}
		}
	}
	return time.Now()
}
