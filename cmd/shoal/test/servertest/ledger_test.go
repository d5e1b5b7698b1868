package servertest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
)

// broken returns the promise of each violation.
func broken(h *History) string {
	var list []string
	for _, v := range h.violations {
		list = append(list, v.promise)
	}
	return strings.Join(list, ", ")
}

// trial is a random run in which a reader is about to get every message once and in order.
type trial struct {
	*Ledger
	reader  *Reader
	packets []*packet.Publish
	i, next int // the places of a message, and of the next one of its source
}

func newTrial(seed uint64, qos packet.QoS) *trial {
	r, x := rand.New(rand.NewPCG(seed, 0)), &trial{Ledger: NewLedger(NewHistory(nil))}
	x.reader = x.NewReader(Reader{Name: "reader", Filter: "t/#", QoS: packet.QoS2})
	x.reader.Subscribed()
	x.i = r.IntN(40)
	x.next = x.i + 1 + r.IntN(10)
	for i := range 50 {
		s := Source{Publisher: fmt.Sprint("p", r.IntN(2)), Topic: fmt.Sprint("t/", r.IntN(2)), QoS: packet.QoS(1 + r.IntN(2))}
		if i == x.i || i == x.next {
			s = Source{Publisher: "chosen", Topic: "t/0", QoS: qos, Retain: true}
		}
		m := x.newMessage(s, 1+r.IntN(9), nil)
		if s.QoS != packet.QoS0 {
			x.Owe(m)
		}
		p := m.Packet()
		p.Retain = false
		x.packets = append(x.packets, p)
	}
	return x
}

func (x *trial) chosen() *Message { return x.messages[x.i] }
func (x *trial) lose()            { x.packets = slices.Delete(x.packets, x.i, x.i+1) }
func (x *trial) swap()            { x.packets[x.i], x.packets[x.next] = x.packets[x.next], x.packets[x.i] }
func (x *trial) double()          { x.extra() }

// extra adds a copy of the chosen message at the end.
func (x *trial) extra() *packet.Publish {
	p := *x.packets[x.i]
	x.packets = append(x.packets, &p)
	return &p
}

func TestLedgerFindsPlantedFaults(t *testing.T) {
	afterRetain := func(x *trial) { x.double(); x.packets[x.i].Retain = true }
	for name, c := range map[string]struct {
		qos   packet.QoS
		plant func(*trial)
		want  string
	}{
		"nothing": {2, func(*trial) {}, ""},

		"loss of QoS 0":              {0, (*trial).lose, ""},
		"loss of QoS 1":              {1, (*trial).lose, NoLoss},
		"loss of QoS 2":              {2, (*trial).lose, NoLoss},
		"loss of the last":           {2, func(x *trial) { x.packets = x.packets[:49] }, NoLoss},
		"loss just before SUBACK":    {2, func(x *trial) { x.lose(); x.reader.from = x.chosen().Number + 1 }, ""},
		"loss just after SUBACK":     {2, func(x *trial) { x.lose(); x.reader.from = x.chosen().Number }, NoLoss},
		"loss without an answer":     {2, func(x *trial) { x.NewMessage(*x.chosen().Source) }, ""},
		"loss of a Will":             {2, func(x *trial) { x.lose(); x.chosen().IsWill = true }, Wills},
		"gap in a transient session": {1, func(x *trial) { x.lose(); x.reader.hasEnded = true }, NoLoss},
		"end of a transient session": {1, func(x *trial) { x.packets, x.reader.hasEnded = x.packets[:x.i], true }, ""},

		"double of QoS 0":             {0, (*trial).double, ExactlyOnce},
		"double of QoS 1":             {1, (*trial).double, ""},
		"double of QoS 2":             {2, (*trial).double, ExactlyOnce},
		"double of a repeat of QoS 2": {2, func(x *trial) { x.double(); x.Repeat(x.chosen(), true) }, ExactlyOnce},
		"double in a group":           {2, func(x *trial) { x.double(); x.reader.Shared = true }, ExactlyOnce},

		"swap of QoS 0":            {0, (*trial).swap, InOrder},
		"swap of QoS 1":            {1, (*trial).swap, InOrder},
		"swap of QoS 2":            {2, (*trial).swap, InOrder},
		"swap of a repeat":         {1, func(x *trial) { x.swap(); x.Repeat(x.chosen(), false) }, InOrder},
		"swap before SUBACK":       {1, func(x *trial) { x.swap(); x.reader.from = 0 }, InOrder},
		"swap after a refusal":     {1, func(x *trial) { x.swap(); x.Repeat(x.chosen(), true) }, ""},
		"swap beyond a refusal":    {1, func(x *trial) { x.swap(); x.chosen().mayFollow = x.next }, InOrder},
		"late copy after RETAIN":   {1, afterRetain, InOrder},
		"late repeat after RETAIN": {1, func(x *trial) { afterRetain(x); x.Repeat(x.chosen(), false) }, ""},
		"sources overtake each other": {1, func(x *trial) {
			slices.SortStableFunc(x.packets, func(a, b *packet.Publish) int { return int(a.QoS) - int(b.QoS) })
		}, ""},

		"lower QoS":       {2, func(x *trial) { x.packets[x.i].QoS = 1 }, Protocol},
		"false RETAIN":    {2, func(x *trial) { x.extra().Retain, x.chosen().Retain = true, false }, Protocol},
		"another topic":   {1, func(x *trial) { x.extra().Topic = []byte("t/1") }, Protocol},
		"shorter payload": {1, func(x *trial) { x.extra().Payload = x.chosen().Payload()[1:] }, Protocol},
		"never published": {1, func(x *trial) { x.extra().Payload = []byte("#51") }, Protocol},
		"discarded Will":  {2, func(x *trial) { x.DiscardWill(x.chosen()) }, Wills},
	} {
		for seed := range uint64(20) {
			x := newTrial(seed, c.qos)
			c.plant(x)
			for _, p := range x.packets {
				x.reader.Received(nil, p)
			}
			if x.Check(); broken(x.history) != c.want {
				t.Errorf("%s, seed %d: want %q, got\n%s", name, seed, c.want, x.history.Report())
				break
			}
		}
	}
}

func TestCheckStoredFindsPlantedFaults(t *testing.T) {
	for want, plant := range map[string]func(*trial){"<nil>": func(*trial) {}, NoLoss: (*trial).lose, ExactlyOnce: (*trial).double, InOrder: (*trial).swap} {
		x := newTrial(1, packet.QoS2)
		plant(x)
		var rows []string
		for _, p := range x.packets {
			rows = append(rows, string(p.Payload))
		}
		if err := x.CheckStored(rows[x.i:], rows[:x.i]); !strings.HasPrefix(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}
