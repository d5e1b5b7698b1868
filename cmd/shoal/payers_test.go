package main

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/auth"
	"github.com/shoalmq/shoal/broker/mqtttest"
	"github.com/shoalmq/shoal/broker/packet"
)

// TestNobodyFillsUp: one user, one address and one client have their share of what the
// cluster keeps, and leave room for others.
func TestNobodyFillsUp(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	users, config := filepath.Join(dir, "passwords"), filepath.Join(dir, "shoal.yaml")
	hash, err := auth.NewHash("scram-sha-256", []byte("pencil")) // the quickest
	if err != nil {
		t.Fatal(err)
	}
	for path, content := range map[string]string{
		users:  "ann:" + hash + "\nbob:" + hash + "\n",
		config: "limits:\n  users:\n    ann: {max-sessions: 2}\n",
	} {
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	p := startNode(t, filepath.Join(dir, "data"), "--shards=1", "--config="+config, "--password-file="+users, "--allow-anonymous",
		"--max-sessions=20", "--max-retained-messages=20")
	eventually(t, "limits", &p.said, func() bool { return strings.Contains(p.said.String(), "updated the shard's limits") })
	connect := func(from string, v packet.Version, id string, options ...mqtttest.Option) (*mqtttest.Client, packet.Code) {
		t.Helper()
		d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
		for {
			nc, err := d.Dial("tcp", "127.0.0.1:"+p.mqtt)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { nc.Close() })
			c := mqtttest.Over(t, nc, v)
			code := c.TryConnect(append(options, mqtttest.ID(id))...).Code
			if v != packet.V5 || code != packet.CodeServerUnavailable { // a busy node; MQTT 3 has no other code for a full one
				return c, code
			}
		}
	}
	user := func(name string) mqtttest.Option {
		return func(q *packet.Connect) {
			q.HasUsername, q.Username, q.HasPassword, q.Password = true, name, true, []byte("pencil")
		}
	}
	expect := func(what string, got, want packet.Code) {
		t.Helper()
		if got != want {
			t.Errorf("%s: %v, want %v", what, got, want)
		}
	}
	const here, there, full = "127.0.0.1", "127.0.0.2", packet.CodeQuotaExceeded

	for i := range 16 {
		_, code := connect(here, packet.V5, fmt.Sprint("a", i), mqtttest.Expiry(3600))
		expect(fmt.Sprint("session ", i), code, packet.CodeSuccess)
	}
	_, code := connect(here, packet.V5, "a16", mqtttest.Expiry(3600))
	expect("one too many", code, full)
	_, code = connect(here, packet.V311, "a16", mqtttest.Resume())
	expect("the same with MQTT 3", code, packet.CodeServerUnavailable)
	_, code = connect(here, packet.V311, "a0", mqtttest.Resume())
	expect("who has a session", code, packet.CodeSuccess)
	_, code = connect(there, packet.V5, "b", mqtttest.Expiry(3600))
	expect("another address", code, packet.CodeSuccess)
	for i, want := range []packet.Code{packet.CodeSuccess, packet.CodeSuccess, full} {
		_, code = connect(here, packet.V5, fmt.Sprint("ann", i), mqtttest.Expiry(3600), user("ann"))
		expect(fmt.Sprint("session of ann ", i), code, want)
	}
	_, code = connect(here, packet.V5, "bob", mqtttest.Expiry(3600), user("bob"))
	expect("another user", code, packet.CodeSuccess)

	retain := func(c *mqtttest.Client, topic, payload string) packet.Code {
		t.Helper()
		id := c.NextID()
		c.Write(&packet.Publish{Topic: []byte(topic), Payload: []byte(payload), QoS: packet.QoS1, PacketID: id, Retain: true})
		return mqtttest.Expect[*packet.Ack](c).Code
	}
	greedy, _ := connect(here, packet.V5, "greedy")
	kept := 0
	for kept < 20 && retain(greedy, fmt.Sprint("greedy/", kept), "x") == packet.CodeSuccess {
		kept++
	}
	if kept < 14 || kept > 16 {
		t.Errorf("one client retains %d topics of 20", kept)
	}
	expect("a new value", retain(greedy, "greedy/0", "a longer one"), packet.CodeSuccess)
	other, _ := connect(there, packet.V5, "other")
	expect("a topic of another address", retain(other, "other", "x"), packet.CodeSuccess)
	old, _ := connect(here, packet.V311, "greedy")
	expect("MQTT 3 has no word for it", retain(old, "greedy/more", "x"), packet.CodeSuccess)
	eventually(t, "the client's name in the log", &p.said, func() bool { return strings.Contains(p.said.String(), "client=greedy") })
}
