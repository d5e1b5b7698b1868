package scenario_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// leavingMember is a member of a Shared Subscription that has stopped acknowledging.
type leavingMember struct {
	*mqtttest.Client
	node      *node
	id, share string
}

func (l leavingMember) startClean() { l.node.Dial(packet.V5).Connect(mqtttest.ID(l.id)) }

var waysToLeave = []struct {
	name    string
	hasWill bool // then a new connection does not wait for the former one
	leave   func(leavingMember)
}{
	{"unsubscribe", false, func(l leavingMember) { l.Unsubscribe(l.share) }},
	{"unsubscribe and go", false, func(l leavingMember) {
		l.Write(&packet.Unsubscribe{PacketID: l.NextID(), Filters: []string{l.share}}, &packet.Disconnect{})
	}},
	{"disconnect", false, func(l leavingMember) { l.Disconnect() }},
	{"expire", false, func(l leavingMember) { l.Close(); time.Sleep(5 * time.Second) }},
	{"clean start", false, leavingMember.startClean},
	{"clean start with a Will", true, leavingMember.startClean},
	{"delete", false, func(l leavingMember) {
		_, err := l.node.Node().DeleteSession(l.node.Context(), l.id)
		must(err)
	}},
}

func TestLeavingMemberKeepsNothingUnsent(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		// With this strategy, a member that is merely behind keeps its messages.
		p := startNode(t, "--allow-anonymous", "--shards=2", "--shared-strategy=sticky")
		pub := p.Dial(packet.V5)
		pub.Connect(mqtttest.KeepAlive(0))
		for n := range 4 * len(waysToLeave) {
			way, qos, expiry := waysToLeave[n/4], packet.QoS(1+n%2), uint32(4*(n/2%2))
			topic := fmt.Sprint("t", n)
			l := leavingMember{p.Dial(packet.V5), p, "leaver-" + topic, "$share/g/" + topic}
			l.Connect(mqtttest.ID(l.id), mqtttest.Expiry(expiry), mqtttest.ReceiveMaximum(2), func(c *packet.Connect) {
				if way.hasWill {
					c.Will = &packet.Will{Topic: "will"}
				}
			})
			l.Subscribe(l.share, qos)
			for i := range 8 {
				pub.Publish(topic, fmt.Sprint(i), qos)
			}
			l.finishFirstAndTakeTwo(topic, qos)
			other := p.Dial(packet.V5)
			other.AutoAck = true
			other.Connect(mqtttest.ID("other-"+topic), mqtttest.Expiry(60))
			other.Subscribe(l.share, qos)
			way.leave(l)
			got := payloadsUntilQuiet(other)
			if slices.Sort(got); qos == 1 { // what was sent may come again
				got = slices.DeleteFunc(got, func(s string) bool { return s == "1" || s == "2" })
			}
			if !slices.Equal(got, []string{"3", "4", "5", "6", "7"}) {
				t.Errorf("%s, QoS %d, Session Expiry Interval %d: the other member got %v, want 3 to 7", way.name, qos, expiry, got)
			}
		}
	})
}

// finishFirstAndTakeTwo makes the shard send ahead of the member's window.
func (l leavingMember) finishFirstAndTakeTwo(topic string, qos packet.QoS) {
	id := l.ExpectPublish(topic, "0").PacketID
	l.ExpectPublish(topic, "1")
	last := packet.TypePuback
	if qos == 2 {
		l.Write(&packet.Ack{Type: packet.TypePubrec, PacketID: id})
		l.ExpectAck(packet.TypePubrel, id, 0)
		last = packet.TypePubcomp
	}
	l.Write(&packet.Ack{Type: last, PacketID: id})
	l.ExpectPublish(topic, "2")
}
