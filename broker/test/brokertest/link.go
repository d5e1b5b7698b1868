package brokertest

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/shoalmq/shoal/broker/session"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// link is the session.Link of one connection.
type link struct {
	cluster *Cluster
	client  string
	sink    session.Sink
	window  int
	durable *durable // nil for a transient session
	closed  bool
}

var _ session.Link = (*link)(nil)

// begin locks mu and checks that the connection is open. For calls that use the session, the
// connection must also own it.
func (l *link) begin(op Op) error {
	l.cluster.mu.Lock()
	switch {
	case l.closed:
		return session.ErrClosed
	case op != Publish && op != Retain && l.cluster.owners[l.client] != l:
		return session.ErrNotOwner
	}
	return l.cluster.begin(op)
}

// finish is Cluster.finish for a done function that a closed Link does not call.
func (l *link) finish(op Op, open bool, done func()) {
	l.cluster.finish(op, func() {
		l.cluster.mu.Lock()
		closed := l.closed
		l.cluster.mu.Unlock()
		if !closed || !open {
			done()
		}
	})
}

// Publish is part of session.Link.
func (l *link) Publish(m *shoalpb.Message, done func(error)) {
	err := l.begin(Publish)
	if err == nil {
		l.cluster.mu.Unlock()
		l.cluster.route(m)
		l.cluster.mu.Lock()
	}
	l.finish(Publish, !errors.Is(err, session.ErrClosed), func() { done(err) })
}

// IsPublishing is part of session.Link. Each message is routed before its call returns.
func (l *link) IsPublishing() bool { return false }

// Bypassed is part of session.Link.
func (l *link) Bypassed() {}

// Follow is part of session.Link.
func (l *link) Follow(m *shoalpb.Message, routed func(), done func(error)) (congested bool) {
	congested = l.cluster.PublishQoS0(m)
	routed()
	done(nil)
	return congested
}

// Hold is part of session.Link. There are no Wills of earlier connections.
func (l *link) Hold(*shoalpb.Message) bool { return false }

// Pass is part of session.Link. It returns PassedNot for a message that durable sessions or
// members of Shared Subscriptions might get. Nobody may keep the message, so it is cleared after
// the call.
func (l *link) Pass(m *shoalpb.Message, later session.Publisher, token session.Token) session.Passed {
	shared := len(l.cluster.picks(m.Topic)) > 0
	err := l.begin(Publish)
	_, held := l.cluster.held[Publish]
	if err != nil || held && later == nil || shared || m.Retain || len(l.cluster.sessions) > 0 {
		l.cluster.mu.Unlock()
		return session.PassedNot
	}
	l.cluster.messages = append(l.cluster.messages, shoalpb.Clone(m))
	l.cluster.mu.Unlock()
	borrowed := shoalpb.Clone(m)
	l.cluster.deliver(borrowed)
	clear(borrowed.Payload)
	clear(borrowed.Properties)
	if later == nil {
		return session.PassedOn
	}
	l.cluster.mu.Lock()
	l.finish(Publish, true, func() { later.Answered([]session.Token{token}, nil) })
	return session.PassedLater
}

// Received is part of session.Link.
func (l *link) Received(id uint16, _ bool, m *shoalpb.Message, done func(error)) {
	err := l.begin(Received)
	if err == nil && !l.durable.ids[id] {
		l.durable.ids[id] = true
		l.cluster.mu.Unlock()
		l.cluster.route(m)
		l.cluster.mu.Lock()
	}
	l.finish(Received, !errors.Is(err, session.ErrClosed), func() { done(err) })
}

// Released is part of session.Link.
func (l *link) Released(id uint16, done func(bool, error)) {
	err := l.begin(Released)
	known := false
	if err == nil {
		known = l.durable.ids[id]
		delete(l.durable.ids, id)
	}
	l.finish(Released, !errors.Is(err, session.ErrClosed), func() { done(known, err) })
}

// Subscribe is part of session.Link.
func (l *link) Subscribe(subs []*shoalpb.Subscription, done func([]bool, error)) {
	err := l.begin(Subscribe)
	var existed []bool
	if err == nil {
		for _, s := range subs {
			_, known := l.durable.subs[s.Filter]
			existed = append(existed, known)
			l.durable.subs[s.Filter] = s
			if s.RetainHandling == 0 || s.RetainHandling == 1 && !known {
				l.cluster.replay(l.durable, s)
			}
		}
	}
	if err == nil { // before SUBACK, because a real shard may do so too
		l.cluster.mu.Unlock()
		l.cluster.pump([]*durable{l.durable})
		l.cluster.mu.Lock()
	}
	l.cluster.finish(Subscribe, func() { done(existed, err) })
}

// Unsubscribe is part of session.Link.
func (l *link) Unsubscribe(filters []string, done func([]bool, error)) {
	err := l.begin(Unsubscribe)
	var existed []bool
	if err == nil {
		for _, f := range filters {
			_, known := l.durable.subs[f]
			existed = append(existed, known)
			delete(l.durable.subs, f)
		}
	}
	l.cluster.finish(Unsubscribe, func() { done(existed, err) })
}

