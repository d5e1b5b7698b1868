package e2e

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
)

const (
	// documentReaders puts at least two queues into one of three shards.
	documentReaders = 4
	waitingJobs     = 60
)

var storedDocument = bytes.Repeat([]byte("document"), 2500)

func bodyClients(t testing.TB, c *cluster) *storedState {
	return &storedState{t: t, c: c, name: "bodies"}
}

// storeBodies leaves a retained document that shards have cached and several queues share. It also leaves a member of a
// Shared Subscription connected, with most of its jobs behind its share window. It calls halfWay in the middle.
func storeBodies(c *cluster, halfWay func()) {
	t, clients := c.t, bodyClients(c.t, c)
	t.Helper()
	publisher := clients.person("publisher")
	defer publisher.leave()
	document := clients.message("document", string(storedDocument), 1)
	document.Retain = true
	clients.publish(publisher, document)
	worker := clients.subscriber("worker", "$share/workers/"+clients.topic("job"))
	t.Cleanup(worker.offline)
	for i := range documentReaders {
		if i == documentReaders/2 {
			halfWay()
		}
		p := clients.person(fmt.Sprint("reader-", i))
		must(t, p.online())
		p.conn.AutoAck = false
		must(t, p.conn.Send(&packet.Subscribe{PacketID: 1, Subscriptions: []packet.Subscription{{Filter: clients.topic("document"), QoS: 1}}}))
		_, err := p.nextPublish()
		must(t, err)
		p.leave()
		const count = waitingJobs / documentReaders
		must(t, publisher.publishMany(count, count, func(n int) packet.Publish { return clients.message("job", fmt.Sprint(i*count+n), 1) }))
	}
}

// checkBodies receives the document in each queue and in a new one, and the jobs in their order.
func checkBodies(c *cluster) {
	clients := bodyClients(c.t, c)
	c.t.Helper()
	for i := range documentReaders {
		p := clients.resume(fmt.Sprint("reader-", i))
		clients.expect(p, string(storedDocument))
		must(c.t, p.conn.Send(&packet.Subscribe{PacketID: 1, Subscriptions: []packet.Subscription{{Filter: clients.topic("document/#"), QoS: 1}}}))
		clients.expect(p, string(storedDocument)) // this page may refer to the cached body
		clients.finish(p)
	}
	var jobs []string
	for i := range waitingJobs {
		jobs = append(jobs, fmt.Sprint(i))
	}
	worker := clients.resume("worker")
	clients.expect(worker, jobs...)
	clients.finish(worker)
}
