package e2e

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories"
)

// storedSpools are a queue with a tail, and a history of the same messages whose reader is behind. Both
// have files and an open part. Fixtures have them as JSON.
type storedSpools struct {
	// Messages is how many there are. It depends on when the release began the tail.
	Messages int
}

const (
	// spoolsConfig makes heads short, because they are a fraction of this limit.
	spoolsConfig = "max-backlog-bytes: 64MiB\n"
	// spooledMessages of spooledBytes are more than the largest file of a tail takes.
	spooledMessages, spooledBytes = 160, 32 << 10
	// One of rareEvery messages has the topic of the history's reader, which has read the first rareRead.
	rareEvery, rareRead = 8, 2
)

func spoolClients(t testing.TB, c *cluster) *storedState {
	return &storedState{t: t, c: c, name: "spools"}
}

// spooled returns a message that is large, but small in an archive.
func spooled(i int) packet.Publish {
	m := packet.Publish{Topic: []byte("stored/spools/long/common"), QoS: 1, Payload: fmt.Appendf(bytes.Repeat([]byte{'x'}, spooledBytes), " %d", i)}
	if i%rareEvery == 0 {
		m.Topic = []byte("stored/spools/long/rare")
	}
	return m
}

// total returns the sum of a metric over all nodes.
func (c *cluster) total(metric string) (sum float64) {
	for _, n := range c.nodes {
		sum += n.metric(metric)
	}
	return sum
}

// store makes the state, and calls halfWay when the files are written.
func (s *storedSpools) store(c *cluster, halfWay func()) {
	t, n, clients := c.t, c.nodes[0], spoolClients(c.t, c)
	t.Helper()
	n.ownShoal("history", "add", "long", "--topic="+clients.topic("long/#"), "--max-bytes=32MiB")
	clients.subscriber("absent", clients.topic("long/#")).leave()
	reader, publisher := clients.subscriber("reader", "$history/long/earliest/"+clients.topic("long/rare")), clients.person("publisher")
	must(t, publisher.online())
	defer publisher.leave()
	publish := func(count int) {
		t.Helper()
		must(t, publisher.publishMany(count, count, func(i int) packet.Publish { return spooled(s.Messages + i) }))
		s.Messages += count
	}
	publish(rareRead * rareEvery)
	expectSpooled(t, reader, 0, s.Messages, rareEvery)
	clients.leaveAcknowledged(reader)

	eventually(t, "a budget for tails", func() error { return wantPositive(c.total("shoal_shard_backlog_limit_bytes")) })
	others := n.metric("shoal_shard_backlog_messages")
	eventually(t, "a long tail", func() error {
		publish(2 * rareEvery)
		return wantPositive(n.metric("shoal_shard_backlog_messages") - others - spooledMessages)
	})
	for _, metric := range []string{"shoal_shard_backlog_bytes", "shoal_history_disk_bytes"} {
		eventually(t, metric, func() error { return wantPositive(c.total(metric)) })
	}
	halfWay()
	publish(rareEvery)
}

func wantPositive(value float64) error {
	if value <= 0 {
		return fmt.Errorf("%v, want more than 0", value)
	}
	return nil
}

// expectSpooled receives every step-th message of a range.
func expectSpooled(t testing.TB, p *person, from, to, step int) {
	t.Helper()
	for i := from; i < to; i += step {
		got, err := p.nextPublish()
		must(t, err)
		if want := spooled(i); !bytes.Equal(got.Payload, want.Payload) || !bytes.HasSuffix(got.Topic, want.Topic) {
			t.Fatalf("%s gets %q on %s, want message %d", p.connect.ClientID, bytes.TrimLeft(got.Payload, "x"), got.Topic, i)
		}
	}
}

// checkWaiting queries the history at a node, and changes nothing.
func (s *storedSpools) checkWaiting(n *node) {
	t := n.t
	t.Helper()
	var status histories.Status
	eventually(t, "the history", func() error { return n.read("/api/v1/history?name=long", &status) })
	if int(status.Messages) != s.Messages || status.Missing != 0 || status.MaxBytes != 32<<20 {
		t.Errorf("node %s: %+v, want %d messages and a limit of 32 MiB", n.name, status, s.Messages)
	}
	var got, want []string
	for i := 0; i < s.Messages; i += rareEvery {
		want = append(want, string(spooled(i).Payload))
	}
	for cursor := ""; ; {
		var page struct {
			Items []histories.Message
			Next  string
		}
		eventually(t, "a page of the history", func() error {
			return n.read("/api/v1/history/messages?name=long&filter=stored/spools/long/rare&cursor="+cursor, &page)
		})
		for _, m := range page.Items {
			got = append(got, m.Payload)
		}
		if cursor = page.Next; cursor == "" {
			break
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("node %s finds %d messages of one topic in the history, which are not the %d stored ones", n.name, len(got), len(want))
	}
}

// check receives all of the queue and of the history, and new messages after them.
func (s *storedSpools) check(c *cluster) {
	t, clients := c.t, spoolClients(c.t, c)
	t.Helper()
	s.checkWaiting(c.nodes[0])
	publisher := clients.resume("publisher")
	clients.publish(publisher, spooled(s.Messages))
	publisher.leave()
	end := s.Messages + 1

	absent := clients.resume("absent")
	expectSpooled(t, absent, 0, end, 1)
	clients.finish(absent)
	reader := clients.resume("reader")
	expectSpooled(t, reader, rareRead*rareEvery, end, rareEvery)
	clients.finish(reader)
	newcomer := clients.subscriber("newcomer", "$history/long/earliest/#")
	expectSpooled(t, newcomer, 0, end, 1)
	clients.finish(newcomer)
}
