package servertest

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
)

// Ledger has every message of a run, and who got it. It reports losses, duplicates and wrong order to its history.
// Safe for concurrent use.
type Ledger struct {
	history *History

	mu       sync.Mutex // also guards the unexported fields of messages and readers
	sources  map[Source]*Source
	messages []*Message // by number, from 1
	readers  []*Reader
	owed     int
	// dropsSince is zero unless MayDropSince was called.
	dropsSince time.Time
}

// Source is what messages have in common for which an order is promised.
type Source struct {
	Publisher string
	Topic     string
	QoS       packet.QoS
	Retain    bool
	IsWill    bool
	isNoise   bool // its padding does not compress
}

// Message is a published message or a Will. Its payload ends with its number.
type Message struct {
	*Source
	Number  int
	padding int // immutable

	owed        time.Time // when it was acknowledged, or the Will became certain; zero if not
	completed   time.Time // when its exchange ended, with PUBACK or PUBCOMP; zero if not
	via         *Conn     // over which a Client has first sent it
	isRepeated  bool      // its publisher or its node has sent it again
	isDiscarded bool      // see DiscardWill
	// Messages up to this number may overtake it: they were sent before its repeat, and the publisher may have
	// missed that it was refused (docs/reference/guarantees.md#order).
	mayFollow int
}

func (m *Message) String() string { return fmt.Sprintf("%s #%d (QoS %d)", m.Topic, m.Number, m.QoS) }

// Payload returns the payload by which the ledger knows the message.
func (m *Message) Payload() []byte {
	padding := bytes.Repeat([]byte("x"), m.padding)
	if m.isNoise {
		var seed [32]byte
		binary.BigEndian.PutUint64(seed[:], uint64(m.Number))
		_, _ = rand.NewChaCha8(seed).Read(padding)
	}
	return strconv.AppendInt(append(padding, '#'), int64(m.Number), 10)
}

// Packet returns a PUBLISH without a Packet Identifier.
func (m *Message) Packet() *packet.Publish {
	return &packet.Publish{Topic: []byte(m.Topic), QoS: m.QoS, Retain: m.Retain, Payload: m.Payload()}
}

// numberIn returns the number at the end of a payload, or 0.
func numberIn(payload []byte) int {
	n, _ := strconv.Atoi(string(payload[bytes.LastIndexByte(payload, '#')+1:]))
	return n
}

// NewLedger returns an empty ledger.
func NewLedger(h *History) *Ledger { return &Ledger{history: h, sources: map[Source]*Source{}} }

// NewMessage returns a message that the caller is about to send.
func (l *Ledger) NewMessage(s Source) *Message { return l.newMessage(s, 0, nil) }

func (l *Ledger) newMessage(s Source, padding int, via *Conn) *Message {
	l.history.Count("messages")
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.sources[s] == nil {
		l.sources[s] = &s
	}
	m := &Message{Source: l.sources[s], Number: len(l.messages) + 1, padding: padding, via: via}
	l.messages = append(l.messages, m)
	return m
}

// Repeat records that the publisher sends a message again. mayBeRefused says that a node may have refused it before.
func (l *Ledger) Repeat(m *Message, mayBeRefused bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if m.isRepeated = true; refusedComesLate.If(mayBeRefused) {
		m.mayFollow = len(l.messages)
	}
}

// NoteClaim records that a node is back from a fence. It may repeat the retained messages of QoS 1 that it has not acknowledged.
func (l *Ledger) NoteClaim(node string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range l.messages {
		if ClaimRepeats.If(m.Retain && m.QoS == packet.QoS1 && m.owed.IsZero() && m.via != nil && m.via.node == node) {
			m.isRepeated = true
		}
	}
}

// Owe records that a message has to arrive: it is acknowledged, or it is the Will of a broken connection.
func (l *Ledger) Owe(m *Message) {
	l.mu.Lock()
	defer l.mu.Unlock()
	m.owed = time.Now()
	l.owed++
}

// MayDropSince records that the disks may be full from a time on, and that the operator has chosen a policy that then drops new
// messages. Persistent sessions may lack what is acknowledged later, and Overflowed counts that.
func (l *Ledger) MayDropSince(t time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dropsSince = t
}

// DiscardWill records that a Will must not arrive, because the cluster has got DISCONNECT.
func (l *Ledger) DiscardWill(m *Message) {
	l.mu.Lock()
	defer l.mu.Unlock()
	m.isDiscarded = true
}

// Owed returns for how many messages Owe was called.
func (l *Ledger) Owed() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.owed
}

// Sent returns how many messages there are.
func (l *Ledger) Sent() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.messages)
}

// OwedByPublisher is Owed for each publisher.
func (l *Ledger) OwedByPublisher() map[string]int {
	l.mu.Lock()
	defer l.mu.Unlock()
	counts := map[string]int{}
	for _, m := range l.messages {
		if !m.owed.IsZero() {
			counts[m.Publisher]++
		}
	}
	return counts
}

// OwedSince returns when Owe was called for a message.
func (l *Ledger) OwedSince(m *Message) time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return m.owed
}

func (l *Ledger) complete(m *Message) {
	l.mu.Lock()
	defer l.mu.Unlock()
	m.completed = time.Now()
}

