package broker

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/transport"
)

// enhancedAuth is the state of a client's enhanced authentication (MQTT 5 §4.12). Client and server
// exchange AUTH packets between CONNECT and CONNACK, and again later if the client
// re-authenticates. An access.EnhancedAuthenticator knows the contents of these packets; this file
// knows who may send which packet, and when.
//
// Steps may block, so each runs in its own goroutine. Before CONNACK the client is not read
// during a step, and between steps it may send only AUTH and DISCONNECT ([MQTT-3.1.2-30]).
// Until it is authenticated, its connection counts as half open: like connections without
// CONNECT, these are limited in number (admission.HalfOpen) and in time. During a
// re-authentication the client is served as usual.
type enhancedAuth struct {
	method   string        // the Authentication Method of CONNECT; immutable
	exchange *authExchange // nil if none is in progress. Locked.
}

// authExchange is one run of an Authentication Method. It runs one step at a time. The connection's
// lock guards its fields, except run.
type authExchange struct {
	credentials *access.Credentials
	// run is nil before the first step. Only the step in progress uses it.
	run  access.Exchange
	busy bool
	// connect is the CONNECT that waits for the result, nil for a re-authentication.
	connect  *connectRequest
	deadline time.Time
}

// beginEnhancedAuth begins the exchange that CONNECT requests.
func (c *conn) beginEnhancedAuth(q *connectRequest) error {
	if c.listener.policy.Enhanced == nil { // [MQTT-4.12.0-1]
		return &packet.Error{Code: packet.CodeBadAuthenticationMethod, Packet: packet.TypeConnect, Reason: access.ErrUnknownMethod.Error()}
	}
	q.cloneBuffers()
	a := &enhancedAuth{method: q.packet.AuthMethod, exchange: &authExchange{credentials: c.credentials(q), connect: q}}
	c.io.Lock()
	defer c.unlock()
	c.ensureCold().auth = a
	if c.phase.Load() == phaseAuthenticating {
		a.exchange.deadline = transport.At(c.cold.deadlineNanos())
		c.io.Pause(pauseOpening)
		c.startAuthStep(a, a.exchange, q.packet.AuthData)
	}
	return nil
}

// loadAuth returns the client's authentication, nil if CONNECT named no method.
func (c *conn) loadAuth() *enhancedAuth {
	c.io.Lock()
	defer c.unlock()
	if c.cold == nil {
		return nil
	}
	return c.cold.auth
}

func authProtocolError(reason string) error {
	return &packet.Error{Code: packet.CodeProtocolError, Packet: packet.TypeAuth, Reason: reason}
}

// handleAuth handles AUTH from the client: the next step of an exchange, or the start of a
// re-authentication.
func (c *conn) handleAuth(p *packet.Auth) error {
	a := c.loadAuth()
	if a == nil { // [MQTT-4.12.0-7]
		return authProtocolError("no authentication method was agreed")
	}
	if p.AuthMethod != a.method { // [MQTT-4.12.0-5] [MQTT-4.12.1-1]
		return authProtocolError("authentication method differs from the one in CONNECT")
	}
	c.io.Lock()
	defer c.unlock()
	x, phase := a.exchange, c.phase.Load()
	switch {
	case phase != phaseAuthenticating && phase != phaseServing:
		return nil
	case x != nil && x.busy:
		return authProtocolError("AUTH arrived before the previous one was answered")
	case p.Code == packet.CodeContinueAuthentication && x == nil:
		return authProtocolError("there is no authentication exchange to continue")
	case p.Code == packet.CodeReauthenticate && x != nil:
		return authProtocolError("an authentication exchange is already in progress")
	case x == nil:
		x = c.beginReauth(a)
	case phase == phaseAuthenticating:
		c.io.Pause(pauseOpening)
	}
	c.startAuthStep(a, x, bytes.Clone(p.AuthData))
	return nil
}

// beginReauth begins a re-authentication. Locked.
func (c *conn) beginReauth(a *enhancedAuth) *authExchange {
	now := time.Now()
	id, _ := c.accepted.namespace.UnmountClient(c.accepted.clientID)
	a.exchange = &authExchange{
		credentials: &access.Credentials{
			ClientID: id, Version: c.format.version, Method: a.method, Peer: c.remotePeer(),
			HasUsername: true, Username: c.identity.Username, Proved: c.identity,
		},
		deadline: now.Add(c.broker.admission.Config().ConnectTimeout),
	}
	c.ensureCold().deadline = transport.Nanos(a.exchange.deadline)
	c.broker.wheel.Schedule(c, now.Add(wheelInterval))
	return a.exchange
}

