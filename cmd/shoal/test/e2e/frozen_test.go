package e2e

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// TestFrozenNodeMatchesAgain: a node that was frozen while others acknowledged
// a subscription must not acknowledge, with the routes of before, what waits in
// its sockets.
//
//test:long
func TestFrozenNodeMatchesAgain(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := newCluster(t, 3, 6).serve()
	for round, durable := range []bool{false, true} {
		frozen, other := c.nodes[round], c.nodes[round+1]
		var publishers []*mqtttest.Client
		for i := range 20 {
			p := mqtttest.DialTest(t, frozen.mqtt, packet.V5)
			p.Connect(mqtttest.ID(fmt.Sprintf("publisher-%d-%d", round, i)))
			publishers = append(publishers, p)
		}
		connect := packet.Connect{ClientID: fmt.Sprintf("subscriber-%d", round), HasSessionExpiry: durable}
		if durable {
			connect.SessionExpiry = 3600
		}
		s := newPerson([]string{other.mqtt}, 0, connect)
		if err := s.online(); err != nil {
			t.Fatal(err)
		}

		frozen.freeze()
		begin := time.Now()
		eventually(t, "SUBACK", func() error {
			// On a slow machine the node may lose its clients before the directory has a new leader.
			if err := s.online(); err != nil {
				return err
			}
			err := s.subscribe(nil, packet.Subscription{Filter: fmt.Sprintf("frozen/%d/+", round), QoS: packet.QoS1})
			if err != nil {
				s.offline()
			}
			return err
		})
		t.Logf("durable: %t: SUBACK %v after the freeze", durable, time.Since(begin).Round(time.Millisecond))
		topic := func(i int) string { return fmt.Sprintf("frozen/%d/%d", round, i) }
		for i, p := range publishers {
			p.Write(&packet.Publish{Topic: []byte(topic(i)), Payload: []byte("x"), QoS: packet.QoS1, PacketID: 1})
		}
		frozen.thaw()
		acked := map[string]bool{}
		for i, p := range publishers {
			if acknowledged(t, p) {
				acked[topic(i)] = true
			}
		}
		t.Logf("%d of %d acknowledged, the others closed", len(acked), len(publishers))
		for len(acked) > 0 {
			m, err := s.nextPublish()
			if err != nil {
				t.Fatalf("durable: %t: missed %v: %v", durable, acked, err)
			}
			delete(acked, string(m.Topic))
		}
		s.leave()
		c.awaitReady()
	}
}

// acknowledged waits for PUBACK with success, or for the connection's end.
func acknowledged(t *testing.T, p *mqtttest.Client) bool {
	t.Helper()
	for {
		got, err := p.Receive(patience)
		if errors.Is(err, mqtttest.ErrTimeout) {
			t.Fatal("neither PUBACK nor the connection's end")
		}
		if ack, ok := got.(*packet.Ack); ok && !ack.Code.Failed() {
			return true
		}
		if err != nil {
			return false
		}
	}
}
