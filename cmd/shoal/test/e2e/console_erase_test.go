package e2e

import (
	"strings"
	"testing"
)

// TestConsoleErases: it erases what its preview has counted, and not what came while that was open.
//
//test:long
func TestConsoleErases(t *testing.T) {
	skipIfShort(t)
	c := newCluster(t, 1, 2)
	n := c.nodes[0]
	c.serve()
	n.shoal("history", "add", "doors", "--topic=door/#")
	publish := func(topic, payload string) {
		command(t, "", program, "pub", "--url=mqtt://"+n.mqtt+"/"+topic, "-m", payload, "-q", "1")
	}
	publish("door/badge", "Ann")
	publish("door/badge", "Bob")
	publish("door/state", "open")

	p := openConsole(t, n.http)
	p.click("Histories")
	p.click("Erase messages…")
	p.fill("Topic Filter", "door/#/badge")
	p.click("Count")
	p.shows("dialog", `filter "door/#/badge"`)
	p.fill("Topic Filter", "door/badge")
	p.click("Count")
	p.shows("dialog dd:last-child", "2")
	p.look("erase")
	publish("door/badge", "number 7")
	p.click("Erase")
	p.shows("dialog", "These are erased")
	if out := n.shoal("history", "read", "doors"); strings.Contains(out, "Ann") || !strings.Contains(out, "number 7") || !strings.Contains(out, "open") {
		t.Errorf("the history has\n%s", out)
	}
}
