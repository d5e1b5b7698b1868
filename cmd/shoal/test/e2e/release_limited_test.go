package e2e

import "fmt"

// limitedQueues are offline sessions that keep three messages by an operator's command. Each has the messages that stay of five.
var limitedQueues = []struct {
	policy string
	kept   []string
}{
	{"drop-new", []string{"0", "1", "2"}},
	{"drop-oldest", []string{"2", "3", "4"}},
}

func limitedClients(c *cluster) *storedState { return &storedState{t: c.t, c: c, name: "limited"} }

// storeLimited leaves the limitedQueues empty, and calls halfWay between them.
func storeLimited(c *cluster, halfWay func()) {
	c.t.Helper()
	clients := limitedClients(c)
	for i, q := range limitedQueues {
		if i == 1 {
			halfWay()
		}
		p := clients.subscriber(q.policy, clients.topic(q.policy))
		p.leave()
		eventually(c.t, "the limit of an offline session", func() error {
			_, err := runLine(c.nodes[0].program, "", fmt.Sprintf("session limit %s --max-queued-messages=3 --queue-overflow=%s --http-addr=%s",
				p.connect.ClientID, q.policy, c.nodes[0].http))
			return err
		})
	}
}

// checkLimited overfills the limitedQueues, and expects that the operator's limit and policy still hold.
func checkLimited(c *cluster) {
	c.t.Helper()
	clients := limitedClients(c)
	publisher := clients.person("publisher")
	defer publisher.leave()
	for _, q := range limitedQueues {
		for n := range 5 {
			clients.publish(publisher, clients.message(q.policy, fmt.Sprint(n), 1))
		}
		p := clients.resume(q.policy)
		clients.expect(p, q.kept...)
		clients.publish(publisher, clients.message(q.policy, "next", 1))
		clients.expect(p, "next")
		clients.finish(p)
	}
}
