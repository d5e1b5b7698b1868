package broker

import (
	"errors"
	"io"
	"time"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/internal/memory"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/transport"
)

// closeReason says how a connection ends.
type closeReason struct {
	// code is the Reason Code of DISCONNECT, which is sent if notify is set.
	code   packet.Code
	notify bool
	// text is written to the log and sent as Reason String. serverReference may be empty.
	text            string
	serverReference string
	// request is for Link.Close; nil for an empty one.
	request *session.CloseRequest
	// revoked says that the client has lost its access, which its event shows as 0x87.
	revoked bool
	// isTooFarBehind says that the node gives up what waits for the client, which is a loss to report.
	isTooFarBehind bool
}

// close ends the connection if it has not ended already.
func (c *conn) close(e closeReason) {
	c.io.Lock()
	c.closeLocked(e)
	c.unlock()
}

// disconnect ends the connection. MQTT 5 clients get DISCONNECT; for others the connection is
// just closed.
func (c *conn) disconnect(code packet.Code, reason string) {
	c.close(closeReason{code: code, notify: true, text: reason})
}

// closeLocked is close for callers that hold the lock. If e.notify is set, or output is left, the
// client gets lingerTime to read it.
func (c *conn) closeLocked(e closeReason) {
	phase := c.phase.Load()
	if phase >= phaseClosing {
		return
	}
	if phase <= phaseAuthenticating {
		c.broker.halfOpen.Leave()
	}
	if phase < phaseServing {
		c.broker.halfOpen.Release(c)
	}
	if phase == phaseAwaitingConnect && !e.notify {
		c.recordEndBeforeConnect()
	}
	c.cancelRatePause()
	if phase == phaseServing && e.notify && c.format.version == packet.V5 {
		c.appendDisconnect(e)
	}
	if phase == phaseServing {
		c.broker.metrics.served.Add(-1)
	}
	c.phase.Store(phaseClosing)
	c.ensureCold().closeRequest, c.ensureCold().closeText, c.ensureCold().wasTooFarBehind = e.request, e.text, e.isTooFarBehind
	client := ""
	if phase >= phaseServing { // before CONNACK, the owner of the connectRequest may change it
		client = c.accepted.clientID
	}
	c.broker.log.Debug("connection ends", "client", client, "reason", e.text, "code", e.code)
	if client != "" {
		kind := event.Disconnect
		if e.code == packet.CodeSessionTakenOver {
			kind = event.Takeover
		}
		end := event.Event{Kind: kind, Client: client, Reason: e.text}
		if e.revoked || e.notify && e.code == packet.CodeNotAuthorized {
			end.Code = uint8(packet.CodeNotAuthorized)
		}
		c.broker.recordClientEvent(end, c.identity, c.remotePeer())
	}
	if c.observed {
		c.broker.config.Clients.Disconnected(client, e.text, c.takeActivity())
	}
	if phase == phaseServing && e.notify {
		c.logClosed(e)
		c.reportClosed(e)
	}
	lingers := e.notify || e.text == reasonClientDisconnected && c.io.HasCloseHandshake()
	if !lingers && c.io.Pending() == 0 || c.io.IsMute() || c.io.Paused()&pauseHandshake != 0 {
		c.io.Close()
		c.resumePending()
		return
	}
	until := time.Now().Add(lingerTime)
	c.ensureCold().deadline = transport.Nanos(until)
	c.broker.wheel.Schedule(c, until)
	c.io.Finish()
	c.resumePending()
}

// logClosed logs that the server closes a client's connection, unless the server stops. Locked.
func (c *conn) logClosed(e closeReason) {
	switch e.code {
	case packet.CodeServerShuttingDown, packet.CodeUseAnotherServer, packet.CodeServerMoved:
		return
	}
	others, ok := c.broker.throttles.closed[e.code].Allow(time.Now())
	if !ok {
		return
	}
	user := ""
	if c.identity != nil {
		user = c.identity.Username
	}
	c.broker.log.Info("client disconnected by the server", "client", c.accepted.clientID, "user", user, "remote", c.remotePeer().Remote,
		"listener", c.listener.name, "reason", e.text, "code", e.code, "others", others)
}

// closeOnDisconnect ends the connection of a client that has sent DISCONNECT. If the network
// connection ended while DISCONNECT was pending, its request still takes effect.
func (c *conn) closeOnDisconnect(e closeReason) {
	c.io.Lock()
	defer c.unlock()
	if c.phase.Load() >= phaseClosing {
		cold := c.ensureCold()
		if was := cold.closeRequest; was != nil && was.DiscardWill { // a revoked client cannot ask for its Will
			e.request.DiscardWill = true
		}
		cold.closeRequest = e.request
		return
	}
	c.closeLocked(e)
}

