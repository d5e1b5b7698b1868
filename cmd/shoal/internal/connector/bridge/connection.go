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
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	"github.com/shoalmq/shoal/cmd/shoal/internal/mqttclient"
)

// connection is one connection of a relay. setup.go has the methods for its beginning, and out.go and in.go those for
// the two directions.
type connection struct {
	*relay
	terms
	began     time.Time
	server    *section.Server
	socket    *socket
	connack   *packet.Connack
	keepAlive time.Duration
	output    []byte // what the socket has not taken yet
	// otherBroker names the other broker in the marks of messages.
	otherBroker string
	isShoal     bool

	setup   setup
	refresh refresh
	replay  *replay // nil unless retained messages are expected
	// copiesRetained: this connection has queued the retained messages of out.
	copiesRetained bool
	isReady        bool
	isShownRunning bool

	// pings and pongs count PINGREQ and PINGRESP.
	pings, pongs int
	silentPings  int
	pingTimes    []time.Time // of those that are not answered
	roundTrip    time.Duration
	// qos0Bytes counts the bytes of QoS 0 since the last PINGREQ. qos0BeforePing has that count for each unanswered one.
	qos0Bytes      int
	qos0BeforePing []int
	deadlines      [3]deadline
	// stall is why a direction has stopped, if one has. stallEnds then ends the connection.
	stall     error
	stallEnds <-chan time.Time

	// Messages to the other broker.
	next           int               // the index in pending of the first entry that this connection has not sent
	inFlight       map[uint16]*entry // by Packet Identifier
	unanswered     int               // those that wait for PUBACK or PUBREC
	alone          *entry            // the entry that is sent alone, if any
	rejected       []*entry          // those to be set aside
	overQuota      []*entry          // those refused for a quota since the last one that was accepted
	nextSend       time.Time         // for max-rate
	unreleased     map[string]*entry // by publisher, the last one of QoS 2 whose PUBREL is not sent
	lastAccepted   uint64            // the entry of the last PUBACK or PUBREC
	failedAlone    *entry
	hasSentWitness bool
	witnessPing    int // the PINGREQ whose answer confirms a witness of QoS 0
	isOutStalled   bool

	// Messages from the other broker.
	intake           intake
	replies          []*reply          // in the order of the packets that they answer
	awaited          map[replyID]bool  // those that wait for the cluster
	unwanted         []unwanted        // those to be set aside
	awaitedPubrels   map[uint16]uint64 // the value of pubrecs at each one's PUBREC
	pubrecs          uint64
	uncommitted      int
	uncommittedBytes int
	// shortage is the last result of Session.Shortage. setAsideErr says why there is no room for unwanted.
	shortage, setAsideErr error
}

// newConnection takes over nc, on which the other broker has answered hello with ack.
func (r *relay) newConnection(ctx context.Context, to *section.Server, nc net.Conn, hello *packet.Connect, ack *packet.Connack) (*connection, error) {
	err := r.endOutage(ctx)
	c := &connection{
		relay: r, terms: r.newTerms(hello, ack), began: time.Now(), server: to, connack: ack, intake: r.newIntake(hello.Version, ack),
		inFlight: map[uint16]*entry{}, unreleased: map[string]*entry{}, awaited: map[replyID]bool{}, awaitedPubrels: map[uint16]uint64{},
	}
	if err == nil {
		err = c.planSetup(ctx)
	}
	if err != nil {
		// A new session is ended, so that the next connection gets Session Present 0 too. Only MQTT 5 can do that.
		disconnect(nc, c.version, &packet.Disconnect{Code: packet.CodeDisconnectWithWill, HasSessionExpiry: !ack.SessionPresent})
		return nil, err
	}
	r.hasConnected, r.wasReady = true, false
	c.otherBroker, c.isShoal = nameOfBroker(ack, r.session.Source)
	c.keepAlive = time.Duration(cmp.Or(int(ack.ServerKeepAlive), r.config.KeepAliveSeconds, defaultKeepAliveSeconds)) * time.Second
	c.socket = startSocket(nc, c.version, (c.keepAlive*maxSilentPings/2)<<r.slowness+target.MaxHiddenTime, r.session.CheckLease)
	return c, nil
}

// serve returns when the connection has ended and the Link has answered everything, so that the next connection
// begins with what is committed. The result is nil unless the connection has failed.
func (c *connection) serve(ctx context.Context) error {
	firstIsBack, watcher := make(chan struct{}), task.NewSet(ctx)
	defer watcher.Wait()
	if c.config.PreferURL && c.server != c.servers[0] {
		watcher.Run(func(ctx context.Context) { c.awaitFirstServer(ctx, firstIsBack) })
	}
	err := c.exchange(ctx, firstIsBack)
	c.replay = nil
	c.handleWaitingQoS0()
	if err == nil || ctx.Err() != nil { // the session and its subscriptions stay
		c.publishRemoteState("0")
		c.send(&packet.Disconnect{})
		c.socket.close(c.output)
	} else {
		c.socket.close(nil)
		c.adaptTimeouts(err)
		c.blameRequest(err)
		c.blameUnanswered(err)
	}
	if c.isReady {
		c.publishState(false)
	}
	failure := c.mailbox.drain(ctx, c.session)
	if failure != nil {
		c.trial.nextWitness = nil
	}
	return joinErrors(err, failure)
}

