package e2e

import (
	"fmt"
	"strings"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// usersListener returns the configuration of a listener for the cluster's users, and of more listeners.
func usersListener(addr string, more ...string) string {
	users := fmt.Sprintf("{name: users, addr: %q, authentication: [{cluster: {}}]}", addr)
	return "listeners: [" + strings.Join(append([]string{users}, more...), ", ") + "]\n"
}

// storedUsers are users of every kind, with rules in all three kinds of lists. Fixtures have them as JSON.
type storedUsers struct {
	// Name begins the names of all users, groups and topics, so that a cluster can have several sets.
	Name string
	// Secrets are the generated ones, by user.
	Secrets map[string]string
}

const chosenPassword = "a chosen password"

// store adds the users with the node's own program, and calls halfWay in the middle.
func (u *storedUsers) store(n *node, halfWay func()) {
	n.t.Helper()
	shoal := func(line string) string {
		n.t.Helper()
		out, err := runLine(n.program, chosenPassword, strings.ReplaceAll(line, "@", u.Name)+" --http-addr="+n.http)
		must(n.t, err)
		return strings.TrimSpace(out)
	}
	u.Secrets = map[string]string{
		"device":   shoal("user add @-device --group=@ --client-id=@-device --expires=2999-01-31 --description=press"),
		"disabled": shoal("user add @-disabled"),
		"removed":  shoal("user add @-removed"),
	}
	shoal("rule add --group=@ allow publish @/line/#")
	halfWay()
	shoal("user passwd @-device --keep --stdin")
	shoal("user disable @-disabled")
	shoal("user remove @-removed")
	shoal("rule add --user=@-device deny publish @/line/debug")
	shoal("rule add allow publish @/own/%u")
}

// check logs in at addr, the node's usersListener.
func (u *storedUsers) check(n *node, addr string) {
	t := n.t
	t.Helper()
	login := func(user, client, secret string, want packet.Code) *mqtttest.Client {
		t.Helper()
		var c *mqtttest.Client
		var ack *packet.Connack
		eventually(t, "a decision about the login", func() error {
			conn, err := mqtttest.Dial(addr, packet.V5, mqtttest.Timeout)
			must(t, err)
			c = mqtttest.New(t, conn)
			ack, err = conn.Connect(packet.Connect{
				ClientID: u.Name + "-" + client, CleanStart: true, HasUsername: true, Username: u.Name + "-" + user, HasPassword: true, Password: []byte(secret),
			}, mqtttest.Timeout)
			if err == nil && ack.Code == packet.CodeServerUnavailable { // leaders move after a restart
				return fmt.Errorf("CONNACK: %s", ack.Code)
			}
			return err
		})
		if ack.Code != want {
			t.Fatalf("node %s: user %s-%s as client %s gets %v, want %v", n.name, u.Name, user, client, ack.Code, want)
		}
		return c
	}
	login("disabled", "disabled", u.Secrets["disabled"], packet.CodeNotAuthorized).Close()
	login("removed", "removed", u.Secrets["removed"], packet.CodeBadUserNameOrPassword).Close()
	login("device", "other", u.Secrets["device"], packet.CodeNotAuthorized).Close()
	login("device", "device", chosenPassword, packet.CodeSuccess).Close()
	c := login("device", "device", u.Secrets["device"], packet.CodeSuccess)
	defer c.Close()
	for topic, isAllowed := range map[string]bool{"line/1": true, "line/debug": false, "own/" + u.Name + "-device": true, "own/other": false} {
		c.Write(&packet.Publish{Topic: []byte(u.Name + "/" + topic), QoS: 1, PacketID: 1})
		x, err := c.Receive(patience)
		if ack, ok := x.(*packet.Ack); !ok || ack.Code.Failed() == isAllowed {
			t.Errorf("node %s: PUBLISH to %s/%s gets %s, %v", n.name, u.Name, topic, mqtttest.Describe(x), err)
		}
	}
	if list := n.shoal("user", "list", "--prefix="+u.Name); !strings.Contains(list, "press") || !strings.Contains(list, "2999-") || !strings.Contains(list, "-disabled") {
		t.Errorf("node %s lacks a description, an end date or the disabled user:\n%s", n.name, list)
	}
}
