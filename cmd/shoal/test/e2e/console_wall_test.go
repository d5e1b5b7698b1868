package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/shoalmq/shoal/broker/auth"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

// awaitWholeNumbers waits until no number in view is cut or covered, and on a wall no row either.
func (p *consolePage) awaitWholeNumbers() {
	p.t.Helper()
	p.awaitResult("whole numbers", `(() => {
		const sheet = document.querySelector(".sheet").getBoundingClientRect();
		const bottom = document.querySelector(".wall") ? Math.min(sheet.bottom, innerHeight) : Infinity;
		const numbers = [...document.querySelectorAll(".value b")].filter((b) => b.checkVisibility({visibilityProperty: true}));
		return numbers.length === 0 ? "no numbers" : numbers.filter((b) => {
			const text = document.createRange();
			text.selectNodeContents(b);
			const [spark, cell, row] = [b.parentNode.querySelector(".spark"), b.closest("td"), b.closest("tr")].map((e) => e.getBoundingClientRect());
			return text.getBoundingClientRect().right > Math.min(spark.width ? spark.left : Infinity, cell.right, sheet.right, innerWidth) || row.bottom > bottom + 0.5;
		}).map((b) => b.innerText).join();
	})()`, "")
}

// TestConsoleWall: among 500 topics, a wall shows those outside their limits, or counts them. No screen cuts a number. During
// an outage, the warning stays in view and the rows age.
func TestConsoleWall(t *testing.T) {
	skipIfShort(t)
	c := newCluster(t, 1, 1)
	n := c.nodes[0]
	n.configure("authentication: [{cluster: {}}]\n")
	c.serve()
	n.shoal("history", "add", "plant", "--topic=plant/#")
	secret, hash := auth.NewSecret()
	n.changeUsers("users/import", types.Import{Users: []types.UserRecord{{Name: "gateway", Hashes: []string{hash}, Groups: []string{"devices"}, Description: "Hall 7, <b>north"}}})
	n.changeUsers("rules/add", types.NewRule{Group: "devices", Rule: types.Rule{Allow: []string{"publish"}, Topics: []string{"plant/#"}}})
	gateway := mqtttest.DialTest(t, n.mqtt, packet.V5)
	gateway.Connect(mqtttest.ID("gateway"), mqtttest.KeepAlive(0), func(c *packet.Connect) {
		c.HasUsername, c.Username, c.HasPassword, c.Password = true, "gateway", true, []byte(secret)
	})
	for i := 1; i <= 500; i++ {
		temp := fmt.Sprint(50.5 + float64(i%25))
		if i%40 == 0 {
			temp = fmt.Sprint(80.5 + float64(i/40))
		} else if i == 333 {
			temp = `"ERR"`
		}
		gateway.Write(&packet.Publish{Topic: fmt.Appendf(nil, "plant/line-%d/press-%d/data", i/50+1, i), Payload: fmt.Appendf(nil,
			`{"temp":%s,"pressure":%d.25,"rpm":%d,"flow":%d.125,"energy":%d,"strokes":6125,"state":"running"}`, temp, 100+i%90, 900+i, i%9, 1234567*i)})
	}

	p := openConsole(t, n.http)
	link := []string{"title", "Press shop", "limits", `{"temp":{"max":80}}`, "units", `{"temp":"°C","pressure":"bar"}`, "stale", "1h"}
	p.openReadings(append(link, "wall", "1")...)
	p.shows(".counts", "500 topics")
	p.shows(".counts", "12 outside limits")
	p.shows("tbody th", "Hall 7, <b>north")
	const inView = `[...document.querySelectorAll("tbody tr%s")].filter((r) => r.checkVisibility({visibilityProperty: true})).length`
	alarms, rows := fmt.Sprintf(inView, ".alarm"), fmt.Sprintf(inView, "")
	const beyond = `Number(document.querySelector(".beyond").innerText.match(/(\d+) %s/)?.[1] ?? 0)`
	for _, screen := range [][2]int{{390, 844}, {1280, 720}, {1920, 1080}, {3840, 2160}} {
		p.resize(screen[0], screen[1])
		p.awaitWholeNumbers()
		p.awaitResult("the topics in view and beyond", rows+"+"+fmt.Sprintf(beyond, "more topics"), "500")
		p.awaitResult("the alarms in view", alarms, "12")
		if dir := os.Getenv("SHOAL_SCREENSHOTS"); dir != "" {
			p.screenshot(filepath.Join(dir, fmt.Sprintf("full wall-%d.png", screen[0])))
		}
	}

	p.shows("tbody tr:nth-child(13) .unsure", "ERR")
	p.resize(1280, 400)
	p.shows(".beyond", "1 cannot be checked")
	p.awaitResult("the alarms in view and beyond", alarms+"+"+fmt.Sprintf(beyond, "outside"), "12")
	p.awaitWholeNumbers()

	p.resize(1280, 720)
	p.openReadings(link...)
	p.shows("main", "450 more.")
	p.awaitWholeNumbers()
	n.kill()
	p.shows(".status", "the node does not answer")
	p.run(`const now = Date.now; Date.now = () => now() + 2 * 3600_000; scrollTo(0, document.body.scrollHeight)`)
	p.shows("tbody tr.stale .age", "stale 2 h")
	p.shows(".counts", "500 stale")
	p.awaitResult("the warning and the heads, after scrolling", `scrollY > innerHeight && [".status .notice", "thead th"].every((selector) => {
		const it = document.querySelector(selector), box = it.getBoundingClientRect();
		return it.contains(document.elementFromPoint(box.x + box.width / 2, box.y + box.height / 2));
	})`, "true")
}