// closeAfterInputLocked ends the connection after all input that has arrived is handled, because
// the last packet may be DISCONNECT. It does not wait for packets that arrive later. Further calls
// change nothing: a client may connect several times, and its socket may fail meanwhile. Locked.
func (c *conn) closeAfterInputLocked(e closeReason) {
	if c.phase.Load() != phaseServing || c.io.Paused()&longPauses != 0 {
		c.closeLocked(e)
		return
	}
	if c.closingAfterInput {
		return
	}
	c.closingAfterInput = true
	c.io.Spawn(func() {
		c.awaitInputHandled()
		c.close(e)
	})
}

// closeAfterInput is closeAfterInputLocked for callers that have not locked c.
func (c *conn) closeAfterInput(e closeReason) {
	c.io.Lock()
	defer c.unlock()
	c.closeAfterInputLocked(e)
}

// awaitInputHandled returns when all input that has arrived is read and handled. It first waits for
// lateInputDelay, because packets that the client sent before it connected again may arrive a
// little after its new connection. Its limit counts sleeps, not elapsed time, because nothing is
// read while a busy machine does not run this process.
func (c *conn) awaitInputHandled() {
	const pause = lateInputDelay / 10
	time.Sleep(lateInputDelay)
	for range maxInputWait / pause {
		c.io.Lock()
		over := c.phase.Load() != phaseServing || c.io.Paused()&longPauses != 0 || c.io.Quiet()
		c.unlock()
		if over {
			return
		}
		time.Sleep(pause)
	}
}

// appendDisconnect puts DISCONNECT into the output.
func (c *conn) appendDisconnect(e closeReason) {
	p := packet.Disconnect{Code: e.code, ServerReference: e.serverReference}
	if c.format.problemInfo {
		p.ReasonString = e.text
	}
	c.appendPacket(packet.TypeDisconnect, func(dst []byte) []byte { return p.AppendLimit(dst, c.format.version, c.format.maxPacket) })
}

// abort ends the connection at once, because the client is gone or its time is over.
func (c *conn) abort(reason string) {
	c.io.Lock()
	c.abortLocked(reason)
	c.unlock()
}

func (c *conn) abortLocked(reason string) {
	c.closeLocked(closeReason{text: reason})
	c.io.Close()
}

// closeOnClusterError ends the connection because the Cluster could not do what the client waits
// for. The client gets no acknowledgement for it. Locked.
func (c *conn) closeOnClusterError(err error) {
	code := packet.CodeServerUnavailable
	if errors.Is(err, session.ErrNotOwner) {
		code = packet.CodeSessionTakenOver
	} else if known, ok := errorCode(err); ok {
		code = known
	}
	c.closeLocked(closeReason{code: code, notify: true, text: err.Error()})
}

// refuse ends the connection because of what the client sent. Before CONNACK
// the answer is CONNACK if the client's version is known, never DISCONNECT
// ([MQTT-3.14.0-1]).
func (c *conn) refuse(err error) {
	code := packet.CodeUnspecifiedError
	var e *packet.Error
	if errors.As(err, &e) {
		code = e.Code
	}
	if c.phase.Load() == phaseAwaitingConnect {
		c.recordBadFirstPacket(err)
	}
	if c.phase.Load() < phaseServing {
		c.refuseConnect(code, err)
		return
	}
	c.disconnect(code, err.Error())
}

// refuseConnect answers CONNECT with a failure and ends the connection ([MQTT-3.2.2-7]).
// There is no answer if the client's version is unknown, or with Config.CloseTemporaryRefusals.
func (c *conn) refuseConnect(code packet.Code, err error) {
	reason := err.Error()
	c.io.Lock()
	defer c.unlock()
	if c.phase.Load() >= phaseServing {
		return
	}
	c.broker.metrics.refused.Add(1)
	c.listener.counts.refused.Add(1)
	if why, ok := temporaryRefusalOf(code, err); ok && c.broker.config.CloseTemporaryRefusals {
		c.broker.metrics.refusedSilently[why].Add(1)
	} else if c.format.version != 0 {
		if !code.In(packet.TypeConnack) {
			code = packet.CodeUnspecifiedError
		}
		p := packet.Connack{Code: code}
		if c.format.problemInfo {
			p.ReasonString = reason
		}
		c.appendPacket(packet.TypeConnack, func(dst []byte) []byte { return p.AppendLimit(dst, c.format.version, c.format.maxPacket) })
	}
	c.closeLocked(closeReason{code: code, notify: true, text: reason})
	c.shortenLingerIfFull()
}

