package broker

import (
	"errors"
	"slices"
	"sync/atomic"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/memory"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/subscriptions"
	"github.com/shoalmq/shoal/broker/sys"
	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// handleSubscribe handles SUBSCRIBE. SUBACK has one code for each Topic Filter, in order
// ([MQTT-3.8.4-6]). It is sent when the granted subscriptions are visible on every node.
func (c *client) handleSubscribe(p *packet.Subscribe) error {
	if err := c.flow.meterRequest(packet.TypeSubscribe); err != nil {
		return err
	}
	asking := len(p.Subscriptions)
	s := &subscribe{
		client: c, id: p.PacketID, identifier: p.SubscriptionID, asked: p.Subscriptions,
		codes: make([]packet.Code, asking), places: make([]int, 0, asking),
	}
	for i := range s.asked {
		asked := &s.asked[i]
		code, err := c.checkSubscription(*asked)
		if err != nil {
			return err
		}
		s.codes[i] = code
		if code.Failed() {
			continue
		}
		if sys.Concerns(asked.Filter) && asked.RetainHandling != 2 && c.node.sys.IsOn() {
			s.system = append(s.system, systemFilter{asked.Filter, p.SubscriptionID, len(s.places), asked.RetainHandling == 1})
		}
		s.places = append(s.places, i)
		if c.accepted.bridge {
			*asked = bridged(*asked)
		}
	}
	if len(s.places) == 0 {
		c.io.Lock()
		s.answer(nil)
		c.unlock()
		return nil
	}
	s.weight = filtersWeight(s.asked, func(asked packet.Subscription) string { return asked.Filter }) // s keeps the refused ones too
	c.flow.ask(s.weight)
	c.flow.begin(&c.flow.subscribing)
	if c.accepted.durable {
		granted := make([]*shoalpb.Subscription, len(s.places))
		for i := range granted {
			granted[i] = &shoalpb.Subscription{}
			s.fill(granted[i], i)
		}
		c.accepted.link.Subscribe(granted, func(existed []bool, err error) {
			for i := range existed {
				s.replaced(i, existed[i])
			}
			s.finish(err)
		})
	} else {
		s.here()
	}
	return nil
}

// subscribe is a SUBSCRIBE that is not answered yet. The packet handler (see flow) owns it
// until it calls the Link or requests routes. Then it belongs to the callback of the last
// answer.
type subscribe struct {
	*client
	id         uint16
	identifier uint32 // Subscription Identifier, 0 for none
	asked      []packet.Subscription
	codes      []packet.Code
	places     []int // positions in asked and codes of the subscriptions that are granted
	weight     int
	system     []systemFilter
	// The fields below are only for transient sessions. waiting counts the requests for routes,
	// plus one until all are made, so that SUBACK is not sent too early. failed is the
	// last error.
	waiting atomic.Int32
	failed  atomic.Pointer[error]
	owed    []*replay
}

// systemFilter is a subscription that gets the present values of topics below $SYS, as retained
// messages, right after SUBACK.
type systemFilter struct {
	filter  string
	id      uint32 // Subscription Identifier, 0 for none
	granted int    // position in subscribe.places
	onlyNew bool   // Retain Handling 1: not if the subscription has replaced another
}

// fill sets all fields of p to those of a granted subscription.
func (s *subscribe) fill(p *shoalpb.Subscription, granted int) {
	asked := &s.asked[s.places[granted]]
	p.Filter, p.Qos, p.Identifier = asked.Filter, uint32(asked.QoS), s.identifier
	p.NoLocal, p.RetainAsPublished, p.RetainHandling = asked.NoLocal, asked.RetainAsPublished, uint32(asked.RetainHandling)
}

// replaced says whether a granted subscription has replaced another.
func (s *subscribe) replaced(granted int, existed bool) {
	if existed {
		s.system = slices.DeleteFunc(s.system, func(f systemFilter) bool { return f.onlyNew && f.granted == granted })
	}
}

// here subscribes for a transient session: first in the index, then it requests the routes
// that bring messages to this node.
func (s *subscribe) here() {
	s.waiting.Store(1)
	r := routing{routes: make([]topic.Route, 0, len(s.places))}
	var p shoalpb.Subscription // for one after the other
	for i, place := range s.places {
		s.fill(&p, i)
		s.replaced(i, s.add(&p, &s.codes[place], &r))
	}
	s.request(&r)
	s.routed(nil)
}

// routing are the routes that still have to be requested, and those that they replace.
type routing struct{ routes, former []topic.Route }

// request requests the routes, which may be none.
func (s *subscribe) request(r *routing) {
	routes, former := r.routes, r.former
	if *r = (routing{}); len(routes) == 0 {
		return
	}
	s.waiting.Add(1)
	s.node.cluster.AddRoutes(routes, func(err error) {
		if len(former) > 0 { // now the new routes exist, so no message is missed
			s.node.cluster.RemoveRoutes(former)
		}
		s.routed(err)
	})
	if gone := s.node.subs.Routed(&s.subscriber, routes); len(gone) > 0 {
		s.node.cluster.RemoveRoutes(gone)
	}
}

// add adds one subscription, and its route to r. It reports whether the subscription has
// replaced another.
func (s *subscribe) add(p *shoalpb.Subscription, code *packet.Code, r *routing) (existed bool) {
	to, node := &s.subscriber, s.node
	replays := p.RetainHandling != 2 && !subscriptions.IsShared(p.Filter) // MQTT 5 §3.3.1.3, §4.8.2
	var owed *replay
	if replays {
		owed = announce(to, p.Filter, p.NoLocal)
	}
	most := s.accepted.bounds.TransientSubscriptions()
	if node.memory.IsShort(memory.RefuseConnects) {
		most = 0
	}
	former, grown, ok := node.subs.Add(to, p, most)
	if former == subscriptions.Unrouted { // the packet has this filter twice
		s.request(r)
		former, grown, ok = node.subs.Add(to, p, most)
	}
	s.hold(memory.Subscriptions, grown)
	if replays { // [MQTT-3.3.1-9] to [MQTT-3.3.1-11]
		sub, stands := node.subs.Lookup(to, p.Filter)
		if owed.owe(sub.Born, ok && stands && (p.RetainHandling == 0 || former == subscriptions.NoRoute), former != subscriptions.NoRoute) {
			s.owed = append(s.owed, owed)
		}
	}
	if !ok {
		*code = packet.CodeQuotaExceeded
		node.admission.Count(admission.LimitSubscriptions)
		return false
	}
	r.routes = append(r.routes, topic.Route{Filter: p.Filter, QoS: uint8(p.Qos)})
	if former != subscriptions.NoRoute {
		r.former = append(r.former, topic.Route{Filter: p.Filter, QoS: uint8(former)})
	}
	return former != subscriptions.NoRoute
}

// routed handles the answer to one request for routes. After the last one SUBACK is sent.
func (s *subscribe) routed(err error) {
	if err != nil {
		s.failed.Store(&err)
	}
	if s.waiting.Add(-1) > 0 {
		return
	}
	if s.failed.Load() != nil || len(s.owed) == 0 || !s.owed[0].among.prefetch(s.owed, s.finishHere) {
		s.finishHere()
	}
}

// finishHere is finish for a transient session.
func (s *subscribe) finishHere() {
	if err := s.failed.Load(); err != nil {
		s.finish(*err)
	} else {
		s.finish(nil)
	}
}

// finish answers the client. Before, it reads the present values of topics below $SYS, if the
// client has subscribed to such topics.
func (s *subscribe) finish(err error) {
	if err != nil || len(s.system) == 0 {
		s.complete(err, nil)
		return
	}
	s.io.Lock()
	reads := s.phase.Load() == serving
	if reads {
		s.io.Spawn(func() { s.complete(nil, s.node.sys.Values(s.node.ctx)) })
	}
	s.unlock()
	if !reads {
		s.complete(nil, nil)
	}
}

// complete sends SUBACK, and then lets everything continue that waited for it, such as retained
// messages.
func (s *subscribe) complete(err error, values []*shoalpb.Message) {
	s.io.Lock()
	s.answer(err)
	for _, f := range s.system {
		if !s.codes[s.places[f.granted]].Failed() {
			s.subscriber.present(values, f.filter, f.id)
		}
	}
	if len(s.owed) > 0 {
		s.owed[0].among.start(s.owed, err == nil)
	}
	s.flow.done(&s.flow.subscribing)
	s.subscriber.takeHeld()
	s.subscriber.unlock()
	s.flow.answered(s.weight)
}

// answer puts SUBACK into the output. Locked.
func (s *subscribe) answer(err error) {
	if s.phase.Load() != serving {
		return
	}
	if err != nil {
		code, ok := errorCode(err)
		if !ok {
			s.fail(err)
			return
		}
		if errors.Is(err, session.ErrQuota) {
			s.node.admission.Count(admission.LimitSubscriptions)
		}
		for i := range s.codes {
			if !s.codes[i].Failed() {
				s.codes[i] = code
			}
		}
	}
	for _, i := range s.places {
		if code := s.codes[i]; !code.Failed() && s.node.isWatched() {
			s.node.config.Events.Note(about(&s.conn, event.Subscribe, "", s.asked[i].Filter, uint8(code)))
		}
	}
	p := packet.Suback{PacketID: s.id, Codes: s.codes}
	s.append(packet.TypeSuback, func(dst []byte) []byte { return p.AppendLimit(dst, s.format.version, s.format.maxPacket) })
}

// bridged adds options of MQTT 5 to a subscription of an MQTT 3 bridge: No Local, so that the
// bridge does not get its own messages back, and Retain As Published, so that RETAIN stays as
// it was.
func bridged(s packet.Subscription) packet.Subscription {
	s.NoLocal = !subscriptions.IsShared(s.Filter)
	s.RetainAsPublished = true
	return s
}

// checkForm returns an error for an invalid Topic Filter if the client speaks MQTT 3. Such a
// violation of the protocol ends the connection ([MQTT-4.8.0-1], [MQTT-4.7.1-2],
// [MQTT-4.7.1-3]), because 3.1.1 has no Reason Code for it, and 3.1 has none for any failure.
// MQTT 5 has a code for each filter (0x8F in SUBACK and UNSUBACK). In MQTT 3 a Shared
// Subscription without a Share Name is an ordinary filter, and a filter with more levels than
// Shoal supports breaks no rule.
func (c *client) checkForm(t packet.Type, filter string) error {
	if c.format.version == packet.V5 {
		return nil
	}
	err := topic.ValidateFilter(filter)
	if err == nil || errors.Is(err, topic.ErrTooManyLevels) {
		return nil
	}
	return &packet.Error{Code: packet.CodeTopicFilterInvalid, Packet: t, Reason: err.Error()}
}

// checkSubscription returns the QoS to grant, or the Reason Code of the refusal.
func (c *client) checkSubscription(s packet.Subscription) (packet.Code, error) {
	if err := c.checkForm(packet.TypeSubscribe, s.Filter); err != nil {
		return 0, err
	}
	_, filter, shared, err := topic.ParseShare(s.Filter)
	switch {
	case err != nil:
		return packet.CodeTopicFilterInvalid, nil
	case shared && s.NoLocal: // [MQTT-3.8.3-4]
		return 0, &packet.Error{Code: packet.CodeProtocolError, Packet: packet.TypeSubscribe, Reason: "no local on a shared subscription"}
	case c.accepted.bounds.IsTooLong(filter), shared && len(s.Filter) > maxSharedBytes:
		c.node.admission.Count(admission.LimitTopic)
		return packet.CodeTopicFilterInvalid, nil
	case !maySubscribe(c.may.Load(), filter, s.QoS, shared || s.QoS > 0 && c.accepted.mayReject()):
		c.node.noteTopic(event.Deny, c.accepted.client, s.Filter, "the client may not subscribe to it")
		return packet.CodeNotAuthorized, nil
	}
	return packet.Code(s.QoS), nil
}

// mayReject reports whether publishers are refused, or have to wait, when the client's queue is full. Then it
// must not get those that it may not receive: it could go away, and nobody else could publish any more.
func (a *accepted) mayReject() bool {
	return a.durable && a.bounds.Queue.GetPolicy() == shoalpb.QueuePolicy_QUEUE_POLICY_REJECT || a.blocks()
}

// maySubscribe asks whether a client may subscribe to a Topic Filter. filter has no $share prefix.
func maySubscribe(may *access.Permissions, filter string, qos packet.QoS, shared bool) bool {
	return may == nil || (*may).Subscribe(filter, qos, shared)
}

// handleUnsubscribe handles UNSUBSCRIBE. UNSUBACK is sent even if no subscription was deleted
// ([MQTT-3.10.4-5]), with 0x11 for each such filter ([MQTT-3.11.3-2]).
func (c *client) handleUnsubscribe(p *packet.Unsubscribe) error {
	if err := c.flow.meterRequest(packet.TypeUnsubscribe); err != nil {
		return err
	}
	p.UserProperties = nil // as in handleConnect: p is kept until the answer
	codes := make([]packet.Code, len(p.Filters))
	var valid []string
	for i, filter := range p.Filters {
		if err := c.checkForm(packet.TypeUnsubscribe, filter); err != nil {
			return err
		}
		if _, _, _, err := topic.ParseShare(filter); err != nil {
			codes[i] = packet.CodeTopicFilterInvalid
		} else {
			valid = append(valid, filter)
		}
	}
	switch {
	case len(valid) == 0:
		c.unsubscribed(p.PacketID, codes, nil, nil)
	case c.accepted.durable:
		weight := filtersWeight(p.Filters, func(f string) string { return f })
		c.flow.ask(weight)
		c.flow.begin(&c.flow.unsubscribing)
		c.accepted.link.Unsubscribe(valid, func(existed []bool, err error) {
			for i := range existed {
				if existed[i] {
					c.node.noteTopic(event.Unsubscribe, c.accepted.client, valid[i], "")
				}
			}
			c.unsubscribed(p.PacketID, codes, existed, err)
			c.io.Lock()
			c.flow.done(&c.flow.unsubscribing)
			c.unlock()
			c.flow.answered(weight)
		})
	default:
		c.unsubscribed(p.PacketID, codes, c.unsubscribeHere(valid), nil)
	}
	return nil
}

func (c *client) unsubscribeHere(filters []string) (existed []bool) {
	s := &c.subscriber
	var routes []topic.Route
	for _, filter := range filters {
		qos := c.node.subs.Remove(s, filter)
		c.io.Lock()
		s.replays.unsubscribed(filter)
		s.unlock()
		if qos >= 0 {
			c.node.noteTopic(event.Unsubscribe, c.accepted.client, filter, "")
			c.hold(memory.Subscriptions, -subscriptions.Bytes(filter))
			routes = append(routes, topic.Route{Filter: filter, QoS: uint8(qos)})
		}
		existed = append(existed, qos >= 0)
	}
	if len(routes) > 0 {
		c.node.cluster.RemoveRoutes(routes)
	}
	for _, route := range routes {
		if subscriptions.IsShared(route.Filter) {
			s.passOn(route.Filter)
		}
	}
	return existed
}

// unsubscribed sends UNSUBACK. existed has one entry for each filter whose code is not a
// failure.
func (c *client) unsubscribed(id uint16, codes []packet.Code, existed []bool, err error) {
	c.io.Lock()
	defer c.unlock()
	if c.phase.Load() != serving {
		return
	}
	if err != nil {
		c.fail(err)
		return
	}
	n := 0
	for i := range codes {
		if codes[i].Failed() {
			continue
		}
		if n < len(existed) && !existed[n] {
			codes[i] = packet.CodeNoSubscriptionExisted
		}
		n++
	}
	p := packet.Unsuback{PacketID: id, Codes: codes}
	c.append(packet.TypeUnsuback, func(dst []byte) []byte { return p.AppendLimit(dst, c.format.version, c.format.maxPacket) })
}
