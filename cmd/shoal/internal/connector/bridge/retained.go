package bridge

import (
	"hash/maphash"
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// refresh subscribes again on each connection, because brokers do not queue retained messages of QoS 0. It waits until the
// backlogs have crossed: a retained message would overtake them, and then be replaced by an older one.
type refresh struct {
	// interval is longer than a pause within a backlog. timer is nil while nothing waits for it.
	interval time.Duration
	timer    <-chan time.Time
	// isBusy: a message of QoS 1 or 2 has come in this interval.
	isBusy bool
	// wasEarly: there has been a refresh without a pause, so another follows at the first one.
	wasEarly bool
	// liveTopics has the hashes of the topics on which retained messages of QoS 1 have come before that. Their copies may be
	// behind a backlog, and a repeat is better than a loss.
	liveTopics map[uint64]bool
}

// replay recognizes the retained messages that follow a SUBACK and that this cluster has already. With Retain As Published
// they look like live ones, so it takes at most one for each topic, and only for a short time.
type replay struct {
	// values has this cluster's retained messages whose topics have not come yet, by the hash of the topic.
	values map[uint64]retainedValue
	// exactlyOnce has the Topic Filters of the rules that have brought one of them with QoS 2.
	exactlyOnce []string
	// reading counts the Topic Filters that are being read into values.
	reading int
	// isAsked: the open SUBSCRIBE asks for retained messages. expected has the granted filters that did.
	isAsked  bool
	expected section.Routes
	// quietIntervals counts those of refresh in which no topic of values has come.
	quietIntervals int
}

type retainedValue struct {
	payload uint64 // a hash
	// goesOut: it was published here, and a rule of out matches it.
	goesOut bool
	// hasChanged: the topic has come with another payload.
	hasChanged bool
}

// expect is called when a subscription is granted.
func (r *replay) expect(filter string) {
	if r.isAsked {
		r.expected, r.quietIntervals = append(r.expected, section.Route{Filter: filter}), 0
	}
}

// refreshTimer returns the channel after which continueRefresh is to be called, or nil.
func (c *connection) refreshTimer() <-chan time.Time {
	if c.refresh.timer == nil && c.isReady && (c.replay != nil || len(c.setup.toRefresh) > 0) {
		c.refresh.timer = time.After(c.refresh.interval)
	}
	return c.refresh.timer
}

// continueRefresh ends the replay or begins the refresh, if it is time for that.
func (c *connection) continueRefresh() {
	s, isBusy := &c.setup, c.refresh.isBusy || len(c.replies) > 0
	c.refresh.timer, c.refresh.isBusy = nil, false
	if r := c.replay; r != nil {
		if r.reading > 0 || s.request.answer != 0 || c.isInputFull() {
			return
		}
		if r.quietIntervals++; r.quietIntervals <= replayIntervals && len(r.values) > 0 && len(r.expected) > 0 {
			return
		}
		c.replay = nil
	}
	if isBusy && (c.refresh.wasEarly || time.Since(c.began) < maxRefreshDelay) || c.hasTwoWayBacklog() {
		return
	}
	for _, filter := range s.toRefresh {
		delete(s.subscribed, filter)
	}
	if s.isDue, c.refresh.wasEarly = true, isBusy; !isBusy {
		s.toRefresh, c.refresh.liveTopics = nil, nil
	}
}

// hasTwoWayBacklog reports whether the queue may have newer values for topics that a refresh would bring.
func (c *connection) hasTwoWayBacklog() bool {
	return c.next < len(c.pending) && slices.ContainsFunc(c.out, func(out section.Route) bool {
		return slices.ContainsFunc(c.in, func(in section.Route) bool { return topic.Intersects(out.OtherFilter(), in.Filter) })
	})
}

// beginReplay begins to read what this cluster has of the retained messages that subscriptions will bring.
func (c *connection) beginReplay(subscriptions section.Routes) {
	c.replay = &replay{values: map[uint64]retainedValue{}}
	for _, in := range c.in {
		if slices.ContainsFunc(subscriptions, func(s section.Route) bool { return topic.Intersects(s.Filter, in.Filter) }) {
			c.replay.reading++
			c.readRetained(c.replay, in, session.RetainedCursor{})
		}
	}
}

// readRetained reads the pages from a cursor on. A value that it cannot read is only published once more.
func (c *connection) readRetained(r *replay, in section.Route, from session.RetainedCursor) {
	var page session.RetainedPage
	done := c.mailbox.expect(func(err error) error {
		for _, m := range page.Messages {
			if m.Qos == 2 && m.Publisher == c.session.Client() && !slices.Contains(r.exactlyOnce, in.Filter) {
				r.exactlyOnce = append(r.exactlyOnce, in.Filter)
			}
			key := maphash.String(seed, m.Topic)
			if _, isNewer := r.values[key]; !isNewer {
				r.values[key] = retainedValue{payload: maphash.Bytes(seed, m.Payload), goesOut: m.Publisher != c.session.Client() && c.out.Match(m.Topic)}
			}
		}
		if err == nil && !page.Next.Done && len(r.values) < maxReplayValues && c.replay == r {
			c.readRetained(r, in, page.Next)
		} else {
			r.reading, c.setup.isDue = r.reading-1, true
		}
		return nil
	})
	c.session.ReadRetained(in.OtherFilter(), from, func(messages []*shoalpb.Message, next session.RetainedCursor, err error) {
		page = session.RetainedPage{Messages: messages, Next: next}
		done(err)
	})
}

// skipsRefresh reports whether a filter must not be refreshed, because copies look like new messages. Those of QoS 2 could be
// doubled. Those that have expired here would come to life again, because the other broker still has them.
func (c *connection) skipsRefresh(filter string) bool {
	if !c.isReady || !c.connack.SessionPresent {
		return false
	}
	switch {
	case slices.ContainsFunc(c.replay.exactlyOnce, func(f string) bool { return topic.Intersects(f, filter) }):
		c.warn("a bridge does not fetch retained messages that it has missed, because that could double those of QoS 2", "topic", filter,
			"remedy", "give the topics of QoS 0 a rule of their own, or set no-retained-refresh")
	case slices.ContainsFunc(c.in, func(in section.Route) bool {
		return topic.Intersects(in.Filter, filter) && c.session.LimitsExpiry(in.OtherFilter())
	}):
		c.warn("a bridge does not fetch retained messages that it has missed, because that could repeat those that message-expiry has ended", "topic", filter,
			"remedy", "give the topics that do not expire a rule of their own, or set no-retained-refresh")
	default:
		return false
	}
	return true
}

// mayBeOfBacklog fills liveTopics until an early refresh, and then reports whether p is on one of them.
func (c *connection) mayBeOfBacklog(p *packet.Publish) bool {
	if !p.Retain || p.QoS != packet.QoS1 || len(c.setup.toRefresh) == 0 {
		return false
	}
	f, key := &c.refresh, maphash.Bytes(seed, p.Topic)
	if f.liveTopics == nil {
		f.liveTopics = map[uint64]bool{}
	}
	if !f.wasEarly && len(f.liveTopics) < maxReplayValues {
		f.liveTopics[key] = true
	}
	return f.wasEarly && f.liveTopics[key]
}

// isReplayed reports whether a message of the other broker is a retained one that this cluster has, or is about to replace.
func (c *connection) isReplayed(p *packet.Publish) bool {
	r, mayBeLive := c.replay, c.mayBeOfBacklog(p)
	if r == nil || !p.Retain {
		return false
	}
	name, _, err := c.in.Translate(string(p.Topic))
	if err != nil {
		return false
	}
	key, payload := maphash.String(seed, name), maphash.Bytes(seed, p.Payload)
	have, isKnown := r.values[key]
	if !r.expected.Match(string(p.Topic)) {
		if isKnown || len(r.values) < maxReplayValues {
			r.values[key] = retainedValue{payload: payload}
		}
		return false
	}
	if !isKnown {
		return false
	}
	if delete(r.values, key); !have.hasChanged {
		r.quietIntervals = 0
	}
	if payload == have.payload {
		return !mayBeLive && (!p.HasExpiry || p.QoS > packet.QoS0) // a missed message may have renewed it
	}
	// Otherwise the brokers would swap their values.
	c.takeEntries()
	if e := c.lastRetained[name]; have.goesOut && (c.copiesRetained || e != nil && !e.isFinished) {
		return true
	}
	if p.QoS == packet.QoS2 && c.connack.SessionPresent { // it was queued, so its copy may still follow
		r.values[key] = retainedValue{payload: payload, hasChanged: true}
	}
	return false
}

// awaitsReplay reports whether an outgoing entry has to wait for the other broker's retained message of its topic. That one
// is then known to be the older.
func (c *connection) awaitsReplay(e *entry) bool {
	if c.replay == nil || e.retainedTopic == "" {
		return false
	}
	_, isKnown := c.replay.values[maphash.String(seed, e.retainedTopic)]
	return isKnown || c.replay.reading > 0
}