// TestConsoleWallBehindBalancer: a wall whose node is killed says so while the balancer has not noticed, and then goes on at
// another node without a new login. When the login expires, the form appears, and leads back to the wall.
//
//test:long
func TestConsoleWallBehindBalancer(t *testing.T) {
	skipIfShort(t)
	c := newCluster(t, 3, 1)
	tokens := "--http-token-file=" + scratchFile(t, "token", "the token of an admin")
	for _, n := range c.nodes {
		n.flags = append(n.flags, tokens)
	}
	c.serve().nodes[0].shoal("history", "add", "plant", "--topic=plant/#", tokens)
	const password = "the password of the wall"
	command(t, password, program, "user", "add", "wall", "--role=read", "--stdin", tokens, "--http-addr="+c.nodes[0].http)
	var history struct{ Node string }
	must(t, json.Unmarshal([]byte(c.nodes[0].shoal("history", "show", "plant", "--output=json", tokens)), &history))
	first := c.byName(history.Node)
	other := c.nodes[slices.IndexFunc(c.nodes, func(n *node) bool { return n != first })]

	var chosen atomic.Pointer[node]
	chosen.Store(first)
	balancer := httptest.NewServer(&httputil.ReverseProxy{ErrorLog: log.New(io.Discard, "", 0), Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(&url.URL{Scheme: "http", Host: chosen.Load().http})
		r.Out.Host = r.In.Host
	}})
	t.Cleanup(balancer.Close)
	publishAll(t, c, 1, `{"temp":61}`)
	p := openConsole(t, balancer.Listener.Addr().String())
	logIn := func() {
		t.Helper()
		p.fill("User", "wall")
		p.fill("Password", password)
		p.click("Log in")
	}
	p.openReadings("limits", `{"temp":{"max":80}}`, "wall", "1")
	logIn()
	p.shows(".wall .value", "61")

	c.kill(first)
	p.shows(".status .notice", "the proxy reaches no node")
	p.shows(".wall.old .value", "61")
	chosen.Store(other)
	publishAll(t, c, 1, `{"temp":95}`)
	p.shows(".wall:not(.old) .value.alarm", "95")
	p.find("no warning", `!document.querySelector(".status .notice")`, "")

	other.shoal("user", "set", "wall", "--expires=1s", tokens)
	p.shows("main", "Your login has ended")
	other.shoal("user", "set", "wall", "--expires=never", tokens)
	logIn()
	p.shows(".wall .value.alarm", "95")
}
