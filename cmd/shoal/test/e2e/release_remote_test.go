package e2e

import (
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// The payloads of a bridge's messages say where a remoteBroker halts their exchanges.
const (
	afterPublish = "after PUBLISH"
	afterPubrec  = "after PUBREC"
	afterPubrel  = "after PUBREL"
)

// remoteBroker is the other end of a bridge. Unlike a real broker, it can halt an exchange of QoS 2
// at each step. Fixtures have its session as JSON. mu guards all fields.
type remoteBroker struct {
	mu        sync.Mutex
	isHalting bool
	conn      *mqtttest.Conn // the only one that it answers

	ClientID string
	// Got has the payloads from the bridge, and Unreleased those without PUBREL, by Packet Identifier.
	Got        []string
	Unreleased map[uint16]string
	// Sending has the messages for the bridge that lack PUBCOMP.
	Sending []*remoteMessage
	// Halted has the Packet Identifiers of the bridge that wait for PUBCOMP.
	Halted map[uint16]bool
}

type remoteMessage struct {
	ID      uint16
	Payload string
	// IsTaken says that the bridge has sent PUBREC, and HasPubrec that this was not lost.
	IsSent, IsTaken, HasPubrec bool
}

// listen serves until the test ends, and returns the address.
func (b *remoteBroker) listen(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { l.Close() })
	go func() {
		for nc, err := l.Accept(); err == nil; nc, err = l.Accept() {
			go func() {
				defer nc.Close()
				c := mqtttest.NewConn(nc, packet.V5)
				for p, err := c.Receive(time.Hour); err == nil; p, err = c.Receive(time.Hour) {
					b.answer(c, p)
				}
			}()
		}
	}()
	return l.Addr().String()
}

func (b *remoteBroker) answer(c *mqtttest.Conn, p packet.Packet) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if hello, ok := p.(*packet.Connect); ok {
		b.connect(c, hello)
	}
	if c != b.conn {
		c.Close()
		return
	}
	switch p := p.(type) {
	case *packet.Subscribe:
		c.Send(&packet.Suback{PacketID: p.PacketID, Codes: []packet.Code{2}})
	case *packet.Pingreq:
		c.Send(&packet.Pingresp{})
	case *packet.Publish:
		if b.Unreleased[p.PacketID] == "" {
			b.Got, b.Unreleased[p.PacketID] = append(b.Got, string(p.Payload)), string(p.Payload)
		}
		if !b.isHalting || string(p.Payload) != afterPublish {
			c.Send(&packet.Ack{Type: packet.TypePubrec, PacketID: p.PacketID})
		}
	case *packet.Ack:
		b.acknowledged(p)
	}
}

func (b *remoteBroker) connect(c *mqtttest.Conn, p *packet.Connect) {
	isPresent := p.ClientID == b.ClientID && !p.CleanStart
	if !isPresent {
		b.ClientID, b.Unreleased, b.Halted, b.Sending = p.ClientID, map[uint16]string{}, map[uint16]bool{}, nil
	}
	b.conn = c
	c.Send(&packet.Connack{SessionPresent: isPresent})
	for _, m := range b.Sending {
		b.proceed(m)
	}
}

func (b *remoteBroker) acknowledged(p *packet.Ack) {
	i := slices.IndexFunc(b.Sending, func(m *remoteMessage) bool { return m.ID == p.PacketID })
	switch {
	case p.Type == packet.TypePubrel:
		delete(b.Unreleased, p.PacketID)
		if b.Halted[p.PacketID] = true; !b.isHalting {
			delete(b.Halted, p.PacketID)
			b.conn.Send(&packet.Ack{Type: packet.TypePubcomp, PacketID: p.PacketID})
		}
	case p.Type == packet.TypePubrec && i >= 0:
		m := b.Sending[i]
		if m.IsTaken, m.HasPubrec = true, !b.isHalting || m.Payload != afterPublish; m.HasPubrec {
			b.proceed(m)
		}
	case p.Type == packet.TypePubcomp && i >= 0:
		b.Sending = slices.Delete(b.Sending, i, i+1)
	}
}

// proceed sends the packet that is due for a message.
func (b *remoteBroker) proceed(m *remoteMessage) {
	if !m.HasPubrec {
		b.conn.Send(&packet.Publish{Topic: []byte("down"), QoS: 2, PacketID: m.ID, Dup: m.IsSent, Payload: []byte(m.Payload)})
		m.IsSent = true
	} else if !b.isHalting {
		b.conn.Send(&packet.Ack{Type: packet.TypePubrel, PacketID: m.ID})
	}
}

// publish sends a message to the bridge, which must have connected before.
func (b *remoteBroker) publish(id uint16, payload string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	m := &remoteMessage{ID: id, Payload: payload}
	b.Sending = append(b.Sending, m)
	b.proceed(m)
}

func (b *remoteBroker) setHalting(isHalting bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.isHalting = isHalting
}

// await waits until ok, which may read the fields, is true.
func (b *remoteBroker) await(t *testing.T, what string, ok func() bool) {
	t.Helper()
	eventually(t, what, func() error {
		b.mu.Lock()
		defer b.mu.Unlock()
		if !ok() {
			return fmt.Errorf("got %q, unreleased %v, halted %v, sending %d", b.Got, b.Unreleased, b.Halted, len(b.Sending))
		}
		return nil
	})
}
