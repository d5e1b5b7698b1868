// Package body keeps the messages that a shard has stored. Each is stored once, as a Body, however many queues,
// outboxes and retained topics refer to it. So a message for a thousand sessions costs one payload and a thousand
// references.
//
// A Body counts its references: Store.Use adds one, Store.Drop removes one, and a Body
// without references is removed. A message that is in the state file may leave memory.
// Whether it is in memory is not part of the replicated state, and apply does not need it
// there, except for pinned messages.
package body

import (
	"encoding/binary"
	"hash/crc32"
	"math"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// Overhead is approximately how much memory Go needs besides a message's contents.
const Overhead = 200

// Never is the expiry time of a message without a Message Expiry Interval.
const Never = math.MaxUint64

// Body is a stored message. The message never changes. There may be a million waiting
// messages: each takes 48 bytes here if its contents are only in the file.
type Body struct {
	Message    *shoalpb.Message // nil if only the file has it: see Store.Evict
	Seq        uint64           // number of the body, its key in the state file
	At         uint64           // the shard's time when it was stored
	Until      uint64           // the shard's time when it expires, or Never
	Size       uint32           // size of the message's contents in bytes
	refs       int32
	sum        uint32 // checksum, if Message is nil
	inFile     fileState
	QoS        uint8 // as published
	Retain     bool  // as published
	isResident bool  // it is in Store.resident
}

// fileState says whether a body is in the state file.
type fileState uint8

const (
	notInFile fileState = iota
	beingWritten
	inFile
)

func newBody(message *shoalpb.Message, seq, at uint64) *Body {
	b := &Body{Message: message, Seq: seq, At: at, Until: Never, Size: uint32(ContentBytes(message)),
		QoS: uint8(message.Qos), Retain: message.Retain}
	if message.ExpiryMs != nil {
		b.Until = at + min(*message.ExpiryMs, Never-at)
	}
	return b
}

// ContentBytes returns the size of a message as it counts for the limits of queues.
func ContentBytes(m *shoalpb.Message) int {
	return len(m.Topic) + len(m.Payload) + len(m.Properties) + len(m.Publisher) + len(m.User)
}

// Bytes returns approximately how much memory the message takes.
func (b *Body) Bytes() int { return int(b.Size) + Overhead }

// Refs returns how many references b has.
func (b *Body) Refs() int { return int(b.refs) }

// Age returns how many milliseconds b has been stored at the time now.
func (b *Body) Age(now uint64) uint64 { return now - min(b.At, now) }

// IsExpired reports whether the Message Expiry Interval has passed ([MQTT-3.3.2-5]).
func (b *Body) IsExpired(now uint64) bool { return b.Until <= now }

// Remaining returns the message with the rest of its Message Expiry Interval
// ([MQTT-3.3.2-6]). It returns the stored message itself if nothing has changed, and nil if
// the message is not in memory.
func (b *Body) Remaining(now uint64) *shoalpb.Message {
	if b.Message == nil || b.Until == Never {
		return b.Message
	}
	return Remaining(b.Message, b.At, now)
}

// Remaining returns m, stored at the time at, with the rest of its Message Expiry Interval
// at now. It returns m itself if nothing has changed.
func Remaining(m *shoalpb.Message, at, now uint64) *shoalpb.Message {
	age := now - min(at, now)
	if m.ExpiryMs == nil || age == 0 {
		return m
	}
	left := *m.ExpiryMs - min(*m.ExpiryMs, age)
	return &shoalpb.Message{
		Topic: m.Topic, Payload: m.Payload, Properties: m.Properties, Qos: m.Qos, Retain: m.Retain,
		ExpiryMs: &left, Publisher: m.Publisher, User: m.User, Payer: m.Payer, PublishedUs: m.PublishedUs, ReceivedUs: m.ReceivedUs,
		History: m.History,
	}
}

// Stored says where to find a message: in memory or in the state file.
type Stored struct {
	// Body is 0 if the message is in memory. Otherwise it is the message's number: BodyRow
	// says where the state file has it.
	Body uint64
	// Size is approximately how much memory the message takes.
	Size int
	// At is the shard's clock when the message was stored.
	At uint64
}

// Stored returns where to find the message.
func (b *Body) Stored() Stored {
	s := Stored{Size: b.Bytes(), At: b.At}
	if b.Message == nil {
		s.Body = b.Seq
	}
	return s
}

// Digest returns bytes that identify the body and its whole message. They are the same
// whether the message is in memory or not.
func (b *Body) Digest() []byte {
	sum := b.sum
	if b.Message != nil {
		sum = contentSum(b.Message)
	}
	d := binary.BigEndian.AppendUint64(nil, b.Seq)
	d = binary.BigEndian.AppendUint64(d, b.At)
	d = binary.BigEndian.AppendUint64(d, b.Until)
	d = binary.BigEndian.AppendUint32(d, b.Size)
	return binary.BigEndian.AppendUint32(d, sum)
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// contentSum returns a checksum of a whole message. It does not depend on where the message
// was stored or how it is encoded.
func contentSum(m *shoalpb.Message) uint32 {
	var head [4*4 + 5*8]byte
	h := binary.LittleEndian.AppendUint32(head[:0], uint32(len(m.Topic)))
	h = binary.LittleEndian.AppendUint32(h, uint32(len(m.Payload)))
	h = binary.LittleEndian.AppendUint32(h, uint32(len(m.Properties)))
	retain := uint64(0)
	if m.Retain {
		retain = 1
	}
	h = binary.LittleEndian.AppendUint64(h, uint64(m.Qos)<<1|retain)
	if m.ExpiryMs != nil {
		h = binary.LittleEndian.AppendUint64(h, *m.ExpiryMs)
	}
	if m.Payer != 0 { // since format 12
		h = binary.LittleEndian.AppendUint64(h, m.Payer)
	}
	if m.ReceivedUs != 0 {
		h = binary.LittleEndian.AppendUint64(h, m.ReceivedUs)
	}
	sum := crc32.Update(0, castagnoli, h)
	for _, part := range [][]byte{[]byte(m.Topic), m.Payload, m.Properties, []byte(m.Publisher), []byte(m.User)} {
		sum = crc32.Update(sum, castagnoli, part)
	}
	return sum
}