func (c *connection) exchange(ctx context.Context, firstIsBack <-chan struct{}) error {
	ping, check, rate := time.NewTicker(c.keepAlive/2), time.NewTicker(checkInterval), time.NewTimer(0)
	defer ping.Stop()
	defer check.Stop()
	defer rate.Stop()
	defer c.session.Answered()
	for !c.session.MustDisconnect() {
		if err := c.continueSetup(ctx); err != nil {
			return err
		}
		c.followStop()
		c.continueState()
		c.handleWaiting()
		if c.setAsideErr == nil {
			if err := c.setAsideUnwanted(ctx); err != nil {
				return err
			}
		}
		c.giveUpBlamed()
		if wait := c.sendEntries(); wait > 0 {
			rate.Reset(wait)
		}
		if len(c.rejected) > 0 {
			if err := c.setAside(ctx); err != nil {
				return err
			}
			continue
		}
		if c.isReady && !c.isShownRunning && c.trial.failures < lossesUntilAlone {
			c.isShownRunning = true
			c.session.Works()
		}
		received, toWrite := c.socket.received, c.socket.toWrite
		if c.isInputFull() {
			received, c.silentPings = nil, 0
			c.session.Answered() // its answers are not read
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
			c.session.Answered()
			for i := 0; i < len(batch) && err == nil; i++ {
				err = c.handle(ctx, batch[i])
			}
		case err = <-c.socket.writeErr:
		case <-c.mailbox.arrived:
			err = c.mailbox.handleAll()
		case <-ping.C:
			err = c.ping()
		case <-check.C:
			if c.pongs < c.pings {
				c.session.AwaitAnswer()
			}
			c.retryRefused()
			c.repeatState()
			err = cmp.Or(c.checkDeadlines(), c.setAsideUnwanted(ctx))
		case <-c.refreshTimer():
			c.continueRefresh()
		case <-firstIsBack:
			c.session.Log().Info("a bridge returns to its first address", "addr", c.servers[0].Addr)
			c.attempts = 0
			return nil
		case <-c.stallEnds:
			err = c.stall
		case <-rate.C:
		case <-c.session.Arrived():
		case <-c.session.StateChanged():
		case <-c.session.ShortageChanged():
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

// endSoon is called when one direction cannot go on before the next connection. The other direction gets some time first.
func (c *connection) endSoon(why error) {
	if c.stall == nil {
		c.stall, c.stallEnds = why, time.After(stallTime)
	}
}

func (c *connection) send(p packet.Packet) { c.output = p.Append(c.output, c.version) }

// isInputFull reports whether the connection reads nothing until the cluster has caught up.
func (c *connection) isInputFull() bool {
	if c.intake.isStopped {
		return c.uncommitted > maxStoppedCount || c.uncommittedBytes > maxStoppedBytes
	}
	return c.uncommitted > 2*receiveMaximum || c.uncommittedBytes > maxUncommittedBytes
}

func (c *connection) handle(ctx context.Context, p packet.Packet) error {
	switch p := p.(type) {
	case *packet.Publish:
		if p.HasAlias {
			return fmt.Errorf("%s uses a Topic Alias, which the bridge has not allowed", c.server.Addr)
		}
		c.receive(incoming{Publish: p, isCopy: c.isReplayed(p) || c.echoes.take(p)})
	case *unreadable:
		c.receive(incoming{Publish: &p.Publish, whyUnreadable: p.why})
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
		return c.handleUnsuback(ctx, p)
	case *packet.Pingresp:
		c.notePong()
		c.qos0BeforePing = c.qos0BeforePing[min(1, len(c.qos0BeforePing)):]
		if c.pongs++; c.pongs == c.witnessPing {
			c.alone, c.witnessPing = nil, 0
			c.noteAccepted(c.trial.witness)
		}
		if c.pongs == c.setup.readyPing {
			return c.finishSetup(ctx)
		}
	case *packet.Disconnect:
		return target.WithQuote(fmt.Errorf("%s has ended the connection with %w", c.server.Addr, &mqttclient.Refusal{Code: p.Code}), c.withoutPassword(p.ReasonString))
	default:
		return fmt.Errorf("%s has sent a packet that a broker must not send: %T", c.server.Addr, p)
	}
	return nil
}
