package broker

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/memory"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/topic"
)

var (
	errShortOfMemory = &packet.Error{Code: packet.CodeServerBusy, Packet: packet.TypeConnect, Reason: "the server is short of memory"}
	errLargeWill     = &packet.Error{Code: packet.CodeQuotaExceeded, Packet: packet.TypeConnect, Reason: "the server is short of memory, and this Will is large"}
)

// connect is a CONNECT that is being decided: first who the client is and what it may do,
// then which session it gets (open.go). Only one goroutine at a time uses it, the one that
// decides. Meanwhile nothing is read from the client ([MQTT-3.1.4-6]).
type connect struct {
	*client
	packet   *packet.Connect
	assigned bool // the server assigned the Client Identifier
	who      *access.Identity
	may      *access.Permissions
	bounds   *admission.Bounds // nil until the client counts towards its user's limits
}

// connectBytes returns the memory that a CONNECT holds until it is decided.
func connectBytes(p *packet.Connect) int {
	n := len(p.ClientID) + len(p.Username) + len(p.Password) + len(p.AuthData)
	if p.Will != nil {
		n += len(p.Will.Topic) + len(p.Will.Payload) + len(p.Will.Forward)
	}
	return n
}

// begin starts the decision, or refuses the CONNECT at once.
func (q *connect) begin() error {
	if err := q.check(); err != nil {
		return err
	}
	switch policy := &q.listener.policy; {
	case q.packet.HasAuthMethod:
		return q.prove()
	case !policy.AsksNobody() || q.listener.clientIDs == UsernameAsClientID:
		q.admit()
		return nil
	case !policy.AllowAnonymous:
		return &packet.Error{Code: packet.CodeNotAuthorized, Packet: packet.TypeConnect, Reason: access.ErrNotAuthorized.Error()}
	}
	return q.enter()
}

// check refuses a CONNECT that is well-formed but cannot be served. It assigns a Client
// Identifier if the client sent none.
func (q *connect) check() error {
	p, will := q.packet, q.packet.Will
	refuse := func(code packet.Code, reason string) error {
		return &packet.Error{Code: code, Packet: packet.TypeConnect, Reason: reason}
	}
	switch {
	case len(p.ClientID) > access.MaxNameBytes: // [MQTT-3.1.3-8]
		return refuse(packet.CodeClientIdentifierNotValid, "client identifier is too long")
	case p.ClientID == "" && (q.listener.clientIDs == RequiredClientID || p.Version == packet.V31 || p.Version == packet.V311 && !p.CleanStart):
		return refuse(packet.CodeClientIdentifierNotValid, "client identifier is empty")
	}
	if will != nil {
		if err := topic.ValidateName(will.Topic); err != nil {
			return refuse(packet.CodeTopicNameInvalid, "will "+err.Error())
		}
		if IsReserved(will.Topic) {
			return refuse(packet.CodeNotAuthorized, "the topic of the will is the server's")
		}
	}
	if p.ClientID == "" {
		p.ClientID, q.assigned = q.node.config.NewClientID(), true
	}
	if q.node.memory.IsShort(memory.RefuseConnects) {
		return errShortOfMemory
	}
	if will != nil && len(will.Topic)+len(will.Payload)+len(will.Forward) > largeWill && q.node.memory.IsScarce() {
		return errLargeWill
	}
	return q.node.admission.AdmitUnbanned(p.ClientID, nil, q.from)
}

// admit authenticates and authorizes the client, and then requests its session. That may take
// long, so it runs in its own goroutine.
func (q *connect) admit() {
	q.own()
	ctx, cancel := context.WithTimeout(q.node.ctx, admissionTimeout)
	q.io.Lock()
	defer q.io.Unlock()
	q.io.Pause(pauseOpening)
	passingOf(&q.conn).stopDeciding = cancel
	q.io.Spawn(func() {
		defer cancel()
		if err := q.decide(ctx); err != nil {
			q.noteRefused(err)
			q.refuse(err)
		}
	})
}

// noteRefused records that the client was refused.
func (q *connect) noteRefused(err error) {
	q.node.noteClient(event.Refuse, q.packet.ClientID, q.who, q.from(), err.Error())
}

