package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
)

// TestConsoleShowsProblems: while PostgreSQL is down and its connector drops messages, no page is green, and the
// first page says whom it hits. The badge is green again when the problem is over.
//
//test:long
func TestConsoleShowsProblems(t *testing.T) {
	skipIfShort(t)
	db := startDatabase(t)
	c := newCluster(t, 1, 2)
	n := c.nodes[0]
	n.configure(db.config("plant/#", "history") + "  max-queued-messages: 10\n")
	c.serve()
	n.awaitConnector("history", "it runs", isRunning)
	p := openConsole(t, n.http)
	p.shows(".health.good", "Healthy")
	p.shows(".problems", "No problem of the cluster needs action")
	p.shows(".disks", "free of")

	db.Crash()
	sensor := newPerson(c.addrs(), 0, packet.Connect{ClientID: "sensor", CleanStart: true})
	whileDropping := func(selector, want string) {
		t.Helper()
		eventually(t, fmt.Sprintf("%q in %s", want, selector), func() error {
			must(t, sensor.publish(packet.Publish{Topic: []byte("plant/oven"), Payload: []byte("180"), QoS: 1}, nil))
			if got := p.text(selector); !strings.Contains(got, want) {
				return fmt.Errorf("it shows %q", got)
			}
			return nil
		})
	}
	whileDropping(`.problem[data-severity="critical"]`, "Connector history has lost")
	whileDropping(".tiles", "of 10, for connector history")
	whileDropping(".tiles", "/s lost")
	whileDropping(".problems", "It does not move")
	p.lacks(".problems", "No problem")
	p.look("overview with problems")
	for view := range strings.SplitSeq(p.run(`[...document.querySelectorAll("nav a")].map((a) => a.innerText).join()`), ",") {
		p.click(view)
		p.shows("h1", view)
		whileDropping(".health.bad", "problem")
	}
	p.click("Traffic")
	p.shows("tbody", "The queue was full")
	n.awaitConnector("history", "the chart has all its losses", func(s connector.Status) bool {
		return strings.HasPrefix(strings.ReplaceAll(p.text(".chart .bad"), "\u202f", ""), fmt.Sprint(s.Dropped, " lost"))
	})
	p.look("traffic with losses")
	p.run(`document.querySelector(".health").click()`)
	p.click("history")
	p.shows("main", "history has lost")

	db.Resume(t)
	n.awaitConnector("history", "it runs again", isRunning)
	p.shows(".health.good", "Healthy")
}

// checkBadgeNeedsAnswer checks that a healthy cluster is not green while its answers hang, or fail.
func (p *consolePage) checkBadgeNeedsAnswer() {
	p.t.Helper()
	p.click("Overview")
	p.shows(".health.good", "Healthy")
	p.run(`window.real = {fetch, now: Date.now};
		fetch = (url, options) => url.endsWith("/health") ? new Promise((_, reject) => window.fail = reject) : real.fetch.call(window, url, options)`)
	p.find("a request that hangs", "window.fail", "Date.now = () => real.now() + 60_000")
	p.shows(".health.bad", "Health unknown")
	p.shows("main", "answer is overdue")
	p.lacks(".problems", "No problem")
	p.look("overview without answer")

	p.run(`Date.now = real.now; fail(new TypeError())`)
	p.shows("main", "the node does not answer")
	if badge := p.text(".health.bad"); badge != "Health unknown" {
		p.t.Errorf("after a failed request, the badge says %q", p.text(".health"))
	}
	p.run(`fetch = real.fetch; fail(new TypeError())`)
	p.shows(".health.good", "Healthy")
}
