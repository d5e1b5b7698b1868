package sim

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/topic"
)

// ledger has every message of a run, and who got it. mu guards it, its messages and its readers.
type ledger struct {
	*history
	mu       sync.Mutex
	topics   map[string][]*message // by number, from 1
	messages []*message
	readers  []*reader
}

// message is a published message or a Will. Its payload begins with its number.
type message struct {
	topic     string
	number    int
	qos       packet.QoS
	retain    bool
	publisher string
	isWill    bool

	sent    time.Time
	via     *conn     // the connection over which it was sent, nil if there were several
	owed    time.Time // when it was acknowledged, or the Will became certain; zero if not
	refused bool
	// mayBeLate: its publisher has sent it again, and may have missed a refusal for lack of disk space. Later
	// messages may then have overtaken it (docs/guarantees.md#order).
	mayBeLate bool

	forbidden string // why it must not arrive, if so
}

func (m *message) String() string { return fmt.Sprintf("%s #%d (QoS %d)", m.topic, m.number, m.qos) }

// reader is a subscription, or all members of a Shared Subscription.
type reader struct {
	name    string
	clients []string
	filter  string
	qos     packet.QoS
	shared  bool
	lossy   bool // it may miss any message: its queue is small, or a member is transient

	since time.Time // its SUBACK, zero before
	ended bool      // it was transient, and its connection has ended
	got   map[*message]*receipt
	last  map[stream]*message
}

type receipt struct {
	first time.Time
	live  int // how often it came without RETAIN
}

// stream is messages that have an order. With QoS 0 they share the connections of both clients.
type stream struct {
	topic    string
	from, to *conn
}

func newLedger(h *history) *ledger { return &ledger{history: h, topics: map[string][]*message{}} }

// with calls f with mu held.
func (l *ledger) with(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f()
}

// newMessage gives m the next number of its topic.
func (l *ledger) newMessage(m message) *message {
	l.mu.Lock()
	defer l.mu.Unlock()
	m.number, m.sent = len(l.topics[m.topic])+1, time.Now()
	l.topics[m.topic], l.messages = append(l.topics[m.topic], &m), append(l.messages, &m)
	return &m
}

func (l *ledger) newReader(r reader) *reader {
	l.mu.Lock()
	defer l.mu.Unlock()
	r.got, r.last = map[*message]*receipt{}, map[stream]*message{}
	l.readers = append(l.readers, &r)
	return &r
}

func (m *message) payload(padding int) []byte {
	return []byte(strconv.Itoa(m.number) + " " + strings.Repeat("x", padding))
}

// find returns the message in a packet that a client got. It is nil if nobody has published that.
func (l *ledger) find(client string, p *packet.Publish) *message {
	l.mu.Lock()
	defer l.mu.Unlock()
	text, padding, _ := strings.Cut(string(p.Payload), " ")
	list := l.topics[string(p.Topic)]
	if n, _ := strconv.Atoi(text); n >= 1 && n <= len(list) && strings.Trim(padding, "x") == "" {
		return list[n-1]
	}
	l.violate(protocol, client, "%s gets %.20q on %s, which nobody has published", client, p.Payload, p.Topic)
	return nil
}

// received records a delivery over a connection, and checks all that can be known at once.
func (l *ledger) received(r *reader, to *conn, p *packet.Publish) {
	m := l.find(to.client, p)
	if m == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	violate := func(promise, format string, args ...any) {
		l.violateAt(promise, time.Now(), []string{to.client, m.publisher}, "%s gets %s "+format, append([]any{r.name, m}, args...)...)
	}
	if !r.matches(m) || p.QoS != min(m.qos, r.qos) {
		violate(protocol, "with QoS %d, for %s with QoS %d", p.QoS, r.filter, r.qos)
	}
	isRepeat := r.got[m] != nil
	if !isRepeat {
		r.got[m] = &receipt{first: time.Now()}
	}
	if p.Retain {
		return
	}
	if r.got[m].live++; r.got[m].live > 1 {
		// Only QoS 1 may come twice. A publisher may also repeat it for subscribers with QoS 0.
		if p.QoS != packet.QoS1 && m.qos != packet.QoS1 {
			violate(exactlyOnce, "again, first at %s", l.clock(r.got[m].first))
		}
		return
	}
	if isRepeat && m.qos == packet.QoS1 { // it came with RETAIN, and its publisher has sent it again
		return
	}
	s := stream{topic: m.topic}
	if p.QoS == packet.QoS0 {
		s.from, s.to = m.via, to
	}
	if r.shared || m.isWill || m.mayBeLate || !r.covers(m) || p.QoS == packet.QoS0 && m.via == nil {
		return
	}
	if last := r.last[s]; last != nil && last.number > m.number {
		violate(inOrder, "after #%d", last.number)
	} else {
		r.last[s] = m
	}
}

func (r *reader) matches(m *message) bool { return topic.MatchOne(r.filter, m.topic) }

// covers reports whether a message was sent for the subscription, after its SUBACK.
func (r *reader) covers(m *message) bool {
	return !r.since.IsZero() && m.sent.After(r.since) && r.matches(m)
}

// missing returns the acknowledged messages that a reader should have and has not. Of a transient session that
// has ended, these are the ones that later messages have overtaken.
func (r *reader) missing(all []*message) (list []*message) {
	if r.lossy || r.qos == packet.QoS0 {
		return nil
	}
	for _, m := range all {
		last := r.last[stream{topic: m.topic}]
		if !m.owed.IsZero() && r.got[m] == nil && r.covers(m) && (!r.ended || !m.mayBeLate && last != nil && last.number > m.number) {
			list = append(list, m)
		}
	}
	return list
}

func (l *ledger) hasArrived(m *message) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(l.readers, func(r *reader) bool { return r.got[m] != nil })
}

// allDelivered returns an error while a reader lacks a message.
func (l *ledger) allDelivered() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range l.readers {
		if list := r.missing(l.messages); len(list) > 0 && !r.ended {
			return fmt.Errorf("%s lacks %s", r.name, list[0])
		}
	}
	return nil
}

// check reports what is lost, and what should never have arrived.
func (l *ledger) check() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range l.readers {
		if list := r.missing(l.messages); len(list) > 0 {
			m, promise := list[0], noLoss
			if m.isWill {
				promise = wills
			}
			l.violateAt(promise, m.owed, append([]string{m.publisher}, r.clients...), "%s never gets %s, sent at %s, and %d more", r.name, m, l.clock(m.sent), len(list)-1)
		}
		for m, got := range r.got {
			if m.forbidden != "" {
				l.violateAt(wills, got.first, []string{m.publisher}, "%s gets %s, although %s", r.name, m, m.forbidden)
			}
		}
	}
}

// lastRetained returns the number of the last acknowledged message of each retained topic, before a time.
func (l *ledger) lastRetained(before time.Time) map[string]int {
	l.mu.Lock()
	defer l.mu.Unlock()
	last := map[string]int{}
	for _, m := range l.messages {
		if m.retain && !m.owed.IsZero() && m.owed.Before(before) {
			last[m.topic] = m.number
		}
	}
	return last
}
