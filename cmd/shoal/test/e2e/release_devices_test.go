package e2e

import (
	"fmt"
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
)

// storedDevices are rows of the table of devices, as the release has listed them. Fixtures have them as JSON.
type storedDevices []storedDevice

// storedDevice has the fields of a device that do not change with time.
type storedDevice struct {
	Client, State, Node, Address string
	Protocol                     int
	Connects, Published          int
	KeepAlive                    int                      `json:"keep_alive_seconds"`
	WillTopic                    string                   `json:"will_topic"`
	EndReason                    string                   `json:"end_reason"`
	FirstSeen                    struct{ Time time.Time } `json:"first_seen"`
	LastPublish                  struct{ Time time.Time } `json:"last_publish"`
}

func listDevices(n *node) (storedDevices, error) {
	var page struct{ Items storedDevices }
	err := n.read("/api/v1/devices?prefix=device-", &page)
	return page.Items, err
}

// store lets devices with clean sessions visit a node, so that only the table knows them. It calls save after
// each of two steps.
func (d *storedDevices) store(c *cluster, n *node, save func()) {
	t := n.t
	t.Helper()
	visit := func(name string) {
		t.Helper()
		p := newPerson([]string{c.addrs()[slices.Index(c.nodes, n)]}, 0, packet.Connect{ClientID: "device-" + name, CleanStart: true, KeepAlive: 600})
		p.access, p.connect.Will = c.access, &packet.Will{Topic: "stored/devices/will"}
		must(t, p.publish(packet.Publish{Topic: []byte("stored/devices/data"), QoS: 1}, nil))
		p.leave()
	}
	awaitOffline := func(count int) {
		t.Helper()
		eventually(t, "devices that have published and left", func() (err error) {
			*d, err = listDevices(n)
			if err == nil && (len(*d) != count || slices.ContainsFunc(*d, func(x storedDevice) bool { return x.State != "offline" || x.Published != 1 })) {
				err = fmt.Errorf("%+v", *d)
			}
			return err
		})
	}
	visit("first")
	visit("forgotten")
	awaitOffline(2)
	save()
	visit("second")
	n.ownShoal("client", "forget", "device-forgotten")
	awaitOffline(2)
	save()
}

// check finds the same rows at a node.
func (d storedDevices) check(n *node) {
	n.t.Helper()
	eventually(n.t, "the devices at node "+n.name, func() error {
		got, err := listDevices(n)
		if err == nil && (len(d) == 0 || !slices.Equal(got, d)) {
			err = fmt.Errorf("%+v, want %+v", got, d)
		}
		return err
	})
}
