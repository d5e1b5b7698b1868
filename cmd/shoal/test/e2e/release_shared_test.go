package e2e

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/report"
)

// storedShares are messages that no single session owns: a large one that many queues share, and the backlog that a
// member of a Shared Subscription has left. Fixtures have them as JSON. They need spoolsConfig.
type storedShares struct {
	// Messages is the length of that backlog. It depends on when the release began the tail.
	Messages int
}

const (
	// sharingQueues puts enough queues into one of three shards that their message starts no tails.
	sharingQueues = 24
	leftGroup     = "$share/left/stored/shares/work"
)

var sharedPayload = bytes.Repeat([]byte("firmware"), 32<<10)

func shareClients(t testing.TB, c *cluster) *storedState {
	return &storedState{t: t, c: c, name: "shares"}
}

// leftMessage returns a message of the backlog.
func leftMessage(i int) packet.Publish {
	m := spooled(i)
	m.Topic = []byte("stored/shares/work")
	return m
}

// store makes the state, and calls halfWay in the middle.
func (s *storedShares) store(c *cluster, halfWay func()) {
	t, n, clients := c.t, c.nodes[0], shareClients(c.t, c)
	t.Helper()
	for i := range sharingQueues {
		clients.subscriber(fmt.Sprint("device-", i), clients.topic("firmware")).leave()
	}
	clients.subscriber("first", leftGroup).leave()
	publisher := clients.person("publisher")
	defer publisher.leave()
	clients.publish(publisher, clients.message("firmware", string(sharedPayload), 1))
	eventually(t, "a budget for tails", func() error { return wantPositive(c.total("shoal_shard_backlog_limit_bytes")) })
	others := n.metric("shoal_shard_backlog_messages")
	eventually(t, "a tail of the member", func() error {
		const count = 16
		must(t, publisher.publishMany(count, count, func(i int) packet.Publish { return leftMessage(s.Messages + i) }))
		s.Messages += count
		return wantPositive(n.metric("shoal_shard_backlog_messages") - others - count)
	})
	// The second member has room for a head. If that could take the whole tail, timing would decide whether anything is left over.
	first := s.Messages
	must(t, publisher.publishMany(first, 16, func(i int) packet.Publish { return leftMessage(first + i) }))
	s.Messages += first
	halfWay()

	// One queue lets go of the payload, which the others still need.
	s.receivePayload(clients, 0)
	clients.subscriber("second", leftGroup).leave()
	n.ownShoal("session", "delete", "shares-first")
	s.checkWaiting(n)
}

func (s *storedShares) receivePayload(clients *storedState, device int) {
	clients.t.Helper()
	p := clients.resume(fmt.Sprint("device-", device))
	clients.expect(p, string(sharedPayload))
	clients.finish(p)
}

// checkWaiting asks a node for the leftover session, and changes nothing.
func (s *storedShares) checkWaiting(n *node) {
	n.t.Helper()
	eventually(n.t, "the leftover session at node "+n.name, func() error {
		var page struct{ Items []report.Session }
		err := n.read("/api/v1/sessions?prefix=$leftover/shares-first/", &page)
		if err == nil && (len(page.Items) != 1 || page.Items[0].Queued == 0) {
			err = fmt.Errorf("%+v", page.Items)
		}
		return err
	})
}

// check receives the payload in each queue, and each message of the backlog once.
func (s *storedShares) check(c *cluster) {
	t, clients := c.t, shareClients(c.t, c)
	t.Helper()
	s.checkWaiting(c.nodes[0])
	for i := 1; i < sharingQueues; i++ {
		s.receivePayload(clients, i)
	}
	var missing []string
	for i := range s.Messages {
		missing = append(missing, string(leftMessage(i).Payload))
	}
	member := clients.resume("second")
	for len(missing) > 0 {
		m, err := member.nextPublish()
		if err != nil {
			t.Fatalf("%d of the %d messages that a member has left are missing: %v", len(missing), s.Messages, err)
		}
		i := slices.Index(missing, string(m.Payload))
		if i < 0 {
			t.Fatalf("the member gets %q twice, or it was never sent", bytes.TrimLeft(m.Payload, "x"))
		}
		missing = slices.Delete(missing, i, i+1)
	}
	clients.finish(member)
}
