package message

import (
	"github.com/shoalmq/shoal/broker/packet"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Slab allocates short-lived messages, such as those on their way to another node. It allocates
// many at once, so each message keeps its neighbours in memory too. The zero value is ready to
// use. Not safe for concurrent use.
type Slab struct {
	messages []shoalpb.Message
	data     []byte
}

const (
	slabMessages = 32
	slabBytes    = 8 << 10
	// largeBytes is the smallest size of a payload or of properties that gets its own allocation.
	largeBytes = 1 << 10
)

// Own returns the message of a PUBLISH. It owns its memory.
func (s *Slab) Own(p *packet.Publish, name, publisher string) *shoalpb.Message {
	m := s.next()
	Fill(m, p, name, publisher)
	m.Payload, m.Properties = s.copy(p.Payload), s.copy(p.Forward)
	return m
}

func (s *Slab) next() *shoalpb.Message {
	if len(s.messages) == 0 {
		s.messages = make([]shoalpb.Message, slabMessages)
	}
	m := &s.messages[0]
	s.messages = s.messages[1:]
	return m
}

// copy returns a copy of b, nil if b is empty.
func (s *Slab) copy(b []byte) []byte {
	n := len(b)
	switch {
	case n == 0:
		return nil
	case n >= largeBytes:
		return append([]byte(nil), b...)
	case n > len(s.data):
		s.data = make([]byte, slabBytes)
	}
	c := s.data[:n:n]
	s.data = s.data[n:]
	copy(c, b)
	return c
}
