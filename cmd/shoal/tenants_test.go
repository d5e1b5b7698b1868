package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/auth"
	"github.com/shoalmq/shoal/broker/mqtttest"
	"github.com/shoalmq/shoal/broker/packet"
)

// tenants starts a node whose users may use only the topics below their own name.
func tenants(t *testing.T, flags ...string) (p *process, connect func(user, id string, options ...mqtttest.Option) *mqtttest.Client) {
	t.Helper()
	dir := t.TempDir()
	users, rules := filepath.Join(dir, "passwords"), filepath.Join(dir, "acl")
	hash, err := auth.NewHash("scram-sha-256", []byte("pencil")) // the quickest
	if err != nil {
		t.Fatal(err)
	}
	for path, text := range map[string]string{users: "ann:" + hash + "\nmallory:" + hash + "\n", rules: "pattern readwrite tenants/%u/#\n"} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	p = startNode(t, filepath.Join(dir, "data"), append(flags, "--shards=1", "--password-file="+users, "--acl-file="+rules)...)
	return p, func(user, id string, options ...mqtttest.Option) *mqtttest.Client {
		t.Helper()
		for {
			c := mqtttest.DialTest(t, "127.0.0.1:"+p.mqtt, packet.V5)
			code := c.TryConnect(append(options, mqtttest.ID(id), func(q *packet.Connect) {
				q.HasUsername, q.Username, q.HasPassword, q.Password = true, user, true, []byte("pencil")
			})...).Code
			if code == 0 {
				return c
			} else if code != packet.CodeServerUnavailable { // a busy node
				t.Fatalf("%s: CONNACK %s", user, code)
			}
		}
	}
}

func publishQoS1(c *mqtttest.Client, topic string, retain bool) packet.Code {
	id := c.NextID()
	c.Write(&packet.Publish{Topic: []byte(topic), Payload: []byte("x"), QoS: packet.QoS1, PacketID: id, Retain: retain})
	return mqtttest.Expect[*packet.Ack](c).Code
}

// TestForbiddenSubscriberRefusesNothing: a client that subscribes to # and goes away does not make
// the messages of another tenant fail, which it may not receive.
func TestForbiddenSubscriberRefusesNothing(t *testing.T) {
	_, connect := tenants(t, "--max-queued-messages=10", "--queue-overflow=reject")
	mallory := connect("mallory", "m", mqtttest.Expiry(3600))
	if codes := mallory.SubscribeAll(packet.Subscription{Filter: "#", QoS: 1}, packet.Subscription{Filter: "tenants/mallory/#", QoS: 1}); codes[1] != 1 {
		t.Errorf("SUBACK %v", codes)
	}
	mallory.Disconnect()
	ann := connect("ann", "a")
	for i := range 15 {
		if code := publishQoS1(ann, "tenants/ann/x", false); code.Failed() {
			t.Fatalf("message %d of ann: PUBACK %s", i, code)
		}
	}
}

// TestDeepSubscriptions: one connection with many filters of many levels takes no more memory than the
// node has.
//
//test:norace
func TestDeepSubscriptions(t *testing.T) {
	skipIfShort(t)
	const limit = 128
	p, connect := tenants(t, fmt.Sprintf("--memory-limit=%dMiB", limit))
	mallory := connect("mallory", "m")
	granted, refused := 0, 0
	for i := range 80 {
		list := make([]packet.Subscription, 500)
		for j := range list {
			list[j].Filter = fmt.Sprint("tenants/mallory/", (500*i+j)/2, strings.Repeat("/", 120), j%2)
		}
		for _, code := range mallory.SubscribeAll(list...) {
			if code.Failed() {
				refused++
			} else {
				granted++
			}
		}
		if i%10 == 9 {
			mib := memoryOf(t, p)
			t.Logf("%d granted, %d refused: %d MiB", granted, refused, mib)
			if mib > 2*limit {
				t.Fatalf("the node has %d MiB, and its memory-limit is %d MiB", mib, limit)
			}
		}
	}
}

// memoryOf returns how much memory a process has, in MiB, without files.
func memoryOf(t *testing.T, p *process) int {
	t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.Process.Pid))
	if err != nil {
		t.Fatal(err)
	}
	kb, _ := strconv.Atoi(regexp.MustCompile(`RssAnon:\s+(\d+)`).FindStringSubmatch(string(status))[1])
	return kb >> 10
}
