package broker_test

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/brokertest"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// TestCountsOfANode: clients do anything in any order, the cluster answers late or not as they wish, and they leave at any
// time. When all have gone, nothing is counted for them: no memory, no subscription, and no connection of a user.
func TestCountsOfANode(t *testing.T) {
	t.Parallel()
	const most = 8
	ops := []brokertest.Op{
		brokertest.Open, brokertest.AddRoute, brokertest.Publish, brokertest.Received, brokertest.Released, brokertest.Subscribe,
		brokertest.Unsubscribe, brokertest.Release, brokertest.Retained, brokertest.AnyRetained, brokertest.Retain,
	}
	seed := rand.Uint64()
	t.Log("seed", seed)
	r := rand.New(rand.NewPCG(seed, 0))
	one := func(list ...string) string { return list[r.IntN(len(list))] }
	n := start(t, func(c *broker.Config) {
		c.Authenticator = anyone{}
		c.TopicAliasMaximum = 10
		c.Users = map[string]*admission.UserLimits{"u": {Quota: admission.Quota{MaxConnections: most}}, "v": {Quota: admission.Quota{MaxConnections: most}}}
	})
	connect := func(user, id string) *packet.Connect {
		return &packet.Connect{Version: packet.V5, ClientID: id, HasUsername: true, Username: user}
	}
	name := func() string { return one("a", "a/b", "b", strings.Repeat("x/", 100)+one("a", "b")) }
	filter := func() string {
		return one("a", "a/#", "+", "#", "$share/g/a", "$share/g/#", strings.Repeat("x/", 100)+one("a", "b", "#"))
	}
	var open []*mqtttest.Conn
	held := map[brokertest.Op]bool{}
	for step := range 6000 {
		if len(open) == 0 || len(open) < 20 && r.IntN(6) == 0 {
			nc, err := net.Dial("tcp", n.addr)
			if err != nil {
				t.Fatal(err)
			}
			v := []packet.Version{packet.V31, packet.V311, packet.V5, packet.V5}[r.IntN(4)]
			c := mqtttest.NewConn(nc, v)
			go io.Copy(io.Discard, nc)
			open = append(open, c)
			p := connect(one("u", "v", "w"), fmt.Sprint("c", r.IntN(12)))
			p.Version, p.CleanStart = v, r.IntN(2) == 0
			p.TopicAliasMaximum = uint16(r.IntN(2) * 10)
			if v == packet.V5 && r.IntN(2) == 0 {
				p.SessionExpiry = 100
			}
			if r.IntN(8) == 0 {
				p.HasPassword, p.Password = true, []byte("wrong")
			}
			if r.IntN(3) == 0 {
				p.Will = &packet.Will{Topic: one("a", "+", "b"), Payload: make([]byte, r.IntN(10_000)), QoS: packet.QoS(r.IntN(3))}
			}
			if r.IntN(10) > 0 {
				c.Send(p)
			}
			continue
		}
		k := r.IntN(len(open))
		c := open[k]
		id := uint16(1 + r.IntN(5))
		switch r.IntN(16) {
		case 0:
			c.Close()
			open[k] = open[len(open)-1]
			open = open[:len(open)-1]
		case 1:
			c.Send(&packet.Disconnect{})
		case 2:
			c.SendRaw([]byte{0x30, 0xff, 0x7f, 0, 1, 'a'}[:1+r.IntN(6)]) // the beginning of a large packet
		case 3, 4, 5:
			c.Send(&packet.Subscribe{PacketID: id, Subscriptions: []packet.Subscription{{Filter: filter(), QoS: packet.QoS(r.IntN(3))}, {Filter: filter(), QoS: packet.QoS(r.IntN(3))}}})
		case 6:
			c.Send(&packet.Unsubscribe{PacketID: id, Filters: []string{filter(), filter()}})
		case 7, 8, 9, 10, 11:
			p := &packet.Publish{Topic: []byte(name()), Payload: make([]byte, r.IntN(5000)), QoS: packet.QoS(r.IntN(3)), Retain: r.IntN(3) == 0}
			if p.QoS > 0 {
				p.PacketID = id
			}
			if c.Version == packet.V5 && r.IntN(3) == 0 {
				p.HasAlias, p.TopicAlias = true, uint16(1+r.IntN(10))
			}
			c.Send(p)
		case 12:
			c.Send(&packet.Ack{Type: []packet.Type{packet.TypePuback, packet.TypePubrec, packet.TypePubrel, packet.TypePubcomp}[r.IntN(4)], PacketID: id})
		case 13:
			if op := ops[r.IntN(len(ops))]; !held[op] {
				held[op] = true
				n.cluster.Hold(op)
			}
		case 14:
			clear(held)
			for _, op := range ops {
				n.cluster.Fail(op, nil)
				n.cluster.ReleaseAll(op)
			}
		case 15:
			if step%4 == 0 {
				n.cluster.Fail(ops[r.IntN(len(ops))], errors.New("no"))
			}
		}
	}
	for _, c := range open {
		c.Close()
	}
	for _, op := range ops {
		n.cluster.Fail(op, nil)
		n.cluster.ReleaseAll(op)
	}
	n.awaitConnections(0)
	await(t, "the end of memory, half-open connections and subscriptions", func() bool {
		return n.held() == 0 && n.metric("shoal_connections_half_open") == 0 && n.metric("shoal_subscriptions_transient") == 0
	})
	for _, user := range []string{"u", "v"} {
		for i := range most {
			n.connect(packet.V5, fmt.Sprint("new ", user, i), as(user))
		}
		if a := n.dial(packet.V5).TryConnect(mqtttest.ID("one more"), as(user)); a == nil || a.Code != packet.CodeQuotaExceeded {
			t.Errorf("one connection more than user %s may have: %v", user, a)
		}
	}
	t.Logf("%v connects accepted, %v refused, %v copies matched", n.metric("shoal_connects_accepted_total"), n.metric("shoal_connects_refused_total"), n.metric("shoal_messages_matched_total"))
}