// CompletedSince returns when a Client got PUBACK or PUBCOMP for a message. After PUBREC it may still wait in an outbox.
func (l *Ledger) CompletedSince(m *Message) time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return m.completed
}

// Find returns the message in a packet that a client got. It is nil, and a violation, if nobody has published that.
func (l *Ledger) Find(client string, p *packet.Publish) *Message {
	l.mu.Lock()
	defer l.mu.Unlock()
	if m := l.withPayload(p.Payload); m != nil && m.Topic == string(p.Topic) {
		return m
	}
	l.history.Violate(Protocol, client, "%s gets %.20q on %s, which nobody has published", client, p.Payload, p.Topic)
	return nil
}

func (l *Ledger) withPayload(payload []byte) *Message {
	if n := numberIn(payload); n >= 1 && n <= len(l.messages) && bytes.Equal(payload, l.messages[n-1].Payload()) {
		return l.messages[n-1]
	}
	return nil
}

// HasArrived reports whether any reader has got a message.
func (l *Ledger) HasArrived(m *Message) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(l.readers, func(r *Reader) bool { return r.has(m) })
}

// LastRetained returns for each retained topic the number of the last message that was acknowledged before a time.
func (l *Ledger) LastRetained(before time.Time) map[string]int {
	l.mu.Lock()
	defer l.mu.Unlock()
	last := map[string]int{}
	for _, m := range l.messages {
		if m.Retain && !m.owed.IsZero() && m.owed.Before(before) {
			last[m.Topic] = m.Number
		}
	}
	return last
}

// RetainedTopics returns the topics that may have a retained message, acknowledged or not.
func (l *Ledger) RetainedTopics() map[string]bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	topics := map[string]bool{}
	for s := range l.sources {
		if s.Retain {
			topics[s.Topic] = true
		}
	}
	return topics
}

// AllDelivered returns an error while a reader that is still there lacks a message.
func (l *Ledger) AllDelivered() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range l.readers {
		if r.hasEnded {
			continue
		}
		if list := r.missing(); len(list) > 0 {
			return fmt.Errorf("%s lacks %s, and %d more", r.Name, list[0], len(list)-1)
		}
	}
	return nil
}

// Check reports what is lost, and what should never have arrived. All else is reported when it arrives.
func (l *Ledger) Check() {
	l.mu.Lock()
	defer l.mu.Unlock()
	h := l.history
	for _, r := range l.readers {
		if list := r.missing(); len(list) > 0 {
			m, promise := list[0], NoLoss
			if m.IsWill {
				promise = Wills
			}
			h.ViolateAt(promise, m.owed, append([]string{m.Publisher, r.Name}, r.members...), "%s never gets %s, and %d more", r.Name, m, len(list)-1)
		}
		for _, m := range l.messages {
			if m.isDiscarded && r.has(m) {
				h.ViolateAt(Wills, r.arrival(m), []string{m.Publisher}, "%s gets %s, although its client has sent DISCONNECT", r.Name, m)
			}
		}
	}
}

// CheckStored judges the payloads in a connector's target as it would a subscriber of everything. Each list has its own
// order. It records no violation, so the caller can ask again when more is written.
func (l *Ledger) CheckStored(lists ...[]string) error {
	return l.CheckStoredIn("the target", "#", lists...)
}

// CheckStoredIn is CheckStored for a store that has a name, and gets only the messages of a Topic Filter.
func (l *Ledger) CheckStoredIn(name, filter string, lists ...[]string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := &Reader{Name: name, Filter: filter, QoS: packet.QoS2, ledger: l, from: 1}
	for _, list := range lists {
		r.last = map[stream]int{}
		for _, payload := range list {
			m := l.withPayload([]byte(payload))
			if m == nil {
				return fmt.Errorf("%s has %q, which nobody has published", r.Name, payload)
			}
			if promise, how := r.take(m, &packet.Publish{QoS: m.QoS}, nil); promise != "" {
				return fmt.Errorf("%s: %s has %s %s", promise, r.Name, m, how)
			}
		}
	}
	if list := r.missing(); len(list) > 0 {
		return fmt.Errorf("%s: %s lacks %s, and %d more", NoLoss, r.Name, list[0], len(list)-1)
	}
	return nil
}

// Overflowed returns how many messages the readers with small queues, or on full disks, have not got. Whether a message
// was meant for a queue is not certain if it was sent before SUBACK, or not acknowledged.
func (l *Ledger) Overflowed() (least, most int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range l.readers {
		for _, m := range l.messages {
			if (r.Lossy && !r.Shared || r.mayFindDisksFull(m)) && r.matches(m) && !r.has(m) {
				if most++; r.isOwed(m) && !(r.Lossy && r.Shared) {
					least++
				}
			}
		}
	}
	return least, most
}

// progress returns a number that grows with each acknowledgement and first delivery, and how many messages
// the slowest reader is behind if all readers get everything.
func (l *Ledger) progress() (steps, lag int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range l.readers {
		steps, lag = steps+r.count, max(lag, len(l.messages)-r.count)
	}
	return steps + l.owed, lag
}
