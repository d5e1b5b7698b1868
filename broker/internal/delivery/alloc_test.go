//go:build !race

package delivery

import (
	"testing"

	"github.com/shoalmq/shoal/broker/message"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
)

// TestPromptMessagesAllocateNothing: neither a shortcut nor a Turn allocates for a message that need not wait. The race
// detector makes pools drop what they get, so the test is built without it.
func TestPromptMessagesAllocateNothing(t *testing.T) {
	d := newDelivery(args{"a", "qos=1"})
	f, entries := message.NewFanout(d.Message), []session.Delivery{d}
	for _, c := range []struct {
		name    string
		connect args
		send    func(p *player)
	}{
		{"TrySendQoS0", nil, func(p *player) { p.sender.TrySendQoS0(&p.env.Wire, f, false, nil) }},
		{"TrySend", nil, func(p *player) { p.sender.TrySend(&p.env.Wire, &d) }},
		{"OfferQoS0", nil, func(p *player) { p.turn().OfferQoS0(f, false, nil, nil) }},
		{"Offer", nil, func(p *player) { p.turn().Offer(f, &d, nil) }},
		{"Deliver", args{"durable"}, func(p *player) { entries[0].Seq++; p.turn().Deliver(entries) }},
	} {
		p, acks := new(player), []packet.Ack{{Type: packet.TypePuback}}
		p.connect(c.connect)
		p.turn().ensureQueue()
		allocations := testing.AllocsPerRun(100, func() {
			p.out = output{b: p.out.b[:0]}
			if c.send(p); p.out.pending == 0 {
				t.Fatalf("%s sends nothing", c.name)
			}
			acks[0].PacketID++
			p.turn().Acknowledge(acks)
			p.sender.End().Free()
		})
		if allocations > 0 {
			t.Errorf("%s: %v allocations for a message", c.name, allocations)
		}
	}
}