// Ack is part of session.Link.
func (l *link) Ack(seq uint64) {
	if l.begin("Ack") != nil {
		l.cluster.mu.Unlock()
		return
	}
	l.durable.finish(seq)
	l.cluster.mu.Unlock()
	l.cluster.pump([]*durable{l.durable})
}

// Expired is part of session.Link.
func (l *link) Expired(seq uint64) {
	l.cluster.mu.Lock()
	l.cluster.expired = append(l.cluster.expired, seq)
	l.cluster.mu.Unlock()
	l.Ack(seq)
}

// Refused, Denied and TooLarge are part of session.Link. This cluster counts no losses.
func (l *link) Refused(seq uint64)  { l.Ack(seq) }
func (l *link) Denied(seq uint64)   { l.Ack(seq) }
func (l *link) TooLarge(seq uint64) { l.Ack(seq) }

// SetWindow, SetShareWindow and SetLoan are part of session.Link. A queue keeps its first window, and has no limits.
func (*link) SetWindow(uint16)      {}
func (*link) SetShareWindow(uint16) {}
func (*link) SetLoan(uint16)        {}

// AskAbsent is part of session.Link. No entry is ever on its way.
func (*link) AskAbsent(seq uint64, absent func(seq uint64)) { absent(seq) }

// InspectQueue is part of session.Link. One page has all topics.
func (l *link) InspectQueue(_ context.Context, topicsAfter *uint64) (session.QueueFacts, error) {
	l.cluster.mu.Lock()
	defer l.cluster.mu.Unlock()
	facts := session.QueueFacts{Subscriptions: slices.Collect(maps.Values(l.durable.subs)), CanPassOn: func(string) bool { return true }}
	if topicsAfter != nil {
		facts.Topics = &shoalpb.QueueTopics{Last: *topicsAfter}
		for _, e := range l.durable.queue {
			if e.Seq > *topicsAfter {
				facts.Topics.Names, facts.Topics.Last = append(facts.Topics.Names, e.Message.Topic), e.Seq
			}
		}
	}
	return facts, nil
}

// PassOn is part of session.Link.
func (l *link) PassOn(d *session.Delivery, _ func() bool) {
	l.cluster.mu.Lock()
	l.cluster.passedOn = append(l.cluster.passedOn, *d)
	l.cluster.mu.Unlock()
	if d.Seq > 0 {
		l.Ack(d.Seq)
	}
}

// Retain is part of session.Link.
func (l *link) Retain(m *shoalpb.Message, done func()) {
	err := l.begin(Retain)
	if err == nil {
		l.cluster.retain(m)
	}
	l.finish(Retain, !errors.Is(err, session.ErrClosed), done)
}

// Release is part of session.Link.
func (l *link) Release(seq uint64, done func(error)) {
	err := l.begin(Release)
	if err == nil {
		for i := range l.durable.queue {
			if l.durable.queue[i].Seq == seq {
				l.durable.queue[i].Released = true
			}
		}
	}
	l.finish(Release, !errors.Is(err, session.ErrClosed), func() { done(err) })
}

// Sent is part of session.Link.
func (l *link) Sent(seq uint64) {
	l.cluster.mu.Lock()
	d := l.durable
	if d.owner == l {
		d.reports = slices.DeleteFunc(d.reports, func(report uint64) bool { return report <= seq })
	}
	l.cluster.mu.Unlock()
	l.cluster.pump([]*durable{d})
}

// JudgeWill is part of session.Link. This cluster publishes no Wills.
func (*link) JudgeWill(bool) {}

// Fetch is part of session.Link.
func (l *link) Fetch() {
	l.cluster.mu.Lock()
	d := l.durable
	if d == nil || d.owner != l {
		l.cluster.mu.Unlock()
		return
	}
	d.fetching = true
	isEmpty := len(d.queue) == 0
	l.cluster.mu.Unlock()
	if isEmpty {
		l.sink.Deliver(nil)
	}
	l.cluster.pump([]*durable{d})
}

// Close is part of session.Link.
func (l *link) Close(r session.CloseRequest) {
	c := l.cluster
	c.mu.Lock()
	defer c.mu.Unlock()
	if l.closed {
		return
	}
	l.closed = true
	c.links--
	c.closes = append(c.closes, r)
	if c.owners[l.client] != l {
		return
	}
	delete(c.owners, l.client)
	d := l.durable
	if d == nil {
		return
	}
	d.owner, d.fetching = nil, false
	if r.SentHi != nil { // what was not sent is new to the next connection
		d.sentHi = min(d.sentHi, max(*r.SentHi, d.opened))
	}
	if r.ExpirySeconds != nil {
		d.expires = *r.ExpirySeconds != 0
	}
	if !d.expires && c.sessions[l.client] == d {
		delete(c.sessions, l.client)
	}
}