// closeWithoutConnack ends a connection without CONNACK, because it is unknown whether the client's
// session was opened or still will be.
func (c *conn) closeWithoutConnack(reason string) {
	c.io.Lock()
	defer c.unlock()
	if c.phase.Load() >= phaseServing {
		return
	}
	c.broker.metrics.refused.Add(1)
	c.listener.counts.refused.Add(1)
	c.closeLocked(closeReason{text: reason})
}

// Superseded is part of session.Sink ([MQTT-3.1.4-3]). Packets that the client sent before
// its new connection still take effect; the most important one is DISCONNECT.
func (c *conn) Superseded() {
	const reason = "another connection has the session"
	if c.phase.Load() < phaseServing {
		c.closeWithoutConnack(reason)
	}
	c.io.Lock()
	defer c.unlock()
	c.closeAfterInputLocked(closeReason{code: packet.CodeSessionTakenOver, notify: true, text: reason})
}

// Lost is part of session.Sink. Packets of the client that still wait here are dropped, except
// DISCONNECT. If an operator has ended the connection, all of them take effect.
func (c *conn) Lost(err error) {
	if c.phase.Load() < phaseServing {
		c.closeWithoutConnack(err.Error())
	}
	if errors.Is(err, session.ErrKicked) {
		c.disconnect(packet.CodeAdministrativeAction, err.Error())
		return
	}
	code := packet.CodeServerUnavailable
	if errors.Is(err, session.ErrNotOwner) {
		code = packet.CodeSessionTakenOver
	}
	c.disconnect(code, err.Error())
	c.abandonPending()
}

// errorCode returns the Reason Code for an error, if an acknowledgement can carry one.
func errorCode(err error) (packet.Code, bool) {
	switch {
	case errors.Is(err, session.ErrQuota), errors.Is(err, session.ErrNoSpace), session.IsPartial(err):
		return packet.CodeQuotaExceeded, true
	case errors.Is(err, session.ErrBusy):
		return packet.CodeServerBusy, true
	case errors.Is(err, session.ErrIDInUse):
		return packet.CodePacketIdentifierInUse, true
	}
	return 0, false
}

// ReadFailed is part of transport.User. If DISCONNECT is pending, the client has left in order.
func (c *conn) ReadFailed(err error) {
	c.io.Lock()
	defer c.unlock()
	reason := "connection lost: " + err.Error()
	if errors.Is(err, io.EOF) {
		reason = "the client closed the connection without DISCONNECT"
	}
	if c.hasPendingDisconnect() {
		reason = reasonClientDisconnected
	}
	c.abortLocked(reason)
}

// WriteFailed is part of transport.User. The client may have sent DISCONNECT before it
// stopped reading, so what has arrived from it is handled first.
func (c *conn) WriteFailed(err error) {
	e := closeReason{text: "write: " + err.Error()}
	c.io.Lock()
	defer c.unlock()
	if c.phase.Load() != phaseServing {
		c.abortLocked(e.text)
		return
	}
	c.closeAfterInputLocked(e)
}

// Ended is part of transport.User: it ends the client's subscriptions and closes its
// session's Link.
func (c *conn) Ended() {
	c.io.Lock()
	if p := c.cold; p != nil && p.cancelAuth != nil {
		p.cancelAuth()
	}
	c.unlock()
	sentHi := c.endDeliveries()
	c.awaitPending()
	c.io.Lock()
	if c.service != nil {
		c.service.cancel()
	}
	accepted, request := c.accepted, session.CloseRequest{}
	if p := c.cold; p != nil && p.closeRequest != nil {
		request = *p.closeRequest
	}
	if c.cold != nil && c.broker.config.StatusDetails {
		request.Reason = statusText(c.cold.closeText)
	}
	if accepted != nil && accepted.durable {
		request.SentHi = &sentHi
	}
	c.unlock()
	if accepted != nil {
		accepted.link.Close(request)
		c.abandonAcks()
	}
}

// Released is part of transport.User. It gives back the memory that the client holds.
// Messages that its Link still handles belong to the Cluster.
func (c *conn) Released() {
	c.io.Lock()
	c.reportActivity(false)
	c.setAwaitsRoom(false)
	c.unlock()
	c.broker.wheel.Cancel(c)
	c.addMemory(memory.Connections, -connectionBytes)
	if c.service != nil {
		c.addMemory(memory.Connections, -c.service.bytes)
	}
	if c.topicNames != nil {
		c.addMemory(memory.Aliases, -c.topicNames.aliases.Bytes())
	}
	c.addMemory(memory.Aliases, -c.sender.AliasBytes())
	c.account.Close(&c.broker.ledger)
	c.topicNames, c.incoming = nil, nil // a cached match may still refer to the client
	c.broker.removeConn(c)
}
