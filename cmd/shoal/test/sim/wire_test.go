package sim

import (
	"cmp"
	"fmt"
	"hash/maphash"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// plainBroker knows what a single broker would: the packets of all connections. It knows nothing of the clients' plans, so it
// judges any habit. This file keeps its records, and plain_test.go has its rules. mu guards all records.
type plainBroker struct {
	w    *world
	seed maphash.Seed

	mu       sync.Mutex
	words    map[wordKey]*word
	topics   map[string][]*word // in the order of sending; a repeat is listed again
	sessions map[string]*plainSession
	wires    []*wire // all that were accepted

	doubts   []doubt
	claims   map[*machine][]time.Time // when its nodes were back from a fence
	heldBack []*word
	// otherQueues are the small queues that are not those of clients.
	otherQueues []smallQueue
}

type wordKey struct {
	topic   string
	payload uint64
}

// word is a message. All packets with its topic and payload count as repeats of it.
type word struct {
	topic, text     string
	number          int   // from 1, in the order of sending
	from            *wire // nil for an operator
	qos             packet.QoS
	retain, isEmpty bool
	isRepeated      bool
	mayExpire       bool
	bytes           int
	sends           int // by its publisher
	sent, acked     time.Time
	// taken is when it and all earlier messages of its connection were answered, so that no full queue can hold it back.
	// heldBack is when its publisher was rejected or found blocked. Both may be zero.
	taken, heldBack time.Time
}

// wire is the servertest.Watcher of one connection.
type wire struct {
	b         *plainBroker
	to        *process
	isLimited bool // its session has a small queue
	roundTrip time.Duration

	client  string
	isClean bool
	session *plainSession // nil before CONNACK
	isEnded bool
	// opened is the time of CONNECT, and accepted that of CONNACK.
	opened, accepted, ended time.Time
	subscribed              time.Time // its last SUBACK

	said      []*word             // in the order of sending
	untaken   []exchange          // from the first one that is not over
	published map[uint16]*word    // that are not answered
	asked     map[uint16][]string // the filters of each SUBSCRIBE that is not answered
	arrivals  []arrival
	lapses    []period // see noteLapse
	unacked   []uint16 // the messages that the client has not answered
}

// exchange is a PUBLISH of a client, or a PUBREL that it repeats, which has no word. id is 0 when it is over.
type exchange struct {
	m  *word
	id uint16
}

// plainSession is what a client has asked for and got since its session began.
type plainSession struct {
	wire          *wire // the latest
	subscriptions map[string]*subscription
	got           map[*word]bool
	last          map[string]*word // by topic
	endings       map[speech]*ending
	newestLive    map[liveStream]*word
	// receipts has the deliveries with QoS 1 and 2, and byID the latest one of each Packet Identifier.
	receipts map[*word]*receipt
	byID     map[uint16]*receipt
	// isOpaque: it has a Shared Subscription, or reads a history.
	isOpaque bool
	// hasAsked: it has sent a SUBSCRIBE, or may have in a part of the session that is forgotten.
	hasAsked bool
	// skipsAnswers: it has answered a message before an earlier one.
	skipsAnswers bool
}

// receipt says how often a session has got a message, and when it sent the last answer to it; zero while one is due.
type receipt struct {
	// awaitsPubrel: the client has answered with PUBREC, and keeps a repeat from its application.
	awaitsPubrel bool
	copies       int
	finished     time.Time
}

type subscription struct {
	qos packet.QoS
	// held is the time of its first SUBACK, zero before. It is owed the words above the number since.
	held  time.Time
	since int
	// renewed is the time of its last SUBACK, which came over askedOn.
	renewed time.Time
	askedOn *wire
	// replaysAfter: the words up to this number may have been queued before its last SUBSCRIBE asked for retained ones.
	replaysAfter int
}

// speech is the messages of one connection to one topic.
type speech struct {
	topic string
	from  *wire
}

// ending is how a speech ends for one session so far.
type ending struct {
	newest, last *word
	// These describe the first delivery of newest.
	newestQoS packet.QoS
	newestAt  time.Time
	// These describe the delivery of last.
	at                      time.Time
	isRetained, isRedeliver bool
	qos1RepeatedOn          *wire // nil unless it was a repeat with QoS 1
}

func newPlainBroker(w *world) *plainBroker {
	return &plainBroker{
		w: w, seed: maphash.MakeSeed(), words: map[wordKey]*word{}, topics: map[string][]*word{}, sessions: map[string]*plainSession{},
		claims: map[*machine][]time.Time{},
	}
}

func (b *plainBroker) with(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
}

func (b *plainBroker) newWire(to *process, isLimited bool, roundTrip time.Duration) *wire {
	return &wire{b: b, to: to, isLimited: isLimited, roundTrip: roundTrip, published: map[uint16]*word{}, asked: map[uint16][]string{}}
}

func (b *plainBroker) keyOf(p *packet.Publish) wordKey {
	return wordKey{string(p.Topic), maphash.Bytes(b.seed, p.Payload)}
}

// say records a message. The caller holds mu.
func (b *plainBroker) say(from *wire, p *packet.Publish) *word {
	key := b.keyOf(p)
	m := b.words[key]
	if m != nil {
		m.isRepeated = true
	} else {
		m = &word{
			topic: key.topic, text: servertest.Show(p), number: len(b.words) + 1, from: from, qos: p.QoS, retain: p.Retain,
			isEmpty: len(p.Payload) == 0, mayExpire: p.HasExpiry, bytes: len(p.Topic) + len(p.Payload), sent: time.Now(),
		}
		b.words[key] = m
	}
	m.sends++
	b.topics[m.topic] = append(b.topics[m.topic], m)
	return m
}

// accept records an acknowledgement. The caller holds mu.
func (m *word) accept() {
	if m.acked.IsZero() {
		m.acked = time.Now()
	}
}

func (m *word) String() string { return fmt.Sprintf("[%s]", strings.TrimPrefix(m.text, "PUBLISH ")) }

func (m *word) writer() string {
	if m.from == nil {
		return ""
	}
	return m.from.client
}

func (x *wire) Sent(p packet.Packet) {
	x.b.mu.Lock()
	defer x.b.mu.Unlock()
	switch p := p.(type) {
	case *packet.Connect:
		x.client, x.isClean, x.opened = p.ClientID, p.CleanStart, time.Now()
		if p.Version == packet.V5 {
			x.isClean = !p.HasSessionExpiry || p.SessionExpiry == 0
		}
	case *packet.Publish:
		m := x.b.say(x, p)
		x.published[p.PacketID], x.said, x.untaken = m, append(x.said, m), append(x.untaken, exchange{m, p.PacketID})
		m.taken = time.Time{}
		x.finish(0)
	case *packet.Subscribe:
		for _, asked := range p.Subscriptions {
			x.asked[p.PacketID] = append(x.asked[p.PacketID], asked.Filter)
			x.session.ask(asked)
		}
	case *packet.Unsubscribe:
		for _, filter := range p.Filters {
			delete(x.session.subscriptions, filter)
		}
	case *packet.Ack:
		if i := slices.Index(x.unacked, p.PacketID); i >= 0 && (p.Type == packet.TypePuback || p.Type == packet.TypePubrec) {
			x.session.skipsAnswers = x.session.skipsAnswers || i > 0
			x.unacked = slices.Delete(x.unacked, i, i+1)
		}
		x.noteAnswer(p)
	}
}

// noteAnswer records an acknowledgement that the client sends.
func (x *wire) noteAnswer(p *packet.Ack) {
	switch {
	case x.session == nil:
	case p.Type == packet.TypePubrel:
		if !slices.ContainsFunc(x.untaken, func(e exchange) bool { return e.id == p.PacketID }) {
			x.untaken = append(x.untaken, exchange{id: p.PacketID})
		}
	case x.session.byID[p.PacketID] == nil:
	case p.Type == packet.TypePubrec:
		x.session.byID[p.PacketID].awaitsPubrel = !p.Code.Failed()
	default:
		x.session.byID[p.PacketID].finished = time.Now()
	}
}

// finish records the end of the client's exchange with a Packet Identifier.
func (x *wire) finish(id uint16) {
	if i := slices.IndexFunc(x.untaken, func(e exchange) bool { return e.id == id }); i >= 0 {
		x.untaken[i].id = 0
	}
	for ; len(x.untaken) > 0 && x.untaken[0].id == 0; x.untaken = x.untaken[1:] {
		if m := x.untaken[0].m; m != nil {
			m.taken = time.Now()
		}
	}
}

func (x *wire) Received(p packet.Packet) {
	b := x.b
	b.mu.Lock()
	defer b.mu.Unlock()
	switch p := p.(type) {
	case *packet.Connack:
		if !p.Code.Failed() {
			x.open(p.SessionPresent)
		}
	case *packet.Publish:
		if p.QoS > 0 {
			x.unacked = append(x.unacked, p.PacketID)
		}
		if m := b.words[b.keyOf(p)]; m != nil && x.session != nil { // Wills, replays of histories and the like are unknown
			x.arrivals = append(x.arrivals, arrival{m, time.Now(), x.dueSince(m, p)})
			if x.session.take(m, p); !p.Retain {
				x.noteLive(m, p)
			}
		}
	case *packet.Ack:
		if p.Type == packet.TypePuback || p.Type == packet.TypePubcomp || p.Type == packet.TypePubrec && p.Code.Failed() {
			x.finish(p.PacketID)
		}
		if p.Type == packet.TypePubrel && x.session != nil && x.session.byID[p.PacketID] != nil {
			x.session.byID[p.PacketID].awaitsPubrel = false
		}
		if m := x.published[p.PacketID]; m != nil && (p.Type == packet.TypePuback || p.Type == packet.TypePubrec) {
			if delete(x.published, p.PacketID); !p.Code.Failed() {
				m.accept()
			}
		}
	case *packet.Suback:
		x.subscribed = time.Now()
		for i, filter := range x.asked[p.PacketID] {
			if s := x.session.subscriptions[filter]; s != nil && i < len(p.Codes) && !p.Codes[i].Failed() {
				s.grant(x, len(b.words))
			}
		}
		delete(x.asked, p.PacketID)
	}
}

// dueSince returns arrival.due. A retained message may be much older than the replay that brings it.
func (x *wire) dueSince(m *word, p *packet.Publish) time.Time {
	switch {
	case p.QoS == packet.QoS0:
		return time.Time{}
	case p.Retain:
		return latest(m.sent, x.subscribed)
	}
	return m.sent
}

func (x *wire) Ended() { x.b.with(func() { x.isEnded, x.ended = true, time.Now() }) }

// open gives an accepted connection its session. After a command of the operator, a session that is present may be one that
// an unanswered CONNECT has created, so what was known of it is forgotten.
func (x *wire) open(isPresent bool) {
	s := x.b.sessions[x.client]
	if s == nil || !isPresent || x.b.w.mayBeDeleted(x.client) {
		s = &plainSession{
			subscriptions: map[string]*subscription{}, got: map[*word]bool{}, last: map[string]*word{}, endings: map[speech]*ending{}, hasAsked: isPresent,
			newestLive: map[liveStream]*word{}, receipts: map[*word]*receipt{}, byID: map[uint16]*receipt{},
		}
		x.b.sessions[x.client] = s
	}
	s.wire, x.session, x.accepted = x, s, time.Now()
	x.b.wires = append(x.b.wires, x)
}

func (s *plainSession) ask(asked packet.Subscription) {
	sub := s.subscriptions[asked.Filter]
	if sub == nil {
		sub = &subscription{qos: asked.QoS}
		s.subscriptions[asked.Filter] = sub
	}
	if s.hasAsked {
		sub.replaysAfter = math.MaxInt
	}
	s.hasAsked, s.isOpaque = true, s.isOpaque || strings.HasPrefix(asked.Filter, "$")
}

func (s *subscription) grant(x *wire, words int) {
	if s.held.IsZero() {
		s.held, s.since = time.Now(), words
	}
	s.renewed, s.askedOn, s.replaysAfter = time.Now(), x, min(s.replaysAfter, words)
}

func (s *plainSession) take(m *word, p *packet.Publish) {
	key := speech{m.topic, m.from}
	e := s.endings[key]
	if e == nil {
		e = &ending{}
		s.endings[key] = e
	}
	if e.newest == nil || m.number > e.newest.number {
		e.newest, e.newestQoS, e.newestAt = m, p.QoS, time.Now()
	}
	r := s.receipts[m]
	isDiscarded := r != nil && r.awaitsPubrel && p.QoS == packet.QoS2 && s.byID[p.PacketID] == r
	// Behind a repeat with QoS 1, the broker has sent the newest message last, which is all that it can do.
	if !isDiscarded || qos2IsTakenOnce.If(m == e.newest && e.qos1RepeatedOn == s.wire) {
		e.last, e.at, e.isRetained, e.isRedeliver, e.qos1RepeatedOn = m, time.Now(), p.Retain, p.Dup, nil
		if p.Dup && p.QoS == packet.QoS1 {
			e.qos1RepeatedOn = s.wire
		}
		s.got[m], s.last[m.topic] = true, m
	}
	if p.QoS > packet.QoS0 {
		r = cmp.Or(r, &receipt{})
		s.receipts[m], s.byID[p.PacketID], r.copies, r.finished = r, r, r.copies+1, time.Time{}
	}
}

// owes reports whether a subscription must store a message for a client that is away.
func (s *subscription) owes(m *word) bool {
	return min(s.qos, m.qos) > packet.QoS0 && !s.held.IsZero() && m.number > s.since
}

// matching returns the subscriptions of a topic.
func (s *plainSession) matching(name string) (list []*subscription) {
	for filter, sub := range s.subscriptions {
		if topic.MatchOne(filter, name) {
			list = append(list, sub)
		}
	}
	return list
}

// connection returns the open connection of a client, or nil.
func (b *plainBroker) connection(client string) (x *wire) {
	b.with(func() {
		if s := b.sessions[client]; s != nil && !s.wire.isEnded {
			x = s.wire
		}
	})
	return x
}

func (x *wire) isOpen() (is bool) {
	x.b.with(func() { is = !x.isEnded })
	return is
}
