package broker

import (
	"errors"
	"math"
	"slices"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/internal/delivery"
	"github.com/shoalmq/shoal/broker/internal/memory"
	"github.com/shoalmq/shoal/broker/internal/permits"
	"github.com/shoalmq/shoal/broker/internal/subscriptions"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/sys"
	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// handleSubscribe handles SUBSCRIBE. SUBACK has one code for each Topic Filter, in order
// ([MQTT-3.8.4-6]). It is sent when the granted subscriptions are visible on every node.
func (c *conn) handleSubscribe(p *packet.Subscribe, answers *permits.Request) error {
	if err := c.limitRequestRate(packet.TypeSubscribe); err != nil {
		return err
	}
	histories, err := c.findHistories(p)
	if err != nil {
		return err
	}
	for i := range p.Subscriptions {
		p.Subscriptions[i].Filter = c.accepted.namespace.MountFilter(p.Subscriptions[i].Filter)
	}
	count := len(p.Subscriptions)
	s := &subscribeRequest{
		id: p.PacketID, identifier: p.SubscriptionID, requested: p.Subscriptions, permits: answers,
		codes: make([]packet.Code, count), granted: make([]int, 0, count),
	}
	for i := range s.requested {
		sub := &s.requested[i]
		if s.codes[i], err = c.checkRequested(s, p, i, histories); err != nil {
			return err
		}
		if s.codes[i].Failed() {
			continue
		}
		if sys.Concerns(sub.Filter) && sub.RetainHandling != 2 && c.broker.sys.IsOn() {
			s.sysFilters = append(s.sysFilters, sysFilter{sub.Filter, p.SubscriptionID, len(s.granted), sub.RetainHandling == 1})
		}
		s.granted = append(s.granted, i)
		c.joinShare(sub.Filter)
		if c.accepted.bridge {
			*sub = withBridgeOptions(*sub)
		}
	}
	if len(s.granted) == 0 {
		c.io.Lock()
		c.appendSuback(s, nil)
		c.unlock()
		return nil
	}
	s.bytes = filtersBytes(s.requested, func(sub packet.Subscription) string { return sub.Filter }) // s keeps the refused ones too
	c.beginRequest(s.bytes)
	c.beginSubscribe()
	if c.accepted.durable {
		granted := make([]*shoalpb.Subscription, len(s.granted))
		for i := range granted {
			granted[i] = &shoalpb.Subscription{}
			s.fillSubscription(granted[i], i)
			c.addReceiveRules(granted[i])
		}
		c.accepted.link.Subscribe(granted, func(existed []bool, err error) {
			for i := range existed {
				s.noteReplaced(i, existed[i])
			}
			c.finishSubscribe(s, err)
		})
	} else {
		c.subscribeTransient(s)
	}
	return nil
}

// checkRequested returns the code for subscription i of p, and notes its cursor if it reads one of histories.
func (c *conn) checkRequested(s *subscribeRequest, p *packet.Subscribe, i int, histories map[string]*shoalpb.HistoryInfo) (code packet.Code, err error) {
	sub := &s.requested[i]
	if len(histories) == 0 {
		return c.checkSubscription(*sub)
	}
	h := histories[historyIn(c.own(sub.Filter))]
	if h == nil || subscriptions.IsShared(sub.Filter) {
		if code, err = c.checkSubscription(*sub); h != nil && err == nil && !code.Failed() {
			code = c.denySubscription(sub, packet.CodeSharedSubscriptionsNotSupported, event.DeniedHistoryShare)
		}
		return code, err
	}
	if s.cursors == nil {
		s.cursors = map[int]*shoalpb.HistoryCursor{}
	}
	s.cursors[i], code = c.openHistory(p, sub, h)
	sub.RetainHandling = 2
	return code, c.checkFilterSyntax(packet.TypeSubscribe, sub.Filter)
}

// subscribeRequest is a SUBSCRIBE that is not answered yet. The packet handler (see order.go) owns
// the request until the handler calls the Link or requests routes. From then on, the callback that
// gets the last answer owns the request.
type subscribeRequest struct {
	id         uint16
	identifier uint32 // Subscription Identifier, 0 for none
	requested  []packet.Subscription
	codes      []packet.Code
	granted    []int // positions in requested and codes of the subscriptions that are granted
	replaced   []int // positions in granted of those that have replaced another, ascending
	bytes      int   // its part of conn.requestBytes
	sysFilters []sysFilter
	cursors    map[int]*shoalpb.HistoryCursor // of those in requested that read a history
	permits    *permits.Request               // nil for a client without a service

	// The other fields are only for transient sessions.

	// pendingRoutes counts the unanswered requests for routes, plus one until all are made, so that
	// SUBACK is not sent too early. failed is their last error.
	pendingRoutes atomic.Int32
	failed        atomic.Pointer[error]
	// sends are the retained sends that begin with SUBACK.
	sends []*delivery.RetainedSend
	hold  *delivery.Hold // nil if no live message waits for them
}

// sysFilter is a subscription that gets the present values of topics below $SYS, as retained
// messages, right after SUBACK.
type sysFilter struct {
	filter  string
	id      uint32 // Subscription Identifier, 0 for none
	granted int    // position in subscribeRequest.granted
	onlyNew bool   // Retain Handling 1: not if the subscription has replaced another
}

// fillSubscription sets all fields of p to those of a granted subscription.
func (s *subscribeRequest) fillSubscription(p *shoalpb.Subscription, granted int) {
	sub := &s.requested[s.granted[granted]]
	p.Filter, p.Qos, p.Identifier = sub.Filter, uint32(sub.QoS), s.identifier
	p.NoLocal, p.RetainAsPublished, p.RetainHandling = sub.NoLocal, sub.RetainAsPublished, uint32(sub.RetainHandling)
	p.History = s.cursors[s.granted[granted]]
}

// noteReplaced records whether a granted subscription has replaced another.
func (s *subscribeRequest) noteReplaced(granted int, existed bool) {
	if existed {
		s.replaced = append(s.replaced, granted)
		s.sysFilters = slices.DeleteFunc(s.sysFilters, func(f sysFilter) bool { return f.onlyNew && f.granted == granted })
	}
}

// subscribeTransient subscribes for a transient session: first in the index, then it requests the
// routes that bring messages to this node.
func (c *conn) subscribeTransient(s *subscribeRequest) {
	s.pendingRoutes.Store(1)
	c.beginHold(s)
	r := routeBatch{routes: make([]topic.Route, 0, len(s.granted))}
	var p shoalpb.Subscription // reused for each subscription
	for i, at := range s.granted {
		s.fillSubscription(&p, i)
		if p.History != nil {
			s.noteReplaced(i, c.addHistoryReader(proto.CloneOf(&p), &s.codes[at]))
			continue
		}
		limit := c.ordinaryLimit()
		if c.namesHistory(p.Filter) { // its history may have gone
			c.io.Lock()
			if c.removeHistoryReader(p.Filter) { // it takes that place
				limit = math.MaxInt
			}
			c.unlock()
		}
		s.noteReplaced(i, c.addSubscription(s, &p, limit, &s.codes[at], &r))
	}
	c.cancelRefused(s)
	c.requestRoutes(s, &r)
	c.matchAtOnce(s.sends)
	c.routesAdded(s, nil)
}

// beginHold makes the live messages of the new subscriptions wait, if the SUBSCRIBE may bring retained ones.
func (c *conn) beginHold(s *subscribeRequest) {
	filters, bringsRetained := make([]delivery.NewFilter, 0, len(s.granted)), false
	for _, at := range s.granted {
		if sub := &s.requested[at]; s.cursors[at] == nil && !subscriptions.IsShared(sub.Filter) {
			if _, exists := c.broker.subs.Lookup(c, sub.Filter); !exists {
				filters = append(filters, delivery.NewFilter{Filter: sub.Filter, NoLocal: sub.NoLocal})
				bringsRetained = bringsRetained || sub.RetainHandling != 2
			}
		}
	}
	if bringsRetained {
		c.io.Lock()
		s.hold = c.turn().BeginHold(filters)
		c.unlock()
	}
}

// cancelRefused takes the filters that a limit has refused out of the hold. A filter that the packet has twice may
// be both refused and granted, so the index decides.
func (c *conn) cancelRefused(s *subscribeRequest) {
	for _, at := range s.granted {
		if s.hold == nil || !s.codes[at].Failed() {
			continue
		}
		filter := s.requested[at].Filter
		if _, exists := c.broker.subs.Lookup(c, filter); !exists {
			c.io.Lock()
			c.turn().CancelRetainedSend(filter)
			c.unlock()
		}
	}
}

// matchAtOnce puts those new subscriptions in force whose routes the node has had for other clients. As with a single broker,
// they match what is published right behind their SUBSCRIBE.
func (c *conn) matchAtOnce(sends []*delivery.RetainedSend) {
	for _, r := range sends {
		if c.broker.cluster.IsRouteGapless(r.Filter()) {
			c.io.Lock()
			c.turn().PutInForce(r)
			c.unlock()
		}
	}
}

// routeBatch has the routes that still have to be requested, and those that they replace.
type routeBatch struct{ routes, replaced []topic.Route }

// requestRoutes requests the routes, which may be none.
func (c *conn) requestRoutes(s *subscribeRequest, r *routeBatch) {
	routes, former := r.routes, r.replaced
	if *r = (routeBatch{}); len(routes) == 0 {
		return
	}
	s.pendingRoutes.Add(1)
	c.broker.cluster.AddRoutes(routes, func(err error) {
		if len(former) > 0 { // now the new routes exist, so no message is missed
			c.broker.cluster.RemoveRoutes(former)
		}
		c.routesAdded(s, err)
	})
	if gone := c.broker.subs.Routed(c, routes); len(gone) > 0 {
		c.broker.cluster.RemoveRoutes(gone)
	}
}

// addSubscription adds one subscription, and its route to r. It reports whether the subscription has
// replaced another.
func (c *conn) addSubscription(s *subscribeRequest, p *shoalpb.Subscription, limit int, code *packet.Code, r *routeBatch) (existed bool) {
	bringsRetained := p.RetainHandling != 2 && !subscriptions.IsShared(p.Filter) // MQTT 5 §3.3.1.3, §4.8.2
	var send *delivery.RetainedSend
	if bringsRetained {
		since := c.broker.subs.Now() + 1
		_, established := c.broker.subs.Lookup(c, p.Filter)
		if established && p.RetainHandling != 0 { // it will be withdrawn, so no message is for it
			since = math.MaxUint64
		}
		c.io.Lock()
		send = c.turn().AnnounceRetainedSend(p.Filter, p.NoLocal, established, since, subscriptions.Bytes(p.Filter))
		c.unlock()
	}
	if c.broker.memory.IsShort(memory.RefuseConnects) {
		limit = 0
	}
	former, grown, ok := c.broker.subs.Add(c, p, limit)
	if former == subscriptions.Unrouted { // the packet has this filter twice
		c.requestRoutes(s, r)
		former, grown, ok = c.broker.subs.Add(c, p, limit)
	}
	c.addMemory(memory.Subscriptions, grown)
	replaces := former != subscriptions.NoRoute
	if ok && replaces {
		c.io.Lock()
		c.turn().SetNoLocal(p.Filter, p.NoLocal)
		c.unlock()
	}
	if bringsRetained { // [MQTT-3.3.1-9] to [MQTT-3.3.1-11]
		sub, exists := c.broker.subs.Lookup(c, p.Filter)
		c.io.Lock()
		if ok && exists && (p.RetainHandling == 0 || !replaces) {
			c.turn().ConfirmRetainedSend(send, s.hold, sub.Born, replaces)
			s.sends = append(s.sends, send)
		} else {
			c.turn().WithdrawRetainedSend(send)
		}
		c.unlock()
	}
	if !ok {
		*code = packet.CodeQuotaExceeded
		c.broker.admission.Count(admission.LimitSubscriptions)
		return false
	}
	r.routes = append(r.routes, topic.Route{Filter: p.Filter, QoS: uint8(p.Qos)})
	if replaces {
		r.replaced = append(r.replaced, topic.Route{Filter: p.Filter, QoS: uint8(former)})
	}
	return replaces
}

// routesAdded handles the answer to one request for routes. After the last one SUBACK is sent.
func (c *conn) routesAdded(s *subscribeRequest, err error) {
	if err != nil {
		s.failed.Store(&err)
	}
	if s.pendingRoutes.Add(-1) > 0 {
		return
	}
	if s.failed.Load() != nil || len(s.sends) == 0 || !c.prefetchRetained(s.sends, func() { c.finishTransientSubscribe(s) }) {
		c.finishTransientSubscribe(s)
	}
}

// finishTransientSubscribe is finishSubscribe with the last error of the requests for routes.
func (c *conn) finishTransientSubscribe(s *subscribeRequest) {
	if err := s.failed.Load(); err != nil {
		c.finishSubscribe(s, *err)
	} else {
		c.finishSubscribe(s, nil)
	}
}

// finishSubscribe answers the client. If the client has subscribed to topics below $SYS, it first
// reads their present values.
func (c *conn) finishSubscribe(s *subscribeRequest, err error) {
	if err != nil || len(s.sysFilters) == 0 {
		c.completeSubscribe(s, err, nil)
		return
	}
	c.io.Lock()
	reads := c.phase.Load() == phaseServing
	if reads {
		c.io.Spawn(func() { c.completeSubscribe(s, nil, c.broker.sys.Values(c.broker.ctx)) })
	}
	c.unlock()
	if !reads {
		c.completeSubscribe(s, nil, nil)
	}
}

// completeSubscribe sends SUBACK, and then lets everything continue that waited for it, such as
// retained messages.
func (c *conn) completeSubscribe(s *subscribeRequest, err error, values []*shoalpb.Message) {
	c.io.Lock()
	c.appendSuback(s, err)
	for _, f := range s.sysFilters {
		if !s.codes[s.granted[f.granted]].Failed() {
			c.turn().OfferSysValues(values, f.filter, f.id)
		}
	}
	if len(s.sends) > 0 || s.hold != nil {
		c.turn().StartRetainedSends(s.sends, s.hold, err == nil)
	}
	c.endSubscribe()
	c.unlock()
	c.endRequest(s.bytes)
}

// appendSuback puts SUBACK into the output. Locked.
func (c *conn) appendSuback(s *subscribeRequest, err error) {
	if c.phase.Load() != phaseServing {
		return
	}
	if err != nil {
		code, ok := errorCode(err)
		if !ok {
			c.closeOnClusterError(err)
			return
		}
		if errors.Is(err, session.ErrQuota) {
			c.broker.admission.Count(admission.LimitSubscriptions)
		}
		for i := range s.codes {
			if !s.codes[i].Failed() {
				s.codes[i] = code
			}
		}
	}
	for n, i := range s.granted {
		_, replaces := slices.BinarySearch(s.replaced, n)
		c.recordSubscription(&s.requested[i], s.codes[i], replaces, s.cursors[i] != nil)
	}
	c.noteSubscribed(s)
	p := packet.Suback{PacketID: s.id, Codes: s.codes}
	c.appendPacket(packet.TypeSuback, func(dst []byte) []byte { return p.AppendLimit(dst, c.format.version, c.format.maxPacket) })
}

// withBridgeOptions adds options of MQTT 5 to a subscription of an MQTT 3 bridge: No Local, so that
// the bridge does not get its own messages back, and Retain As Published, so that RETAIN stays as
// it was.
func withBridgeOptions(s packet.Subscription) packet.Subscription {
	s.NoLocal = !subscriptions.IsShared(s.Filter)
	s.RetainAsPublished = true
	return s
}

// checkFilterSyntax returns an error if an MQTT 3 client sends an invalid Topic Filter. The error
// ends the connection ([MQTT-4.8.0-1], [MQTT-4.7.1-2], [MQTT-4.7.1-3]), because 3.1.1 has no Reason
// Code for an invalid filter, and 3.1 has none for any failure. An MQTT 5 client gets a code for
// each filter instead (0x8F in SUBACK and UNSUBACK).
//
// Two kinds of filter cause no error here. A Shared Subscription without a Share Name is an ordinary
// filter in MQTT 3. A filter with more levels than Shoal supports breaks no rule of the protocol.
func (c *conn) checkFilterSyntax(t packet.Type, filter string) error {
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
func (c *conn) checkSubscription(s packet.Subscription) (packet.Code, error) {
	if err := c.checkFilterSyntax(packet.TypeSubscribe, s.Filter); err != nil {
		return c.denySubscription(&s, packet.CodeTopicFilterInvalid, event.DeniedFilter), err
	}
	_, filter, shared, err := topic.ParseShare(s.Filter)
	switch {
	case err != nil:
		return c.denySubscription(&s, packet.CodeTopicFilterInvalid, event.DeniedFilter), nil
	case shared && s.NoLocal: // [MQTT-3.8.3-4]
		return 0, &packet.Error{Code: packet.CodeProtocolError, Packet: packet.TypeSubscribe, Reason: "no local on a shared subscription"}
	case c.accepted.bounds.Load().IsTooLong(c.own(filter)), shared && len(s.Filter) > maxSharedBytes:
		c.broker.admission.Count(admission.LimitTopic)
		return c.denySubscription(&s, packet.CodeTopicFilterInvalid, event.DeniedFilterLength), nil
	case c.serviceDenial(&s) != "":
		return c.denySubscription(&s, packet.CodeNotAuthorized, c.serviceDenial(&s)), nil
	case !maySubscribe(c.permissions.Load(), filter, s.QoS, shared):
		return c.denySubscription(&s, packet.CodeNotAuthorized, event.DeniedSubscribe), nil
	}
	return packet.Code(s.QoS), nil
}

// maySubscribe asks whether a client may subscribe to a Topic Filter. filter has no $share prefix.
func maySubscribe(permissions *access.Permissions, filter string, qos packet.QoS, shared bool) bool {
	return permissions == nil || (*permissions).Subscribe(filter, qos, shared)
}

// handleUnsubscribe handles UNSUBSCRIBE. UNSUBACK is sent even if no subscription was deleted
// ([MQTT-3.10.4-5]), with 0x11 for each such filter ([MQTT-3.11.3-2]).
func (c *conn) handleUnsubscribe(p *packet.Unsubscribe) error {
	if err := c.limitRequestRate(packet.TypeUnsubscribe); err != nil {
		return err
	}
	p.UserProperties = nil // as in handleConnect: p is kept until the answer
	codes := make([]packet.Code, len(p.Filters))
	var valid []string
	for i, filter := range p.Filters {
		filter = c.accepted.namespace.MountFilter(filter)
		if err := c.checkFilterSyntax(packet.TypeUnsubscribe, filter); err != nil {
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
		c.sendUnsuback(p.PacketID, codes, nil, nil)
	case c.accepted.durable:
		bytes := filtersBytes(p.Filters, func(f string) string { return f })
		c.beginRequest(bytes)
		c.beginBarrier(&c.unsubscribing)
		c.accepted.link.Unsubscribe(valid, func(existed []bool, err error) {
			for i := range existed {
				if existed[i] {
					c.recordOwnEvent(event.Event{Kind: event.Unsubscribe, Topic: valid[i]})
					c.leaveShare(valid[i])
					c.noteUnsubscribed(valid[i])
				}
			}
			c.sendUnsuback(p.PacketID, codes, existed, err)
			c.io.Lock()
			c.endBarrier(&c.unsubscribing)
			c.unlock()
			c.endRequest(bytes)
		})
	default:
		c.sendUnsuback(p.PacketID, codes, c.unsubscribeTransient(valid), nil)
	}
	return nil
}

func (c *conn) unsubscribeTransient(filters []string) (existed []bool) {
	var routes []topic.Route
	for _, filter := range filters {
		qos := c.broker.subs.Remove(c, filter)
		c.io.Lock()
		c.turn().CancelRetainedSend(filter)
		had := c.removeHistoryReader(filter) || qos >= 0
		c.unlock()
		if had {
			c.recordOwnEvent(event.Event{Kind: event.Unsubscribe, Topic: filter})
			c.noteUnsubscribed(filter)
		}
		if qos >= 0 {
			c.addMemory(memory.Subscriptions, -subscriptions.Bytes(filter))
			routes = append(routes, topic.Route{Filter: filter, QoS: uint8(qos)})
		}
		existed = append(existed, had)
	}
	if len(routes) > 0 {
		c.broker.cluster.RemoveRoutes(routes)
	}
	for _, route := range routes {
		c.leaveShare(route.Filter)
	}
	return existed
}

// sendUnsuback sends UNSUBACK. existed has one entry for each filter whose code is not a
// failure.
func (c *conn) sendUnsuback(id uint16, codes []packet.Code, existed []bool, err error) {
	c.io.Lock()
	defer c.unlock()
	if c.phase.Load() != phaseServing {
		return
	}
	if err != nil {
		c.closeOnClusterError(err)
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
	c.appendPacket(packet.TypeUnsuback, func(dst []byte) []byte { return p.AppendLimit(dst, c.format.version, c.format.maxPacket) })
}
