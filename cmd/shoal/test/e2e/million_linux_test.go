package e2e

import (
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
)

// BenchmarkMeasureReplacedDisk measures how long a node takes to copy a million queued messages to an empty disk.
// The node is killed, its data directory deleted, and it starts again. It also measures their memory, by the budget.
func BenchmarkMeasureReplacedDisk(b *testing.B) {
	for _, budget := range []string{"512MiB", "64MiB"} {
		b.Run(budget, func(b *testing.B) { measureMove(b, budget) })
	}
}

func measureMove(t testing.TB, budget string) {
	const sessions, each, size = 10, 100_000, 256
	c := newCluster(t, 3, 6)
	for _, n := range c.nodes {
		n.flags = append(n.flags, "--queue-memory="+budget)
	}
	c.serve()
	for i := range sessions {
		p := newPerson(c.addrs(), i, packet.Connect{ClientID: fmt.Sprint("million-", i), HasSessionExpiry: true, SessionExpiry: 86400})
		must(t, p.online())
		must(t, p.subscribe(nil, packet.Subscription{Filter: fmt.Sprint("million/", i), QoS: 1}))
		p.leave()
	}
	begin := time.Now()
	var tasks sync.WaitGroup
	for i := range sessions {
		tasks.Go(func() { fillQueue(t, c, i, each, size) })
	}
	tasks.Wait()
	if t.Failed() {
		return
	}
	stored := time.Since(begin)
	n := c.nodes[2]
	rss := rssBytes(t, c.nodes[0].pid())
	n.kill()
	must(t, os.RemoveAll(n.dir))
	begin = time.Now()
	n.start()
	c.awaitReady()
	ready := time.Since(begin)
	c.awaitPlaces(3, []string{"a", "b", "c"}, nil)
	t.Logf("queue-memory "+budget+", 1,000,000 queued messages of %d B: stored in %v (3 processes, RSS of one %d MB); a wiped node serves after %v and has all replicas after %v",
		size, stored.Round(time.Millisecond), rss>>20, ready.Round(time.Millisecond), time.Since(begin).Round(time.Millisecond))
}

// fillQueue publishes at QoS 1 to a session that is away.
func fillQueue(t testing.TB, c *cluster, i, count, size int) {
	p := newPerson(c.addrs(), i, packet.Connect{ClientID: fmt.Sprint("filler-", i), CleanStart: true})
	if err := p.online(); err != nil {
		t.Error(err)
		return
	}
	defer p.offline()
	payload := make([]byte, size)
	if err := p.publishMany(count, 1000, func(int) packet.Publish {
		return packet.Publish{Topic: fmt.Append(nil, "million/", i), Payload: payload}
	}); err != nil {
		t.Error(err)
	}
}