// own copies the parts of the packet that are needed later: the packet's body is valid only
// while the packet is handled.
func (q *connect) own() {
	p := q.packet
	p.Password = bytes.Clone(p.Password)
	p.AuthData = bytes.Clone(p.AuthData)
	if p.Will != nil {
		p.Will.Payload = bytes.Clone(p.Will.Payload)
		p.Will.Forward = bytes.Clone(p.Will.Forward)
	}
}

// decide authenticates and authorizes the client, and requests its session.
func (q *connect) decide(ctx context.Context) error {
	who, err := q.listener.policy.Authenticate(ctx, q.credentials())
	if err != nil {
		q.node.admission.LoginFailed(q.credentials(), err)
		return q.refusal(err)
	}
	return q.admitted(who)
}

func (q *connect) credentials() *access.Credentials {
	p := q.packet
	return &access.Credentials{
		ClientID: p.ClientID, Assigned: q.assigned, Version: p.Version,
		HasUsername: p.HasUsername, Username: p.Username,
		HasPassword: p.HasPassword, Password: p.Password,
		Method: p.AuthMethod, Peer: q.from(),
	}
}

// admitted continues after authentication; who is nil for an anonymous client.
func (q *connect) admitted(who *access.Identity) error {
	err := q.authorize(who)
	if err != nil {
		q.logRefused(err)
	}
	return err
}

// logRefused logs that a CONNECT is refused for another reason than its credentials.
func (q *connect) logRefused(why error) {
	if others, ok := q.node.throttles.refused.Allow(time.Now()); ok {
		q.node.log.Info("client refused", "client", access.Logged(q.packet.ClientID), "user", access.LoggedName(q.packet.Username), "remote", q.from().Remote,
			"listener", q.listener.name, "reason", why, "others", others)
	}
}

// authorize checks that the client may connect and may publish its Will, and requests its
// session.
func (q *connect) authorize(who *access.Identity) error {
	p := q.packet
	if who != nil {
		q.node.admission.LoginSucceeded()
		if who.ClientID != "" {
			p.ClientID = who.ClientID
		}
	}
	if q.listener.clientIDs == UsernameAsClientID {
		if who == nil || who.Username == "" {
			return q.refusal(fmt.Errorf("%w without a user name", access.ErrNotAuthorized))
		}
		p.ClientID = who.Username
	}
	may, err := q.permissions(p.ClientID, who)
	if err != nil {
		return q.refusal(err)
	}
	if w := p.Will; w != nil && may != nil && !(*may).Publish(w.Topic, w.QoS, w.Retain) {
		return q.refusal(fmt.Errorf("%w to publish the will", access.ErrNotAuthorized))
	}
	q.who, q.may = who, may
	return q.enter()
}

// enter applies the limits of the client's listener and user, and requests the session. A client that
// cannot be served at the moment comes again and again, and must not be banned for that. So it does not
// count.
func (q *connect) enter() (err error) {
	if err := q.refuseWithdrawn(); err != nil {
		return err
	}
	if err := q.node.admission.AdmitUnbanned(q.packet.ClientID, q.who, q.from); err != nil {
		return err
	}
	if err := q.node.cluster.Ready(); err != nil {
		return &packet.Error{Code: packet.CodeServerUnavailable, Packet: packet.TypeConnect, Reason: err.Error()}
	}
	if q.bounds, err = q.node.admission.AdmitClient(q.listener.limits, q.packet.ClientID, q.who, q.from(), !q.node.cluster.IsAway(q.packet.ClientID)); err != nil {
		return err
	}
	if w := q.packet.Will; w != nil && q.bounds.IsTooLarge(w.Payload) {
		err = &packet.Error{Code: packet.CodeQuotaExceeded, Packet: packet.TypeConnect, Reason: "the payload of the will is too large"}
	} else {
		err = q.open()
	}
	if err != nil {
		q.leave()
	}
	return err
}

// leave undoes enter for a client that gets no session.
func (q *connect) leave() { q.node.admission.Leave(q.listener.limits, q.bounds, q.packet.ClientID) }
