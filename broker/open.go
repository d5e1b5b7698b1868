package broker

import (
	"errors"
	"math"
	"time"

	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/alias"
	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/memory"
	"github.com/shoalmq/shoal/broker/message"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/transport"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// neverExpires is the Session Expiry Interval of a session that does not expire, such as an
// MQTT 3 session with Clean Session 0.
const neverExpires = math.MaxUint32

// open requests the session from the Cluster. Nothing is read from the client until the
// Cluster has answered.
func (q *connect) open() error {
	if w := q.packet.Will; w != nil && q.bounds.IsTooLong(w.Topic) {
		return q.node.admission.Refuse(admission.LimitTopic, packet.TypeConnect)
	}
	a := q.accept()
	if q.tooLargeConnack(a) {
		// Such a CONNACK must not be sent [MQTT-3.1.2-24], and no other packet may be sent
		// before it [MQTT-3.2.0-1].
		return &packet.Error{Code: packet.CodePacketTooLarge, Packet: packet.TypeConnect, Reason: "CONNACK is above the client's maximum packet size"}
	}
	request := q.request(a)
	q.io.Lock()
	if q.phase.Load() != opening { // the connection has ended
		q.io.Unlock()
		q.leave()
		return nil
	}
	q.io.Pause(pauseOpening)
	q.io.Hold()
	q.io.Unlock()
	q.node.cluster.Open(request, &q.subscriber, func(l session.Link, o session.Opened, err error) {
		answer := func() { q.opened(a, l, o, err) } // it calls the Link, and done functions must not
		if err == nil {
			q.node.hub.Later(&q.io, answer)
		} else { // it logs, and the log may make it wait
			go func() { answer(); q.io.Drop() }()
		}
	})
	return nil
}

// tooLargeConnack reports whether the client would not accept the CONNACK. Without a Maximum Packet
// Size and data for authentication there is no need to encode it.
func (q *connect) tooLargeConnack(a *accepted) bool {
	if q.format.maxPacket == 0 && !q.packet.HasAuthMethod {
		return false
	}
	return q.format.tooLarge(len(q.connack(a, session.Opened{}).Append(nil, q.format.version)))
}

// accept returns the limits that will apply to the client if it gets its session.
func (q *connect) accept() *accepted {
	p, limits := q.packet, q.bounds.Limits
	a := &q.granted
	*a = accepted{
		client:    p.ClientID,
		bounds:    q.bounds,
		keepAlive: uint32(keepAliveFactor * float64(limits.KeepAlive(askedKeepAlive(p), p.Version).Milliseconds())),
		expiry:    limits.SessionExpiry(askedExpiry(p)),
		window:    max(limits.MaxInFlight, minWindow),
		bridge:    p.Bridge,
	}
	if a.mostWindow, a.asksWindow = a.window, p.Version == packet.V5; limits.WindowGrows {
		a.mostWindow = math.MaxUint16
	}
	if p.ReceiveMaximum != 0 {
		a.mostWindow = min(a.mostWindow, p.ReceiveMaximum)
	}
	if p.Bridge {
		a.mostWindow = min(a.mostWindow, bridgeWindow)
	}
	a.window = min(a.window, a.mostWindow)
	return a
}

// request returns the request for the Cluster. It does not refer to the packet's body.
func (q *connect) request(a *accepted) session.OpenRequest {
	r := session.OpenRequest{
		Client:        a.client,
		CleanStart:    q.packet.CleanStart,
		ExpirySeconds: a.expiry,
		Window:        a.window,
		Queue:         q.bounds.Queue,
		Waits:         q.conn.stillWaits, // may be kept, so it must not refer to q
		Payer:         admission.Payer(q.who, q.from()),
		OnlyOwn:       q.node.config.OwnSessions,
	}
	if q.who != nil {
		if u := q.node.admission.Config().Users[q.who.Username]; u != nil {
			r.PayerSessions = u.MaxSessions
		}
	}
	if q.format.version != packet.V5 {
		r.Held = q.flow.publishesHeld
	}
	if w := q.packet.Will; w != nil {
		r.Will = willMessage(w, a.client)
	}
	return r
}

// askedExpiry returns the Session Expiry Interval that the client requests.
func askedExpiry(p *packet.Connect) uint32 {
	switch {
	case p.Version == packet.V5:
		return p.SessionExpiry
	case p.CleanStart:
		return 0
	}
	return neverExpires
}

// askedKeepAlive returns the Keep Alive that the client requests.
func askedKeepAlive(p *packet.Connect) time.Duration { return time.Duration(p.KeepAlive) * time.Second }

func willMessage(w *packet.Will, publisher string) *shoalpb.Will {
	m := &shoalpb.Message{
		Topic:      w.Topic,
		Payload:    append([]byte(nil), w.Payload...),
		Properties: append([]byte(nil), w.Forward...),
		Qos:        uint32(w.QoS),
		Retain:     w.Retain,
		Publisher:  publisher,
	}
	if w.HasExpiry {
		m.ExpiryMs = message.ExpiryMillis(w.MessageExpiry)
	}
	return &shoalpb.Will{Message: m, DelayS: w.DelaySeconds}
}

// opened handles the Cluster's answer. Without an error, it must not wait: see transport.Hub.Later.
func (q *connect) opened(a *accepted, l session.Link, o session.Opened, err error) {
	switch {
	case errors.Is(err, session.ErrUndecided):
		q.leave()
		q.undecided(err.Error())
	case err != nil:
		q.leave()
		q.noteRefused(err)
		q.logRefused(err)
		q.refuseConnect(openCode(err), err.Error())
	case !q.serve(a, l, o):
		q.leave()
		// The client got no CONNACK. But the delayed Will of its connection before is gone, as it was to resume the
		// session. If it never comes back, only this Will says so.
		l.Close(session.CloseRequest{DiscardWill: !o.Present || q.packet.Will == nil || q.packet.Will.DelaySeconds == 0})
	default:
		q.node.metrics.connects.Add(1)
		q.listener.counts.connects.Add(1)
		if q.node.isWatched() {
			q.node.noteClient(event.Connect, a.client, q.who, q.from(), "listener "+q.listener.name)
		}
		q.node.log.Debug("client connected", "client", a.client, "version", q.format.version, "durable", o.Durable, "present", o.Present)
		if o.BehindOwner { // as a rule its node is dead, and thousands of clients follow
			q.node.memory.PutOffCollection()
		}
		q.endIfBanned() // the ban may have come after enter
		q.endIfWithdrawn()
		if o.Durable {
			l.Fetch()
		}
		q.io.Lock()
		q.resume(pauseOpening)
		q.unlock()
	}
}

// serve answers CONNECT with success and starts to serve the client. It reports false if the
// connection has ended.
func (q *connect) serve(a *accepted, l session.Link, o session.Opened) bool {
	a.link, a.payer = l, o.Payer
	a.durable, a.resumed, a.sentHi, a.since = o.Durable, o.Present && o.Durable, o.SentHi, q.node.metrics.clock()
	a.behindWill, a.restored = o.BehindWill, o.RestoredSeq
	c := q.client
	c.io.Lock()
	defer c.unlock()
	if c.phase.Load() != opening {
		return false
	}
	c.accepted, c.who = a, q.who
	c.subscriber.aliases = alias.Give(q.packet.TopicAliasMaximum)
	c.may.Store(q.may)
	if o.Durable || q.packet.Will == nil { // a durable session's Will outlives the connection
		c.keep(memory.Connect, 0)
	}
	ack := q.connack(a, o)
	c.append(packet.TypeConnack, func(dst []byte) []byte { return ack.AppendLimit(dst, c.format.version, c.format.maxPacket) })
	now := time.Now()
	c.phase.Store(serving)
	c.node.metrics.served.Add(1)
	if c.passing.authentication == nil {
		c.passing = nil
	} else {
		c.passing.deadline = 0
	}
	c.node.halfOpen.Release(&c.conn)
	c.io.Heard.Store(transport.Nanos(now))
	c.node.wheel.Schedule(&c.conn, c.checkServing(now))
	return true
}

func openCode(err error) packet.Code {
	if errors.Is(err, session.ErrOtherPayer) {
		return packet.CodeClientIdentifierNotValid
	}
	if code, ok := errorCode(err); ok {
		return code
	}
	return packet.CodeServerUnavailable
}

// connack returns the CONNACK for success, with the limits that apply to the client.
func (q *connect) connack(a *accepted, o session.Opened) *packet.Connack {
	asked, limits := q.packet, q.bounds.Limits
	p := &packet.Connack{
		SessionPresent:    o.Present,
		ReceiveMaximum:    limits.ReceiveMaximum,
		MaximumPacketSize: uint32(limits.MaxPacketBytes),
		TopicAliasMaximum: uint16(q.node.topicAliasMaximum(limits)),
	}
	if q.assigned { // [MQTT-3.2.2-16]
		p.AssignedClientID = a.client
	}
	if asked.HasAuthMethod { // [MQTT-4.12.0-5]
		p.AuthMethod, p.AuthData = asked.AuthMethod, asked.AuthData
	}
	if a.expiry != askedExpiry(asked) {
		p.HasSessionExpiry, p.SessionExpiry = true, a.expiry
	}
	if keepAlive := limits.KeepAlive(askedKeepAlive(asked), asked.Version); keepAlive != askedKeepAlive(asked) {
		p.HasServerKeepAlive, p.ServerKeepAlive = true, uint16(keepAlive/time.Second)
	}
	return p
}