// startAuthStep runs one step in its own goroutine. Locked.
func (c *conn) startAuthStep(a *enhancedAuth, x *authExchange, data []byte) {
	ctx, cancel := context.WithDeadline(c.broker.ctx, sooner(x.deadline, time.Now().Add(admissionTimeout)))
	x.busy, c.ensureCold().cancelAuth = true, cancel
	c.io.Spawn(func() {
		defer cancel()
		if err := c.runAuthStep(ctx, a, x, data); err != nil {
			if x.connect != nil {
				c.recordRefusal(x.connect, err)
			}
			c.refuse(err)
		}
	})
}

// runAuthStep lets the method handle the client's data, and acts on the result.
func (c *conn) runAuthStep(ctx context.Context, a *enhancedAuth, x *authExchange, data []byte) error {
	reply, identity, err := x.step(ctx, c.listener.policy.Enhanced, data)
	switch {
	case err != nil:
		c.broker.admission.LoginFailed(x.credentials, err)
		return c.authError(err)
	case identity == nil:
		return c.continueAuth(a, x, reply)
	case x.connect != nil:
		return c.finishAuth(ctx, a, x, reply, identity)
	}
	return c.finishReauth(a, reply, identity)
}

// step passes the client's data to the authenticator. The first call begins the exchange.
func (x *authExchange) step(ctx context.Context, by access.EnhancedAuthenticator, data []byte) (reply []byte, identity *access.Identity, err error) {
	if x.run == nil {
		if x.run, err = by.Begin(ctx, x.credentials); err != nil {
			return nil, nil, err
		}
	}
	reply, identity, err = x.run.Step(ctx, data)
	if err == nil && ctx.Err() != nil { // the answer came too late
		err = context.Cause(ctx)
	}
	return reply, identity, err
}

// continueAuth asks the client for the next step ([MQTT-4.12.0-2]).
func (c *conn) continueAuth(a *enhancedAuth, x *authExchange, reply []byte) error {
	auth, err := c.encodeAuth(a, packet.CodeContinueAuthentication, reply)
	if err != nil {
		return err
	}
	c.io.Lock()
	defer c.unlock()
	x.busy = false
	c.appendPacket(packet.TypeAuth, func(dst []byte) []byte { return append(dst, auth...) })
	if c.phase.Load() == phaseAuthenticating {
		c.resume(pauseOpening)
	}
	return nil
}

// encodeAuth returns an AUTH packet for the client ([MQTT-4.12.0-5]).
func (c *conn) encodeAuth(a *enhancedAuth, code packet.Code, data []byte) ([]byte, error) {
	p := packet.Auth{Code: code, AuthMethod: a.method, AuthData: data}
	b := p.AppendLimit(nil, c.format.version, c.format.maxPacket)
	if len(b) == 0 { // [MQTT-3.1.2-24]
		return nil, &packet.Error{Code: packet.CodePacketTooLarge, Packet: packet.TypeAuth, Reason: "AUTH is larger than the client's maximum packet size"}
	}
	return b, nil
}

// finishAuth continues with CONNECT after a successful exchange. reply is sent with CONNACK.
func (c *conn) finishAuth(ctx context.Context, a *enhancedAuth, x *authExchange, reply []byte, identity *access.Identity) error {
	c.io.Lock()
	if c.phase.Load() != phaseAuthenticating {
		c.unlock()
		return nil
	}
	c.phase.Store(phaseOpening)
	a.exchange = nil
	c.unlock()
	c.broker.halfOpen.Leave()
	x.connect.packet.AuthData = reply
	return c.afterAuthentication(ctx, x.connect, identity)
}

// finishReauth applies the result of a re-authentication. It must be for the same user, so only the
// expiry of the identity and the permissions can change.
func (c *conn) finishReauth(a *enhancedAuth, reply []byte, identity *access.Identity) error {
	ns := c.accepted.namespace
	id, _ := ns.UnmountClient(c.accepted.clientID)
	if identity.Username != c.identity.Username || identity.Tenant != c.identity.Tenant || identity.ClientID != "" && identity.ClientID != id {
		return c.authError(fmt.Errorf("%w: re-authentication as another user or client", access.ErrNotAuthorized))
	}
	identity = withGate(withNamespace(identity, ns), c.identity.Gate) // the names are the same
	if access.CheckProofs(identity, nil) != nil && c.closeIfRevoked() {
		return nil
	}
	permissions, err := c.askAuthorizer(id, identity)
	if err != nil {
		return c.authError(err)
	}
	auth, err := c.encodeAuth(a, packet.CodeSuccess, reply)
	if err != nil {
		return err
	}
	c.io.Lock()
	defer c.unlock()
	if c.phase.Load() != phaseServing {
		return nil
	}
	a.exchange, c.identity, c.cold.deadline = nil, identity, 0
	c.permissions.Store(mountPermissions(c.service.restrict(permissions), ns))
	c.appendPacket(packet.TypeAuth, func(dst []byte) []byte { return append(dst, auth...) })
	c.broker.wheel.Schedule(c, time.Now().Add(wheelInterval)) // for the new Expires
	return nil
}
