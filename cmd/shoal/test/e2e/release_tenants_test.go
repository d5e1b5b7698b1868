package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// storeTenants adds a tenant with a user, calls halfWay, and lets an apply add another tenant.
func storeTenants(c *cluster, halfWay func()) {
	c.t.Helper()
	n := c.nodes[0]
	n.ownShoal("tenant", "add", "acme", "--mountpoint=stored/tenants/acme/", "--max-sessions=77")
	_, err := runLine(n.program, chosenPassword, "user add acme-plc --tenant=acme --stdin --http-addr="+n.http)
	must(c.t, err)
	n.ownShoal("rule", "add", "--user=acme-plc", "allow", "publish", "temp")
	halfWay()
	file := filepath.Join(c.t.TempDir(), "definitions.yaml")
	must(c.t, os.WriteFile(file, []byte("name: git\ntenants: [{name: applied}]\n"), 0o600))
	n.ownShoal("apply", file)
}

// checkTenants finds both tenants, and expects the user's message below its mountpoint. addr is the node's usersListener.
func checkTenants(n *node, addr string) {
	n.t.Helper()
	expectPrinted(n, "77", "tenant", "show", "acme")
	expectPrinted(n, "applied", "export", "--name=git")
	value := "at-" + n.name
	eventually(n.t, "the login of a tenant's user", func() error {
		conn, err := mqtttest.Dial(addr, packet.V5, mqtttest.Timeout)
		must(n.t, err)
		device := mqtttest.New(n.t, conn)
		defer device.Close()
		ack, err := conn.Connect(packet.Connect{
			ClientID: "plc", CleanStart: true, HasUsername: true, Username: "acme-plc", HasPassword: true, Password: []byte(chosenPassword),
		}, mqtttest.Timeout)
		if err != nil || ack.Code != packet.CodeSuccess { // leaders move after a restart
			return fmt.Errorf("CONNACK: %v, %v", ack, err)
		}
		device.Write(&packet.Publish{Topic: []byte("temp"), Payload: []byte(value), QoS: 1, PacketID: 1, Retain: true})
		device.ExpectAck(packet.TypePuback, 1, packet.CodeSuccess)
		return nil
	})
	expectPrinted(n, value, "retained", "show", "stored/tenants/acme/temp")
}

// storeErased fills a history, changes its filters, and erases one topic. It calls halfWay between two erases.
func storeErased(c *cluster, halfWay func()) {
	c.t.Helper()
	n, clients := c.nodes[0], &storedState{t: c.t, c: c, name: "erased"}
	n.ownShoal("history", "add", "erased", "--topic="+clients.topic("+"), "--max-bytes=1MiB")
	n.ownShoal("history", "change", "erased", "--topic="+clients.topic("#"))
	device := clients.person("device")
	defer device.leave()
	for _, topic := range []string{"secret-a", "public", "secret-b", "public"} {
		clients.publish(device, clients.message(topic, "value", packet.QoS1))
	}
	n.ownShoal("erase", clients.topic("secret-a"), "--force")
	halfWay()
	n.ownShoal("erase", clients.topic("secret-b"), "--force")
}

// checkErased finds only what was not erased.
func checkErased(n *node) {
	n.t.Helper()
	eventually(n.t, "the history without its erased messages at node "+n.name, func() error {
		out, err := runLine(n.program, "", "history read erased --http-addr="+n.http)
		if err == nil && (strings.Count(out, "public") != 2 || strings.Contains(out, "secret")) {
			err = fmt.Errorf("it has\n%s", out)
		}
		return err
	})
}

// expectPrinted waits until a command of the node's own program prints a text.
func expectPrinted(n *node, want string, args ...string) {
	n.t.Helper()
	eventually(n.t, fmt.Sprintf("%q from shoal %s at node %s", want, args[0], n.name), func() error {
		out, err := runLine(n.program, "", strings.Join(args, " ")+" --http-addr="+n.http)
		if err == nil && !strings.Contains(out, want) {
			err = fmt.Errorf("it prints\n%s", out)
		}
		return err
	})
}
