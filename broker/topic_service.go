package broker

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/internal/memory"
	"github.com/shoalmq/shoal/broker/internal/permits"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/broker/transport"
)

// This file serves a client whose Identity has an access.TopicService. A PUBLISH or SUBSCRIBE without an answer is pending
// (order.go). If the service fails, the connection ends and the packet is not acknowledged, because an MQTT 3 client
// could not tell a denial from a success. Package permits decides what to ask, and when.

const (
	// maxLookahead is for how many pending packets the service is asked at the same time.
	maxLookahead = 256
	// queueRetryInterval is how often a queue that waits for the service is tried, because a failed question rests.
	queueRetryInterval = time.Second
	// reasonServiceFails has no details, because the client reads it. The log and the cluster's health have them.
	reasonServiceFails = "the HTTP back end does not say what this client may do"
)

// topicService is a connection's use of its access.TopicService. The connection's lock guards the fields that change.
type topicService struct {
	access.TopicService
	client *access.Client
	cache  *permits.Cache
	ctx    context.Context // ends after the last pending packet
	cancel context.CancelFunc
	// answered is signalled after each request, for CONNECT.
	answered chan struct{}
	bytes    int // in the connection's account
	next     nextPacket
	// hasDiscarded: pending packets were discarded, so next may be about one of them.
	hasDiscarded bool
	// queueWaits: the queue has lately waited for an answer, and its timer runs.
	queueWaits bool
	// hasDeniedWill is what the shard was last told: see reportWillAnswer.
	hasDeniedWill bool
}

// nextPacket is what the service has said about the packet that is handled next. The packet handler takes it without the
// lock: while one runs, nobody else calls mayHandle.
type nextPacket struct {
	// verdict keeps its error, so that no later packet overtakes the one that has failed.
	verdict permits.Verdict
	request *permits.Request // for SUBSCRIBE
}

// useTopicService makes the connection ask the service of its client, and returns the permissions that result. The service
// and its cache have the client's own names, such as ownID.
func (c *conn) useTopicService(q *connectRequest, ownID string, rules *access.Permissions) *access.Permissions {
	if q.identity == nil || q.identity.Topics == nil {
		return rules
	}
	s := &topicService{
		TopicService: q.identity.Topics, client: &access.Client{ID: ownID, Identity: q.identity, Peer: c.remotePeer()},
		cache: permits.New(q.identity.Topics.TopicTimes()), answered: make(chan struct{}, 1),
	}
	s.ctx, s.cancel = context.WithCancel(context.Background()) // a node that stops still serves its last clients
	c.io.Lock()
	defer c.unlock()
	if c.service = s; c.phase.Load() >= phaseClosing {
		s.cancel()
	}
	return s.restrict(rules)
}

// restrict returns permissions that allow a delivery only if rules and the service do. s may be nil.
func (s *topicService) restrict(rules *access.Permissions) *access.Permissions {
	if s == nil {
		return rules
	}
	return new(s.cache.Restrict(rules))
}

// sendAsks starts the requests that are due, and accounts for the cache. Locked.
func (c *conn) sendAsks() {
	s := c.service
	if c.io.Freed() {
		return
	}
	for _, a := range s.cache.Asks(c.broker.metrics.clock()) {
		c.io.Spawn(func() {
			answer, err := s.AskTopic(s.ctx, s.client, a.Question, a.IsRefresh)
			c.io.Lock()
			defer c.unlock()
			s.cache.Answered(a, answer, err, c.broker.metrics.clock())
			c.reportWillAnswer()
			select {
			case s.answered <- struct{}{}:
			default:
			}
			if s.queueWaits && c.phase.Load() == phaseServing {
				c.turn().Resume()
			}
			if c.resumePending(); s.ctx.Err() == nil {
				c.sendAsks()
			}
		})
	}
	bytes := s.cache.Bytes()
	c.addMemory(memory.Connections, bytes-s.bytes)
	s.bytes = bytes
}

// askForQueue sends the question for which the queue waits. Locked.
func (c *conn) askForQueue() {
	s := c.service
	if c.sendAsks(); s.queueWaits {
		return
	}
	s.queueWaits = true
	time.AfterFunc(queueRetryInterval, func() {
		c.io.Lock()
		defer c.unlock()
		if s.queueWaits = false; c.phase.Load() == phaseServing {
			c.turn().Resume()
		}
	})
}

