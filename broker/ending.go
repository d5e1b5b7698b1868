package broker

import (
	"errors"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/transport"
)

// throttles limit lines of the log with which clients could fill it.
type throttles struct {
	unkept  admission.Throttle // retained messages that were refused
	refused admission.Throttle // CONNECTs that were refused
	// closed are the clients whose connection the server has closed, by Reason Code.
	closed [256]admission.Throttle
}

// ending says how a connection ends.
type ending struct {
	// code is the Reason Code of DISCONNECT, which is sent if farewell is set.
	code     packet.Code
	farewell bool
	// why is written to the log and sent as Reason String; reference is the Server Reference,
	// empty for none.
	why       string
	reference string
	// request is for Link.Close; nil for an empty one.
	request *session.CloseRequest
}

// movable returns up to n clients that connected before a time. Clients of Unix sockets
// are on this machine, so they have no other node.
func movable(conns []*client, n int, before time.Duration) []*client {
	var durable, transient []*client
	for _, c := range conns {
		switch {
		case len(durable) == n:
			return durable
		case c.phase.Load() != serving, c.accepted.since >= before, c.listener.Addr().Network() == "unix":
		case c.accepted.durable:
			durable = append(durable, c)
		case len(transient) < n:
			transient = append(transient, c)
		}
	}
	return append(durable, transient[:min(len(transient), n-len(durable))]...)
}

// departure is why a node disconnects clients that can use other nodes.
type departure int

const (
	stopping departure = iota
	drained
	crowded
	noFiles
	departures
)

// departureNames are for metrics, departureReasons for clients and events.
var (
	departureNames   = [departures]string{"stopping", "drained", "rebalance", "open_files"}
	departureReasons = [departures]string{"server is shutting down", "this server is taken out of service", "this server has more clients than others", "this server has too many open files"}
)

// farewell is what disconnected clients are told. The Reason Code is moved if there is the address
// of another server for them, else alone.
type farewell struct {
	why          departure
	alone, moved packet.Code
	to           []string // names the other servers; nil for any
}

// end ends the connection if it has not ended already.
func (c *conn) end(e ending) {
	c.io.Lock()
	c.endLocked(e)
	c.unlock()
}

// goodbye ends the connection. MQTT 5 clients get DISCONNECT; for others the connection is
// just closed.
func (c *conn) goodbye(code packet.Code, why string) {
	c.end(ending{code: code, farewell: true, why: why})
}

// endLocked is end for callers that have locked c. With a farewell, or a CONNACK that the caller
// has put into the output, the client gets time to read it.
func (c *conn) endLocked(e ending) {
	phase := c.phase.Load()
	if phase >= closing {
		return
	}
	if phase <= proving {
		c.node.halfOpen.Leave()
	}
	if phase < serving {
		c.node.halfOpen.Release(c)
	}
	c.flow.stopSlowing()
	if phase == serving && e.farewell && c.format.version == packet.V5 {
		c.appendDisconnect(e)
	}
	if phase == serving {
		c.node.metrics.served.Add(-1)
	}
	c.phase.Store(closing)
	passingOf(c).request = e.request
	client := ""
	if phase >= serving { // before, it belongs to the goroutine that decides about CONNECT
		client = c.accepted.client
	}
	c.node.log.Debug("connection ends", "client", client, "reason", e.why, "code", e.code)
	if client != "" {
		kind := event.Disconnect
		if e.code == packet.CodeSessionTakenOver {
			kind = event.Takeover
		}
		c.node.noteClient(kind, client, c.who, c.from(), e.why)
	}
	if phase == serving && e.farewell {
		logClosed(c, e)
	}
	parts := e.farewell || e.why == clientLeft && transport.Parts(&c.io)
	if !parts && c.io.Pending() == 0 || c.io.IsMute() || c.io.Paused()&pauseBefore != 0 {
		c.io.Close()
		c.flow.work()
		return
	}
	until := time.Now().Add(lingerTime)
	passingOf(c).deadline = transport.Nanos(until)
	c.node.wheel.Schedule(c, until)
	c.io.Finish()
	c.flow.work()
}

