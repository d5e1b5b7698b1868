package e2e

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// TestConsoleOfATenant: the user of a tenant gets the pages that work for it, with its own names, and no request is refused.
func TestConsoleOfATenant(t *testing.T) {
	skipIfShort(t)
	c := newCluster(t, 1, 1)
	n := c.nodes[0]
	tokens := "--http-token-file=" + scratchFile(t, "token", "the token of an admin")
	n.flags = append(n.flags, tokens, "--password-file="+scratchFile(t, "users", servertest.UsersFile("press", "service")))
	n.configure(`{histories: [{name: kept, topics: ["#"]}]}`)
	c.serve()
	n.shoal("tenant", "add", "acme", tokens)
	n.shoal("user", "add", "press", "--tenant=acme", tokens)
	var wall struct{ Secret string }
	added := n.shoal("user", "add", "wall", "--tenant=acme", "--role=read", "--output=json", tokens)
	if err := json.NewDecoder(strings.NewReader(added[strings.Index(added, "{\n"):])).Decode(&wall); err != nil || wall.Secret == "" { // notes surround it
		t.Fatal(added, err)
	}
	for user, topic := range map[string]string{"press": "hall/oven", "service": "office/printer"} {
		client := mqtttest.DialTest(t, n.mqtt, packet.V5)
		client.Connect(servertest.LoginAs(user), mqtttest.ID(user+"-1"), mqtttest.Expiry(3600))
		client.Subscribe("orders/"+user, 1)
		client.Write(&packet.Publish{Topic: []byte(topic), Payload: []byte(`{"temp": 21.5}`), QoS: 1, PacketID: client.NextID(), Retain: true})
		mqtttest.Expect[*packet.Ack](client)
	}

	p := openConsole(t, n.http)
	p.fill("User", "wall")
	p.fill("Password", wall.Secret)
	p.run(`{ const send = fetch; window.fetch = async (...args) => {
		const answer = await send(...args);
		if (!answer.ok) faults.push(answer.status + " for " + answer.url);
		return answer;
	} } ""`)
	p.click("Log in")
	p.shows("header", "acme")
	p.shows("main", "of 1 online")
	p.shows("main", "21.5")
	p.look("overview of a tenant")
	if got, want := p.run(`[...document.querySelectorAll("nav a")].map((a) => a.textContent).join()`), "Overview,Readings,Devices,Sessions,Subscriptions,Topics,Retained,Histories,Explain"; got != want {
		t.Errorf("the menu has %s, want %s", got, want)
	}
	for _, page := range [][2]string{
		{"readings", "21.5"}, {"devices", "press-1"}, {"subscriptions", "orders/press"}, {"clients", "press-1"}, {"retained", "hall/oven"}, {"devices/press-1", "orders/press"},
		{"topics", "What is published to your topics"}, {"topics?topic=hall%2Foven", "from history"}, {"histories", "no limit"}, {"retained/hall%2Foven", "press-1"},
		{"explain?client=press-1&topic=hall%2Foven", `"press-1" has no subscription that matches "hall/oven"`}, {"cluster", "No such page"},
	} {
		p.visit("#/" + page[0])
		p.shows("main", page[1])
		if text := p.text("main"); strings.Contains(text, "acme/") || strings.Contains(text, "office") || strings.Contains(text, "service") {
			t.Errorf("the page %s shows\n%s", page[0], text)
		}
	}

	// A tenant's gap ends at the next full minute, which the chart must not give as a time that has passed.
	n.shoal("history", "add", "late", "--topic=#", tokens)
	p.visit("#/topics?topic=hall%2Foven&range=1h&history=late&charts=%5B%22temp%22%5D")
	p.shows(".chart", "Before a time in the minute from")
}