// awaitVerdict blocks until decide has a verdict. It is for CONNECT, which goes on while answers come and the client waits,
// up to the connect timeout.
func (c *conn) awaitVerdict(decide func(now time.Duration) permits.Verdict) (access.TopicAnswer, error) {
	for {
		c.io.Lock()
		v := decide(c.broker.metrics.clock())
		c.sendAsks()
		deadline := transport.At(c.ensureCold().openedAt).Add(c.broker.admission.Config().ConnectTimeout)
		c.unlock()
		if !v.Waits() {
			return v.Answer, v.Err
		}
		err := context.Canceled
		select {
		case <-c.service.answered:
			if c.awaitsConnack() {
				continue
			}
		case <-c.service.ctx.Done():
		case <-c.broker.ctx.Done():
		case <-time.After(min(admissionTimeout, time.Until(deadline))):
			err = context.DeadlineExceeded
		}
		return "", fmt.Errorf("ask the HTTP back end about topics: %w", err)
	}
}

// askAboutStored asks about the subscriptions of the session that a CONNECT may resume. It does so before the session is
// opened, so that a failure is a refusal which changes nothing. It does so again afterwards, because the previous connection
// may have subscribed meanwhile. before then holds the first answers, which are not asked for again.
func (c *conn) askAboutStored(ctx context.Context, q *connectRequest, before *permits.Request) error {
	s := c.service
	if s == nil || q.packet.CleanStart {
		return nil
	}
	stored, err := c.broker.cluster.StoredSubscriptions(ctx, q.packet.ClientID)
	if err != nil {
		return &packet.Error{Code: packet.CodeServerUnavailable, Packet: packet.TypeConnect, Reason: err.Error()}
	}
	r, ns := new(permits.Request), q.identity.Namespace
	for _, sub := range stored {
		r.Questions = append(r.Questions, permits.Questions(ownFilter(ns, sub.Filter), packet.QoS(sub.Qos))...)
	}
	if before != nil {
		r.Omit(before)
	}
	if _, err = c.awaitVerdict(func(now time.Duration) permits.Verdict { return s.cache.DecideAll(r, now) }); err != nil {
		return c.authError(err)
	}
	if before == nil {
		q.stored = r
		return nil
	}
	for _, sub := range stored {
		s.cache.Subscribed(ownFilter(ns, sub.Filter), packet.QoS(sub.Qos))
	}
	s.cache.Release(r)
	return nil
}

// delaysForStored reports whether CONNACK has to wait for askAboutStored. If so, it calls retry later. After a failure
// it is too late for a CONNACK with an error, because the session has changed.
func (c *conn) delaysForStored(q *connectRequest, isResumed bool, retry func()) bool {
	before := q.stored
	if q.stored = nil; !isResumed {
		c.service.cache.Release(before)
		return false
	}
	c.io.Lock()
	defer c.unlock()
	c.io.Hold()
	c.io.Spawn(func() {
		ctx, cancel := context.WithTimeout(c.service.ctx, admissionTimeout)
		defer cancel()
		if err := c.askAboutStored(ctx, q, before); err != nil {
			c.recordRefusal(q, err)
			c.closeWithoutConnack(err.Error())
		}
		c.service.cache.Release(before)
		c.broker.hub.Later(&c.io, retry)
	})
	return true
}

// awaitsAnswer reports whether the next packet, a PUBLISH or SUBSCRIBE, has to wait for the service. No packet handler
// may be running, except the caller. Locked.
func (c *conn) awaitsAnswer(p *pendingPacket) bool {
	s := c.service
	if s != nil && s.hasDiscarded {
		s.next = nextPacket{verdict: permits.Verdict{Err: net.ErrClosed}}
	}
	if s == nil || !s.next.verdict.Waits() {
		return false
	}
	now, next := c.broker.metrics.clock(), &s.next
	if p.header.Type == packet.TypeSubscribe {
		if next.request == nil {
			next.request = &permits.Request{Questions: c.subscribeQuestions(p)}
		}
		next.verdict = s.cache.DecideAll(next.request, now)
	} else if q, ok := c.publishQuestion(p, true); ok {
		next.verdict = s.cache.Decide(q, now)
	} else {
		return false // handlePublish refuses it
	}
	waits := next.verdict.Waits()
	if waits && c.pending != nil {
		c.lookAhead(now)
	}
	c.sendAsks()
	return waits
}

