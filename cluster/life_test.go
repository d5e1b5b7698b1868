package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestAllNodesRestart stops all nodes and starts them again: with the log alone, and after checkpoints. A
// restarted server still knows its peers.
func TestAllNodesRestart(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 2)
		sub := c.nodes["n1"].open(t, "sub", true, 3600)
		sub.subscribe("a/+", 1)
		want := []string{}
		subs := []*client{sub}
		for round := range 3 {
			pub := c.nodes["n2"].open(t, "pub", true, 0)
			for i := range 20 {
				want = append(want, fmt.Sprint(round, "-", i))
				pub.publish("a/b", 1, want[len(want)-1])
			}
			if round == 1 {
				for _, n := range c.nodes {
					for _, g := range n.replicas.All() {
						if err := g.Checkpoints.Write(); err != nil {
							t.Fatalf("checkpoint %s: %v", g.Name(), err)
						}
					}
				}
			}
			c.stopAll()
			c.startAll()
			sub = c.nodes["n3"].open(t, "sub", false, 3600)
			if !sub.opened.Present {
				t.Fatalf("round %d: the session is gone", round)
			}
			subs = append(subs, sub)
		}
		eventually(t, "what was acknowledged is delivered", func() error {
			seen := map[string]bool{}
			for _, s := range subs {
				for _, p := range s.in.payloads() {
					seen[p] = true
				}
			}
			for _, p := range want {
				if !seen[p] {
					return fmt.Errorf("%s has not come", p)
				}
			}
			return nil
		})
	})
}

// TestNothingStaysOfTransientSessions closes connections that have publishes
// queued and under way, and takes others over: no row may be left behind.
func TestNothingStaysOfTransientSessions(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 2)
		sub := c.nodes["n1"].open(t, "sub", true, 3600)
		sub.subscribe("t/#", 1)
		for i := range 60 {
			id := fmt.Sprint("c", i%20)
			x := c.nodes[c.names[i%3]].open(t, id, true, 0)
			for range 10 {
				x.link.Publish(&shoalpb.Message{Topic: "t/1", Qos: 1, Payload: []byte("x")}, func(error) {})
			}
			if i%2 == 0 {
				x.link.Close(session.CloseRequest{})
			}
		}
		for i := range 20 {
			x := c.nodes["n2"].open(t, fmt.Sprint("c", i), true, 0)
			x.publish("t/2", 1, "y") // waits until former owners have drained
			x.link.Close(session.CloseRequest{})
		}
		eventually(t, "only the durable session has a row", func() error {
			for name, n := range c.nodes {
				rows := 0
				for _, g := range leader.Replicas(&n.replicas) {
					g.Read(func(m *leader.Machine) { rows += m.Stats().Sessions })
				}
				if rows != 1 {
					return fmt.Errorf("%s has %d rows", name, rows)
				}
				if p := n.Process(); p != nil {
					links, openings := p.Clients()
					if links != map[bool]int{true: 1}[name == "n1"] || openings != 0 {
						return fmt.Errorf("%s knows %d clients' links and %d openings", name, links, openings)
					}
				}
			}
			return nil
		})
	})
}

// lineCount counts the lines of a log that contain a text.
type lineCount struct {
	text string
	n    atomic.Int32
}

func (l *lineCount) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte(l.text)) {
		l.n.Add(1)
	}
	return len(line), nil
}

func (l *lineCount) log() *slog.Logger { return slog.New(slog.NewTextHandler(l, nil)) }

// TestStopIsTold: a node that stops has itself fenced. Nobody waits for its lease to
// lapse.
func TestStopIsTold(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		stopped := lineCount{text: "a node has stopped"}
		c := newCluster(t, 3, 2, func(c *Config) { c.Log = stopped.log() })
		for i, name := range c.names[:2] { // the second time two are left, both needed
			n := c.nodes[name]
			n.open(t, "transient", true, 0).subscribe("a", 1)
			n.open(t, "durable", true, 3600).subscribe("a", 1)
			p := n.Process()
			if err := n.Close(context.Background()); err != nil {
				t.Fatal(err)
			}
			c.forget(name)
			if !p.IsRetired() {
				t.Fatalf("%s has not settled within %v", name, retireTimeout)
			}
			if i == 0 {
				eventually(t, name+" is fenced", func() error {
					if !c.nodes["n3"].view.IsFenced(routing.Process{Node: name, Boot: p.Boot()}) {
						return errors.New("it is not")
					}
					return nil
				})
				c.nodes["n3"].open(t, "pub", true, 0).publish("a", 1, "x")
			}
			if stopped.n.Load() <= int32(i) {
				t.Errorf("%s has stopped, and the others waited for its lease to lapse", name)
			}
		}
	})
}

// TestClosedLeaderIsReplacedAtOnce: a node may still lead when it closes. Nobody waits for an election timeout then.
func TestClosedLeaderIsReplacedAtOnce(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		silent := lineCount{text: "the leader does not answer"}
		ended := lineCount{text: "the leader's process has ended"}
		c := newCluster(t, 3, 1, func(c *Config) { c.Log = slog.New(slog.NewMultiHandler(silent.log().Handler(), ended.log().Handler())) })
		c.settled()
		c.must(c.forget(c.leader(0)).Close(context.Background()))
		c.leader(0)
		if ended.n.Load() == 0 || silent.n.Load() > 0 {
			t.Errorf("%d elections began at once, and %d after a timeout", ended.n.Load(), silent.n.Load())
		}
	})
}

// TestCloseTwice closes a node that is busy, and again.
func TestCloseTwice(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 2)
		n := c.nodes["n1"]
		pub := n.open(t, "pub", true, 0)
		sub := n.open(t, "sub", true, 3600)
		sub.subscribe("a", 1)
		for range 500 {
			pub.link.Publish(&shoalpb.Message{Topic: "a", Qos: 1, Payload: []byte("x")}, func(error) {})
		}
		for range 2 {
			if err := n.Close(context.Background()); err != nil {
				t.Error(err)
			}
		}
		c.forget("n1")
	})
}
