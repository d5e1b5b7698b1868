package e2e

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

// TestConsoleFindsBrokenDevices: one command, and one filter of the console, find the five broken ones among
// 20,000 devices on three nodes.
//
//test:long
func TestConsoleFindsBrokenDevices(t *testing.T) {
	skipIfShort(t)
	const deadPersistent, deadClean, silent, neverConnected, denied = 1207, 5840, 9313, 14466, 19998
	broken := []int{deadPersistent, deadClean, silent, neverConnected, denied}
	c := newCluster(t, 3, 3)
	for _, n := range c.nodes {
		n.flags = append(n.flags, "--failure-detection=slow")
		n.configure("authentication: [{cluster: {}}]\n")
	}
	n := c.serve().nodes[0]
	secrets := n.importDevices(20_000)
	n.changeUsers("rules/add", types.NewRule{Group: "devices", Rule: types.Rule{Allow: []string{"publish"}, Topics: []string{"devices/%u/#"}}})

	device := func(i int) *person {
		d := personAs(c.nodes[i%3].mqtt, deviceName(i), secrets[i], deviceName(i))
		d.version, d.connect.CleanStart, d.connect.KeepAlive = packet.V311, i != deadPersistent, 3600
		d.connect.Will = &packet.Will{Topic: "devices/" + deviceName(i) + "/<b>gone"}
		t.Cleanup(d.offline)
		return d
	}
	for _, i := range []int{deadPersistent, deadClean, silent} {
		d := device(i)
		must(t, d.publish(packet.Publish{Topic: deviceTopic(i), QoS: 1}, nil))
		if i != silent {
			d.offline()
		}
	}
	misconfigured, denials := device(denied), 0
	deny := func() {
		must(t, misconfigured.publish(packet.Publish{Topic: []byte("device/<i>typo\u202e"), QoS: 1}, nil))
		denials++
	}
	deny()
	brokenSince := time.Now()

	publishers := []func(){deny}
	for first, node := range c.nodes {
		sound := map[int]string{}
		for i := first; i < len(secrets); i += len(c.nodes) {
			if !slices.Contains(broken, i) {
				sound[i] = secrets[i]
			}
		}
		publishers = append(publishers, startFleet(t, node.mqtt, sound))
	}
	publish := func() {
		for _, p := range publishers {
			p()
		}
	}
	publish()
	// The silence of the five grows until it is longer than a round of the others and a search, however slow these are.
	findsFive := func(what string, search func(silence string) string) {
		t.Helper()
		within(t, 5*patience, what, func() error {
			publish()
			return wantDevices(search(fmt.Sprintf("%ds", max(1, int(time.Since(brokenSince).Seconds()*3/4)))), broken...)
		})
	}
	findsFive("the command", func(silence string) string {
		began := time.Now()
		out := n.shoal("client", "list", "--silent-for", silence)
		t.Logf("shoal client list --silent-for %s took %v:\n%.2000s", silence, time.Since(began), out)
		return out
	})

	p := openConsole(t, n.http)
	p.shows(".tiles", "19\u202f997")
	deny()
	p.shows(".problems", deviceName(denied))
	p.look("overview of a fleet")
	findsFive("the console", func(silence string) string {
		p.click("Devices")
		p.fill("Silent for", "soon")
		p.shows("main", "Check the filters") // and has no rows of an earlier search
		p.fill("Silent for", silence)
		p.find("the filter in the link", fmt.Sprintf("location.hash === %q", "#/devices?silent_for="+silence), "")
		p.find("the end of the search", `/^(At least )?[\d,]+ device|^No device matches/m.test(document.querySelector("main").innerText)`, "")
		return p.text("tbody")
	})
	for row, state := range []string{"offline", "offline", "silent", "never connected", "denied"} {
		p.shows(fmt.Sprintf("tbody tr:nth-child(%d)", row+1), state)
	}
	p.look("five broken devices")

	lists := func(want ...int) {
		t.Helper()
		eventually(t, "the list", func() error { return wantDevices(p.text("tbody"), want...) })
	}
	deny()
	p.visit("#/devices?denied=true")
	lists(denied)
	p.click(deviceName(denied))
	p.shows(".activity", fmt.Sprintf("Denied publishes\n%d, last", denials))
	p.shows(".activity", `device/<i>typo\u202e`)
	p.shows(".activity", "Last publish\nnever")
	p.look("denied device")

	p.click("Devices")
	p.choose("Connection", "Offline")
	lists(deadPersistent, deadClean, neverConnected)
	p.click(deviceName(deadClean))
	p.shows("main", "This client has no session")
	p.shows(".activity", "Published\n1\n")
	p.shows(".connection", "Keep-alive\n1 h")
	p.shows(".connection", "/<b>gone")
	p.look("dead device")
	p.click("Forget…")
	p.click("Forget")
	p.lacks("main", "Last connection")
	p.run("history.back()")
	p.click(deviceName(neverConnected))
	p.shows(".connections", "None has been seen")
}

// wantDevices returns an error unless a text names exactly these devices, whose numbers ascend.
func wantDevices(text string, numbers ...int) error {
	var want []string
	for _, i := range numbers {
		want = append(want, deviceName(i))
	}
	got := slices.Compact(slices.Sorted(slices.Values(regexp.MustCompile(`device-\d+`).FindAllString(text, -1))))
	if !slices.Equal(got, want) {
		return fmt.Errorf("it has %d devices: %.200s; want %s", len(got), strings.Join(got, " "), want)
	}
	return nil
}
