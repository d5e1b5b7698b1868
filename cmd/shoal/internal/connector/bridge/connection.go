package bridge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	"github.com/shoalmq/shoal/cmd/shoal/mqtt"
)

// connection is one connection of a relay. setup.go has the methods for its beginning, and out.go and in.go those for
// the two directions.
type connection struct {
	*relay
	server    *section.Server
	socket    *socket
	connack   *packet.Connack
	keepAlive time.Duration
	output    []byte // what the socket has not taken yet
	// otherBroker names the other broker in the marks of messages.
	otherBroker string

	setup       setup
	isReady     bool
	silentPings int
	// stall is why a direction has stopped, if one has. stallEnds then ends the connection.
	stall     error
	stallEnds <-chan time.Time

	// Messages to the other broker.
	next         int               // the index in pending of the first entry that this connection has not sent
	inFlight     map[uint16]*entry // by Packet Identifier
	unanswered   int               // those that wait for PUBACK or PUBREC
	alone        *entry            // the entry that is sent alone, if any
	rejected     []*entry          // those to be set aside
	overQuota    []*entry          // those refused for a quota since the last one that was accepted
	nextSend     time.Time         // for max-rate
	isOutStalled bool

	// Messages from the other broker.
	intake           intake
	replies          []*reply         // in the order of the packets that they answer
	awaited          map[replyID]bool // those of QoS 2 that wait for the cluster
	unwanted         []unwanted       // those to be set aside
	uncommitted      int
	uncommittedBytes int
	isInStalled      bool
}

// newConnection takes over nc, on which the other broker has sent ack.
func (r *relay) newConnection(ctx context.Context, to *section.Server, nc net.Conn, ack *packet.Connack) (*connection, error) {
	c := &connection{relay: r, server: to, connack: ack, intake: r.newIntake(ack), inFlight: map[uint16]*entry{}, awaited: map[replyID]bool{}}
	if err := c.planSetup(ctx); err != nil {
		// A new session is ended, so that the next connection gets Session Present 0 too. Only MQTT 5 can do that.
		r.disconnect(nc, &packet.Disconnect{Code: packet.CodeDisconnectWithWill, HasSessionExpiry: !ack.SessionPresent})
		return nil, err
	}
	r.hasConnected = true
	c.otherBroker = nameOfBroker(ack, r.session.Source)
	c.keepAlive = time.Duration(cmp.Or(int(ack.ServerKeepAlive), r.config.KeepAliveSeconds, defaultKeepAliveSeconds)) * time.Second
	c.socket = startSocket(nc, r.version, c.keepAlive*maxSilentPings/2, r.session.CheckLease)
	return c, nil
}

// serve returns when the connection has ended and the Link has answered everything, so that the next connection
// begins with what is committed. The result is nil if the connector is paused.
func (c *connection) serve(ctx context.Context) error {
	c.publishRemoteState("1")
	c.continueSetup()
	err := c.exchange(ctx)
	if err == nil || ctx.Err() != nil { // the session and its subscriptions stay
		c.publishRemoteState("0")
		c.send(&packet.Disconnect{})
		c.socket.close(c.output)
	} else {
		c.socket.close(nil)
		c.blameUnanswered(err)
	}
	if c.isReady {
		c.publishState(false)
	}
	return joinErrors(err, c.mailbox.drain(ctx))
}

func (c *connection) exchange(ctx context.Context) error {
	ping, rate := time.NewTicker(c.keepAlive/2), time.NewTimer(0)
	defer ping.Stop()
	defer rate.Stop()
	for !c.session.IsPaused() {
		c.handleWaiting()
		c.setAsideUnwanted(ctx)
		if wait := c.sendEntries(); wait > 0 {
			rate.Reset(wait)
		}
		if len(c.rejected) > 0 {
			if err := c.setAside(ctx); err != nil {
				return err
			}
			continue
		}
		received, toWrite := c.socket.received, c.socket.toWrite
		if c.uncommitted > 2*receiveMaximum || c.uncommittedBytes > maxUncommittedBytes {
			received, c.silentPings = nil, 0
		}
		if len(c.output) == 0 {
			toWrite = nil
		}
		var err error
		select {
		case toWrite <- c.output:
			c.output = nil
		case batch, ok := <-received:
			if !ok {
				return c.lost(c.socket.readErr)
			}
			for i := 0; i < len(batch) && err == nil; i++ {
				err = c.handle(ctx, batch[i])
			}
		case err = <-c.socket.writeErr:
		case <-c.mailbox.arrived:
			err = c.mailbox.handleAll()
		case <-ping.C:
			err = c.ping()
		case <-c.stallEnds:
			err = c.stall
		case <-rate.C:
		case <-c.session.Arrived():
		case <-c.session.StateChanged():
		case <-ctx.Done():
			err = ctx.Err()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// errClosed means that the other broker, or the network, has ended the connection without a reason.
var errClosed = errors.New("the connection has ended")

func (c *connection) lost(err error) error {
	switch {
	case errors.As(err, new(*packet.Error)):
		return fmt.Errorf("%s has sent an invalid packet: %w", c.server.Addr, err)
	case errors.Is(err, io.EOF):
		return fmt.Errorf("%w: %s has closed it", errClosed, c.server.Addr)
	}
	return fmt.Errorf("%w: %w", errClosed, err)
}

// endSoon is called when one direction cannot go on before the next connection. The other direction gets some time
// first: it may be what frees the disk.
func (c *connection) endSoon(why error) {
	if c.stall == nil {
		c.stall, c.stallEnds = why, time.After(stallTime)
	}
}

func (c *connection) send(p packet.Packet) { c.output = p.Append(c.output, c.version) }

func (c *connection) ping() error {
	if c.silentPings++; c.socket.isAlive.Swap(false) {
		c.silentPings = 0
	}
	if c.silentPings >= maxSilentPings {
		return errSilent
	}
	c.send(&packet.Pingreq{})
	return nil
}

func (c *connection) handle(ctx context.Context, p packet.Packet) error {
	switch p := p.(type) {
	case *packet.Publish:
		if p.HasAlias {
			return fmt.Errorf("%s uses a Topic Alias, which the bridge has not allowed", c.server.Addr)
		}
		c.receive(incoming{p, nil})
	case *unreadable:
		c.receive(incoming{&p.Publish, p.why})
	case *packet.Ack:
		switch {
		case p.Type == packet.TypePubrel:
			c.handlePubrel(p.PacketID)
		case p.Type == packet.TypePubcomp && c.setup.awaitedPubcomps > 0:
			c.handleSetupPubcomp()
		default:
			return c.handleAck(p)
		}
	case *packet.Suback:
		return c.handleSuback(p)
	case *packet.Unsuback:
		return c.handleUnsuback(p)
	case *packet.Pingresp:
		if c.setup.isSent && !c.isReady {
			return c.finishSetup(ctx)
		}
	case *packet.Disconnect:
		return target.WithQuote(fmt.Errorf("%s has ended the connection with %w", c.server.Addr, &mqtt.Refusal{Code: p.Code}), p.ReasonString)
	default:
		return fmt.Errorf("%s has sent a packet that a broker must not send: %T", c.server.Addr, p)
	}
	return nil
}

// publishRemoteState uses QoS 0, because all Packet Identifiers belong to the queue.
func (c *connection) publishRemoteState(state string) {
	if name := c.config.RemoteStateTopic; name != "" {
		c.send(&packet.Publish{Topic: []byte(name), Payload: []byte(state), Retain: c.mayRetain(c.connack)})
	}
}