// lookAhead asks about later pending packets, so that a gateway with many topics need not wait for one answer after the
// other. Locked.
func (c *conn) lookAhead(now time.Duration) {
	packets := c.pending.packets
	for i := 1; i < min(len(packets), maxLookahead); i++ {
		p := &packets[i]
		if p.isAsked {
			continue
		}
		var questions []access.TopicQuestion
		if p.header.Type == packet.TypeSubscribe {
			questions = c.subscribeQuestions(p)
		} else if q, ok := c.publishQuestion(p, false); ok {
			questions = append(questions, q)
		}
		for n, q := range questions[:min(len(questions), permits.MaxRequests)] {
			if !c.service.cache.Prepare(q, now) {
				p.isAsked = n > 0
				return
			}
		}
		p.isAsked = true
	}
}

// publishQuestion returns the question of a valid PUBLISH. Only the next packet's Topic Alias is known. Locked.
func (c *conn) publishQuestion(p *pendingPacket, isNext bool) (q access.TopicQuestion, ok bool) {
	var publish packet.Publish
	if p.header.Type != packet.TypePublish || publish.Decode(p.header, p.body, c.format.version) != nil {
		return q, false
	}
	name := string(publish.Topic)
	if name == "" && isNext && c.topicNames != nil {
		name = c.own(c.topicNames.aliases.Name(publish.TopicAlias))
	}
	ok = topic.ValidateName(name) == nil && !IsReserved(name) && !c.accepted.bounds.Load().IsTooLong(name)
	return access.TopicQuestion{Topic: name, QoS: publish.QoS, Retain: publish.Retain}, ok
}

// subscribeQuestions returns the questions of the valid filters of a SUBSCRIBE.
func (c *conn) subscribeQuestions(p *pendingPacket) (questions []access.TopicQuestion) {
	decoded, err := packet.Decode(p.header, p.body, c.format.version)
	if err != nil {
		return nil
	}
	for _, sub := range decoded.(*packet.Subscribe).Subscriptions {
		if _, filter, _, err := topic.ParseShare(sub.Filter); err == nil && !c.accepted.bounds.Load().IsTooLong(filter) {
			questions = append(questions, permits.Questions(sub.Filter, sub.QoS)...)
		}
	}
	return questions
}

// takeAnswer returns what awaitsAnswer has found for the packet that is being handled. If the service has failed, it
// ends the connection and returns false. Only the packet handler calls it.
func (c *conn) takeAnswer(s *scratch) (next nextPacket, ok bool) {
	if c.service == nil {
		return next, true
	}
	if next = c.service.next; next.verdict.Err == nil {
		c.service.next = nextPacket{}
		return next, true
	}
	c.finishBatch(s)
	c.recordOwnEvent(event.Event{Kind: event.Answer, Code: uint8(packet.CodeServerUnavailable), Reason: "not acknowledged: " + next.verdict.Err.Error()})
	c.disconnect(packet.CodeServerUnavailable, reasonServiceFails)
	c.abandonPending()
	return next, false
}

// serviceDenial returns the reason for which the service denies a subscription, or "". One that it was not asked about
// is invalid.
func (c *conn) serviceDenial(s *packet.Subscription) string {
	if c.service == nil {
		return ""
	}
	if answer := c.service.cache.Allows(c.own(s.Filter), s.QoS); answer != "" && answer != access.TopicAllowed {
		return event.DeniedSubscribe + event.ByBackEnd + string(answer)
	}
	return ""
}

// noteSubscribed tells the cache which subscriptions of an answered SUBSCRIBE exist. Locked.
func (c *conn) noteSubscribed(r *subscribeRequest) {
	if c.service == nil {
		return
	}
	for _, i := range r.granted {
		if !r.codes[i].Failed() {
			c.service.cache.Subscribed(c.own(r.requested[i].Filter), r.requested[i].QoS)
		}
	}
	c.service.cache.Release(r.permits)
	c.sendAsks()
}

func (c *conn) noteUnsubscribed(filter string) {
	if c.service != nil {
		c.service.cache.Unsubscribed(c.own(filter))
	}
}

// renewAnswers is checkDeadlines for the answers of the service. Locked.
func (c *conn) renewAnswers(now time.Time) (again time.Time) {
	if c.service == nil || c.phase.Load() != phaseServing {
		return time.Time{}
	}
	clock := c.broker.metrics.clock()
	next, overdue := c.service.cache.Sweep(clock)
	if overdue {
		c.closeLocked(closeReason{code: packet.CodeServerUnavailable, notify: true, text: reasonServiceFails})
		return now.Add(lingerTime)
	}
	c.sendAsks()
	return now.Add(next - clock)
}
