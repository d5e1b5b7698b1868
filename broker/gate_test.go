package broker_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/brokertest"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// gated accepts everybody, and is the access.Gate of the client "gated".
type gated struct{ uncertain, revoked atomic.Bool }

func (g *gated) Authenticate(_ context.Context, c *access.Credentials) (*access.Identity, error) {
	if c.ClientID != "gated" {
		return &access.Identity{}, nil
	}
	return &access.Identity{Username: "u", Proof: g}, nil
}

func (g *gated) Login() *shoalpb.Login { return nil }

func (g *gated) IsOpen() bool { return !g.uncertain.Load() && !g.revoked.Load() }

func (g *gated) Check() error {
	if g.revoked.Load() {
		return errors.New("revoked")
	}
	return nil
}

// withGate runs a test twice: in the end the proof holds, or it was withdrawn.
func withGate(t *testing.T, test func(t *testing.T, n *node, g *gated, revoked bool)) {
	for _, revoked := range []bool{false, true} {
		g := &gated{}
		inFakeTime(t, func(t *testing.T, n *node) { test(t, n, g, revoked) }, func(c *broker.Config) { c.Authenticator, c.AllowAnonymous = g, false })
	}
}

func expectSilence(t *testing.T, c *mqtttest.Client) {
	t.Helper()
	if p, _ := c.Receive(time.Second); p != nil {
		t.Fatalf("got %s", mqtttest.Describe(p))
	}
}

// TestGateHoldsMessages: while a gate is closed, nothing passes in either direction. Afterwards no message
// of QoS 1 is missing, or the connection ends and none has passed.
func TestGateHoldsMessages(t *testing.T) {
	for _, expiry := range []uint32{0, 60} {
		withGate(t, func(t *testing.T, n *node, g *gated, revoked bool) {
			c, other := n.connect(packet.V5, "gated", mqtttest.Expiry(expiry)), n.connect(packet.V5, "other")
			c.Subscribe("down", packet.QoS1)
			other.Subscribe("up", packet.QoS0)
			g.uncertain.Store(true)
			other.Publish("down", "dropped", packet.QoS0)
			other.Publish("down", "kept", packet.QoS1)
			c.Write(&packet.Publish{Topic: []byte("up"), Payload: []byte("waits")})
			expectSilence(t, c)
			expectSilence(t, other)
			g.revoked.Store(revoked)
			g.uncertain.Store(false)
			if revoked {
				c.ExpectDisconnect(packet.CodeAdministrativeAction)
				expectSilence(t, other)
			} else {
				c.ExpectPublish("down", "kept")
				other.ExpectPublish("up", "waits")
			}
			if got := n.metric("shoal_messages_dropped_total", "user_unconfirmed"); got != 1 {
				t.Errorf("%v messages are counted as dropped", got)
			}
		})
	}
}

// TestGateHoldsConnack: a client whose proof is withdrawn while its session is being opened gets no CONNACK.
func TestGateHoldsConnack(t *testing.T) {
	withGate(t, func(t *testing.T, n *node, g *gated, revoked bool) {
		n.cluster.Hold(brokertest.Open)
		c := n.dial(packet.V5)
		c.Write(&packet.Connect{ClientID: "gated", CleanStart: true})
		expectSilence(t, c)
		g.uncertain.Store(true)
		n.cluster.ReleaseAll(brokertest.Open)
		expectSilence(t, c)
		g.revoked.Store(revoked)
		g.uncertain.Store(false)
		if revoked {
			c.ExpectClosed()
			n.awaitConnections(0)
		} else if ack := mqtttest.Expect[*packet.Connack](c); ack.Code.Failed() {
			t.Error(ack.Code)
		}
	})
}

// TestRevokedClientGetsNoWill: a DISCONNECT that asks for the Will still waits behind SUBSCRIBE when the user is removed.
func TestRevokedClientGetsNoWill(t *testing.T) {
	g := &gated{}
	n := start(t, func(c *broker.Config) { c.Authenticator, c.AllowAnonymous = g, false })
	n.hold(subscriptionOps...)
	c := n.connect(packet.V5, "gated")
	c.Write(subscribe("a", 1, 1), &packet.Disconnect{Code: packet.CodeDisconnectWithWill})
	await(t, "DISCONNECT", func() bool { return n.metric("shoal_packets_received_total", "disconnect") == 1 })
	g.revoked.Store(true)
	n.broker.CheckProofs()
	n.release(subscriptionOps...)
	await(t, "the end", func() bool { return len(n.cluster.Closes()) == 1 })
	if got := n.cluster.Closes()[0]; !got.DiscardWill {
		t.Errorf("close %+v", got)
	}
}

// TestGateHoldsRetainedQoS0: a client that stays connected has each new value, in its place among the other messages, and
// with what is left of its Message Expiry Interval.
func TestGateHoldsRetainedQoS0(t *testing.T) {
	withGate(t, func(t *testing.T, n *node, g *gated, revoked bool) {
		c, other := n.connect(packet.V5, "gated"), n.connect(packet.V5, "other")
		c.Subscribe("down", packet.QoS1)
		g.uncertain.Store(true)
		other.Write(&packet.Publish{Topic: []byte("down"), Payload: []byte("expires"), Retain: true, HasExpiry: true, MessageExpiry: 2})
		other.Write(&packet.Publish{Topic: []byte("down"), Payload: []byte("first"), Retain: true, HasExpiry: true, MessageExpiry: 60})
		other.Publish("down", "dropped", packet.QoS0)
		other.Publish("down", "second", packet.QoS1)
		other.Write(&packet.Publish{Topic: []byte("down"), Payload: []byte("third"), Retain: true})
		for range 3 {
			expectSilence(t, c)
		}
		g.revoked.Store(revoked)
		g.uncertain.Store(false)
		if revoked {
			c.ExpectDisconnect(packet.CodeAdministrativeAction)
		} else {
			if left := c.ExpectPublish("down", "first").MessageExpiry; left != 57 {
				t.Errorf("it expires in %d s", left)
			}
			c.ExpectPublish("down", "second")
			c.ExpectPublish("down", "third")
		}
	})
}

// TestGateClosesWhoMissesAValue: retained messages wait only while the output could take them.
func TestGateClosesWhoMissesAValue(t *testing.T) {
	g := &gated{}
	inFakeTime(t, func(t *testing.T, n *node) {
		c, other := n.connect(packet.V5, "gated"), n.connect(packet.V5, "other")
		c.Subscribe("down", packet.QoS0)
		g.uncertain.Store(true)
		for range 3 {
			other.Write(&packet.Publish{Topic: []byte("down"), Payload: make([]byte, 20<<10), Retain: true})
		}
		c.ExpectDisconnect(packet.CodeServerBusy)
	}, func(c *broker.Config) { c.Authenticator, c.AllowAnonymous, c.MaxOutputBytes = g, false, 64<<10 })
}
