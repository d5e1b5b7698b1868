//test:package slow

package servertest

import (
	"io"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
)

// busyClient returns a client that waits for SUBACK, and for the answers to the messages 1 to 5, of which 2 and 4 have QoS 1.
func busyClient() (*Client, *Conn) {
	h := NewHistory(io.Discard)
	c := &Client{
		Role: Role{Version: packet.V5, Filter: "t", QoS: packet.QoS2, ReceiveMaximum: 2, Topic: "t", MixesQoS: true},
		load: &Load{ledger: NewLedger(h)},
	}
	x := NewConn(h, nil, "node", Untimed{})
	x.version, x.Connack = c.Version, &packet.Connack{SessionPresent: true}
	for c.resume(x); c.publish(x, 5, 0); {
	}
	return c, x
}

func ack(t packet.Type, id uint16, code packet.Code) *packet.Ack {
	return &packet.Ack{Type: t, PacketID: id, Code: code}
}

func TestClientResumesAsTheStandardSays(t *testing.T) {
	c, x := busyClient()
	for _, a := range []*packet.Ack{ack(packet.TypePuback, 2, 0), ack(packet.TypePubrec, 3, 0), ack(packet.TypePubrec, 1, 0)} {
		c.handle(x, a)
	}
	x.history.events = nil
	c.resume(x)
	var got string
	for _, e := range x.history.events {
		_, sent, _ := strings.Cut(e.line, ": ")
		got += sent
	}
	if got != "PUBREL id 3\nPUBREL id 1\nPUBLISH t #4, QoS 1, id 4, dup\nPUBLISH t #5, QoS 2, id 5, dup\nSUBSCRIBE t, QoS 2\n" {
		t.Errorf("the client sends\n%s", got)
	}
	x.Connack.SessionPresent = false
	if c.resume(x); broken(x.history) != SessionKept {
		t.Errorf("a lost session breaks %q", broken(x.history))
	}
}

func TestClientSeesWhatANodeMustNotDo(t *testing.T) {
	type packets = []packet.Packet
	publish := func(id uint16, payload string, dup bool) *packet.Publish {
		return &packet.Publish{Topic: []byte("t"), QoS: packet.QoS2, PacketID: id, Dup: dup, Payload: []byte(payload)}
	}
	first, pubrec := publish(1, "#1", false), ack(packet.TypePubrec, 1, 0)
	for name, test := range map[string]struct {
		packets packets
		want    string
	}{
		"again before PUBREL":    {packets{first, publish(1, "#1", true)}, ""},
		"again after PUBREL":     {packets{first, ack(packet.TypePubrel, 1, 0), publish(1, "#1", true)}, ExactlyOnce},
		"again without DUP":      {packets{first, first}, Protocol},
		"identifier in use":      {packets{first, publish(1, "#3", true)}, Protocol},
		"beyond Receive Maximum": {packets{first, publish(2, "#3", false), publish(3, "#5", false)}, Protocol},
		"unknown PUBACK":         {packets{ack(packet.TypePuback, 9, 0)}, Protocol},
		"PUBACK for QoS 2":       {packets{ack(packet.TypePuback, 1, 0)}, Protocol},
		"PUBREC for QoS 1":       {packets{ack(packet.TypePubrec, 2, 0)}, Protocol},
		"PUBREC after PUBREL":    {packets{pubrec, pubrec}, Protocol},
		"PUBCOMP before PUBREL":  {packets{ack(packet.TypePubcomp, 1, 0)}, Protocol},
		"forgotten exchange":     {packets{pubrec, ack(packet.TypePubcomp, 1, 0x92)}, Protocol},
		"refusal with room":      {packets{ack(packet.TypePuback, 2, packet.CodeQuotaExceeded)}, Protocol},
		"second CONNACK":         {packets{&packet.Connack{}}, Protocol},
		"unknown SUBACK":         {packets{&packet.Suback{PacketID: 9, Codes: []packet.Code{2}}}, Protocol},
		"SUBACK with lower QoS":  {packets{&packet.Suback{PacketID: subscribeID, Codes: []packet.Code{1}}}, Protocol},
		"shutdown":               {packets{&packet.Disconnect{Code: packet.CodeServerShuttingDown}}, ""},
		"blames the client":      {packets{&packet.Disconnect{Code: packet.CodeProtocolError}}, Protocol},
	} {
		c, x := busyClient()
		for _, p := range test.packets {
			c.handle(x, p)
		}
		if got := broken(x.history); got != test.want {
			t.Errorf("%s breaks %q, want %q", name, got, test.want)
		}
	}
}