// noteClient records an event of a client's connection. who is nil for an anonymous client.
func (n *node) noteClient(kind event.Kind, client string, who *access.Identity, from *access.Peer, why string) {
	e := event.Event{Kind: kind, Client: client, Address: event.AddressOf(from.Remote), Reason: why}
	if who != nil {
		e.User = who.Username
	}
	n.config.Events.Note(e)
}

// noteTopic records something that a client did to a Topic Name or Topic Filter.
func (n *node) noteTopic(kind event.Kind, client, topic, why string) {
	n.config.Events.Note(event.Event{Kind: kind, Client: client, Topic: topic, Reason: why})
}

// logClosed logs that the server closes a client's connection, unless the server stops. Locked.
func logClosed(c *conn, e ending) {
	switch e.code {
	case packet.CodeServerShuttingDown, packet.CodeUseAnotherServer, packet.CodeServerMoved:
		return
	}
	others, ok := c.node.throttles.closed[e.code].Allow(time.Now())
	if !ok {
		return
	}
	user := ""
	if c.who != nil {
		user = c.who.Username
	}
	c.node.log.Info("client disconnected by the server", "client", c.accepted.client, "user", user, "remote", c.from().Remote,
		"listener", c.listener.name, "reason", e.why, "code", e.code, "others", others)
}

// leave ends the connection of a client that has sent DISCONNECT. If the network connection
// ended while DISCONNECT waited in the line, its request still takes effect.
func (c *conn) leave(e ending) {
	c.io.Lock()
	defer c.unlock()
	if c.phase.Load() >= closing {
		passingOf(c).request = e.request
		return
	}
	c.endLocked(e)
}

// finishLocked ends the connection after everything that has arrived from the client is
// handled, because the last packet may be DISCONNECT. It does not wait for packets that
// arrive later. If the connection is finishing already, nothing changes: a client may connect several
// times, and its socket may fail meanwhile. Locked.
func (c *conn) finishLocked(e ending) {
	if c.phase.Load() != serving || c.io.Paused()&pauseLong != 0 {
		c.endLocked(e)
		return
	}
	if c.flow.finishing {
		return
	}
	c.flow.finishing = true
	c.io.Spawn(func() {
		c.awaitLastWords()
		c.end(e)
	})
}

// finish is finishLocked for callers that have not locked c.
func finish(c *conn, e ending) {
	c.io.Lock()
	defer c.unlock()
	c.finishLocked(e)
}

// awaitLastWords returns when everything that has arrived from the client is read and
// handled. It first waits for arrivedTime, because packets that the client sent before it
// connected again may arrive a little after its new connection. Then it counts pauses, not the
// time that passes: while a busy machine holds up this process, nothing is read.
func (c *conn) awaitLastWords() {
	const pause = arrivedTime / 10
	time.Sleep(arrivedTime)
	for range lastWordsTime / pause {
		c.io.Lock()
		over := c.phase.Load() != serving || c.io.Paused()&pauseLong != 0 || c.io.Quiet()
		c.io.Unlock()
		if over {
			return
		}
		time.Sleep(pause)
	}
}

// appendDisconnect puts DISCONNECT into the output.
func (c *conn) appendDisconnect(e ending) {
	p := packet.Disconnect{Code: e.code, ServerReference: e.reference}
	if c.format.problems {
		p.ReasonString = e.why
	}
	c.append(packet.TypeDisconnect, func(dst []byte) []byte { return p.AppendLimit(dst, c.format.version, c.format.maxPacket) })
}

// abort ends the connection at once, because the client is gone or its time is over.
func (c *conn) abort(why string) {
	c.io.Lock()
	c.abortLocked(why)
	c.unlock()
}

func (c *conn) abortLocked(why string) {
	c.endLocked(ending{why: why})
	c.io.Close()
}

// fail ends the connection because the Cluster could not do what the client waits for. The
// client gets no acknowledgement for it. Locked.
func (c *conn) fail(err error) {
	code := packet.CodeServerUnavailable
	if errors.Is(err, session.ErrNotOwner) {
		code = packet.CodeSessionTakenOver
	} else if c, ok := errorCode(err); ok {
		code = c
	}
	c.endLocked(ending{code: code, farewell: true, why: err.Error()})
}

