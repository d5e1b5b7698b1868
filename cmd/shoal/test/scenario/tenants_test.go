package scenario_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/heaptest"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/server"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// TestForbiddenSubscriberRefusesNothing: a client that subscribes to # and goes away does not make
// the messages of another tenant fail, which it may not receive.
func TestForbiddenSubscriberRefusesNothing(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		rules := tempFile(t, "pattern readwrite tenants/%u/#\n")
		p := startNode(t, "--max-queued-messages=10", "--queue-overflow=reject", passwordFlag(t, "ann", "mallory"), "--acl-file="+rules)
		mallory, ann := p.Dial(packet.V5), p.Dial(packet.V5)
		mallory.Connect(servertest.LoginAs("mallory"), mqtttest.ID("m"), mqtttest.Expiry(3600))
		if codes := mallory.SubscribeAll(packet.Subscription{Filter: "#", QoS: 1}, packet.Subscription{Filter: "tenants/mallory/#", QoS: 1}); codes[1] != 1 {
			t.Errorf("SUBACK %v", codes)
		}
		mallory.Disconnect()
		ann.Connect(servertest.LoginAs("ann"))
		for i := range 15 {
			if code := publishQoS1(ann, "tenants/ann/x"); code.Failed() {
				t.Fatalf("message %d of ann: PUBACK %s", i, code)
			}
		}
	})
}

// TestDeepSubscriptions: one connection with many filters of many levels takes no more memory than the
// node has.
func TestDeepSubscriptions(t *testing.T) {
	skipIfShort(t)
	if heaptest.RanInChild(t) {
		return
	}
	worldtest.Run(t, func(t *testing.T) {
		const limit = 128
		mallory := servertest.NewCluster(t, servertest.Options{
			Founders: 1, Flags: []string{"--shards=1", fmt.Sprintf("--memory-limit=%dMiB", limit)},
			Prepare: func(_ *node, _ *config.Config, env *server.Env) { env.Memory = server.ProcessEnv(nil).Memory },
		}).Start().Process(0).Dial(packet.V5)
		mallory.Connect()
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
				mib := heaptest.Live() >> 20
				t.Logf("%d granted, %d refused: %d MiB", granted, refused, mib)
				if mib > limit {
					t.Fatalf("the node has %d MiB, and its memory-limit is %d MiB", mib, limit)
				}
			}
		}
	})
}

func publishQoS1(c *mqtttest.Client, topic string) packet.Code {
	c.Write(&packet.Publish{Topic: []byte(topic), Payload: []byte("x"), QoS: packet.QoS1, PacketID: c.NextID()})
	return mqtttest.Expect[*packet.Ack](c).Code
}
