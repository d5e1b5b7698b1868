package e2e

import (
	"fmt"
	"testing"

	"github.com/shoalmq/shoal/broker/auth"
	"github.com/shoalmq/shoal/broker/packet"
)

// TestConsoleWarnsOfAccess: the pages of users and rules name the sessions that a change hits, a file that still
// admits a name, and a listener that answers differently.
//
//test:long
func TestConsoleWarnsOfAccess(t *testing.T) {
	skipIfShort(t)
	c := newCluster(t, 1, 2)
	n := c.nodes[0]
	hash, err := auth.HashPassword([]byte("another password"))
	must(t, err)
	file := scratchFile(t, "passwords", "app:"+hash+"\n")
	n.configure(fmt.Sprintf("authentication: [{cluster: {}}]\nlisteners:\n- {name: legacy, addr: %q, password-file: %q}\n", unusedAddr(t), file))
	c.serve()
	for _, user := range []string{"app", "report"} {
		const password = "a long password"
		n.changeUsers("users", map[string]string{"name": user, "password": password})
		client := personAs(n.mqtt, user, password, "<b>"+user+"-1")
		client.connect.HasSessionExpiry, client.connect.SessionExpiry = true, 3600
		must(t, client.online())
		must(t, client.subscribe(nil, packet.Subscription{Filter: "line/#", QoS: 1}))
		client.leave()
	}

	p := openConsole(t, n.http)
	p.visit("#/rules/line")
	p.click("Add rule…")
	p.fill("Topic Filters, one on each line", "line/%u/#")
	p.click("Add")
	p.shows("dialog", "The change is saved")
	p.shows("dialog", "<b>report-1")
	p.look("sessions cut off")
	p.click("Close")
	p.click("Overview")
	p.shows(".problems", "listener legacy")

	p.visit("#/users/app")
	p.shows("main", file)
	p.fill("Topic", "line/1/speed")
	p.click("Check")
	p.shows(".check-access", "That depends on the listener")
	p.shows(".check-access tr:has(.good)", "legacy")
	p.shows(".check-access tr:has(.bad)", "cluster")
	p.look("user in a file too")
	p.click("Remove…")
	p.look("remove user")
	p.click("Remove")
	p.shows("dialog", file+" still admits")
	p.shows("dialog", "<b>app-1")
	p.look("removed user")
	p.click("Close")

	p.visit("#/users/report")
	p.shows("h1", "report")
	p.click("Remove…")
	p.tick("Delete its sessions and their queued messages")
	p.click("Remove")
	p.shows("dialog", "<b>report-1")
	p.click("Close")
	p.click("Sessions")
	p.shows(".count", "1 session")
	p.shows("tbody", "<b>app-1")
}

// TestConsoleShowsRuleFiles: the page of rules has all of a file, and that of a group its part.
//
//test:long
func TestConsoleShowsRuleFiles(t *testing.T) {
	skipIfShort(t)
	c := newCluster(t, 1, 2)
	n := c.nodes[0]
	n.configure(fmt.Sprintf("authentication: [{cluster: {}}]\nacl-rules: %q\n", scratchFile(t, "rules.yaml",
		"rules:\n- {groups: [devices], allow: [publish], topics: [devices/%u/#]}\n- {allow: [subscribe], topics: [<b>open]}\n")))
	c.serve()
	p := openConsole(t, n.http)
	p.visit("#/rules")
	p.shows(".rules .file", "<b>open")
	p.look("rule file")
	p.visit("#/rules/devices")
	p.shows("h1", "devices")
	p.shows(".rules .file", "devices/%u/#")
}