// refuse ends the connection because of what the client sent. Before CONNACK
// the answer is CONNACK if the client's version is known, never DISCONNECT
// ([MQTT-3.14.0-1]).
func (c *conn) refuse(err error) {
	code, why := packet.CodeUnspecifiedError, err.Error()
	var e *packet.Error
	if errors.As(err, &e) {
		code = e.Code
	}
	if c.phase.Load() < serving {
		c.refuseConnect(code, why)
		return
	}
	c.goodbye(code, why)
}

// refuseConnect answers CONNECT with a failure and ends the connection ([MQTT-3.2.2-7]).
// There is no answer if the client's version is unknown.
func (c *conn) refuseConnect(code packet.Code, why string) {
	c.io.Lock()
	defer c.unlock()
	if c.phase.Load() >= serving {
		return
	}
	c.node.metrics.refused.Add(1)
	c.listener.counts.refused.Add(1)
	if c.format.version != 0 {
		if !code.In(packet.TypeConnack) {
			code = packet.CodeUnspecifiedError
		}
		p := packet.Connack{Code: code}
		if c.format.problems {
			p.ReasonString = why
		}
		c.append(packet.TypeConnack, func(dst []byte) []byte { return p.AppendLimit(dst, c.format.version, c.format.maxPacket) })
	}
	c.endLocked(ending{code: code, farewell: true, why: why})
	c.hurryIfFull()
}

// undecided ends a connection without CONNACK, because it is unknown whether the client's
// session was opened or still will be.
func (c *conn) undecided(why string) {
	c.io.Lock()
	defer c.unlock()
	if c.phase.Load() >= serving {
		return
	}
	c.node.metrics.refused.Add(1)
	c.listener.counts.refused.Add(1)
	c.endLocked(ending{why: why})
}

// Superseded is part of session.Sink ([MQTT-3.1.4-3]). Packets that the client sent before
// its new connection still take effect; the most important one is DISCONNECT.
func (c *conn) Superseded() {
	const why = "another connection has the session"
	if c.phase.Load() < serving {
		c.undecided(why)
	}
	c.io.Lock()
	defer c.unlock()
	c.finishLocked(ending{code: packet.CodeSessionTakenOver, farewell: true, why: why})
}

// Lost is part of session.Sink. Packets of the client that still wait here are dropped, except
// DISCONNECT. If an operator has ended the connection, all of them take effect.
func (c *conn) Lost(err error) {
	if c.phase.Load() < serving {
		c.undecided(err.Error())
	}
	if errors.Is(err, session.ErrKicked) {
		c.goodbye(packet.CodeAdministrativeAction, err.Error())
		return
	}
	c.goodbye(packet.CodeServerUnavailable, err.Error())
	c.flow.giveUp()
}

// Shed is part of memory.Client: it closes the connection because it holds too much memory.
func (c *conn) Shed(bytes int) {
	const why = "the server is short of memory and this client holds much of it"
	c.io.Lock()
	defer c.unlock()
	if c.phase.Load() < serving {
		c.node.log.Warn("short of memory: closing a connection before its CONNECT is answered", "listener", c.listener.name, "remote", c.io.RemoteAddr(), "holds", bytes)
		c.abortLocked(why)
		return
	}
	c.node.log.Warn("short of memory: closing a client", "client", c.accepted.client, "holds", bytes)
	c.endLocked(ending{code: packet.CodeQuotaExceeded, farewell: true, why: why})
}

// endIfBanned disconnects the client if an operator has banned it.
func (c *conn) endIfBanned() {
	c.io.Lock()
	a, who, phase := c.accepted, c.who, c.phase.Load()
	c.io.Unlock()
	if phase != serving {
		return
	}
	if c.node.admission.AdmitUnbanned(a.client, who, c.from) != nil {
		c.goodbye(packet.CodeAdministrativeAction, "banned by an operator") // 0x8A is for CONNACK only
	}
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
