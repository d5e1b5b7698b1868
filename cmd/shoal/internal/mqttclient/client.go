// Package mqttclient is an MQTT client. It speaks all versions with the codec of package packet, over the
// connections of package transport: an idle client has no goroutine and no buffer. The commands pub,
// sub and bench use it. It knows no flags, terminal or configuration, so a node can use it too.
//
// A Client has a session that outlives its connections. When a connection is lost, it connects
// to the next server, subscribes again if the server has forgotten the session, and sends
// everything again that was not acknowledged.
//
// # Ownership
//
// A connection is opened only after the last goroutine of the former one has ended. So at most
// one goroutine at a time reads for a Client, and calls Message. The lock of the Client guards
// its session, and is taken before the lock of the connection. The functions of Options are
// called without them.
package mqttclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/transport"
	"github.com/shoalmq/shoal/cmd/shoal/internal/dial"
)

// Options say what a Client does. The functions may be nil, except Message if messages come.
// They may be called before Open returns, and must not call Close.
type Options struct {
	Dialer
	// Servers are addresses, host:port or the path of a Unix socket. The client uses them in
	// turn, beginning with number First.
	Servers []string
	First   int
	// Connect begins each connection, in the version that it names. Clean Start is for the first
	// one: later ones continue the session.
	Connect packet.Connect
	// SCRAM proves the password by SCRAM-SHA-256 instead of sending it.
	SCRAM bool
	// Subscribe and then Unsubscribe are sent if they have filters: on the first connection, and
	// whenever the server has forgotten the session. Their Packet Identifiers are set.
	Subscribe   packet.Subscribe
	Unsubscribe packet.Unsubscribe
	// Disconnect ends the session properly.
	Disconnect packet.Disconnect
	// Window is how many messages of QoS 1 and 2 may be unacknowledged, 0 for 20. The server may
	// allow fewer.
	Window int
	// Probe is how long the server may be silent before the client sends PINGREQ. 0 means as long as
	// the Keep Alive allows.
	Probe time.Duration

	// Message handles a message, which is valid during the call. If it returns false, the
	// message is not acknowledged.
	Message func(*packet.Publish) bool
	// Subscribed says that the server has granted all subscriptions.
	Subscribed func()
	// Answered says how the server has answered a message of QoS 1 or 2.
	Answered func(*packet.Publish, packet.Code)
	// Ready says that TryPublish may succeed again.
	Ready func()
	// Lost says why a connection was lost. The client connects again.
	Lost func(error)
	// Regained says to which server the client has connected again.
	Regained func(server string)
	// Trace gets every packet. It is called with locks held.
	Trace func(sent bool, t packet.Type, bytes int)
}

// Client is an MQTT client. Its methods may be called from any goroutine.
type Client struct {
	options Options
	hub     *transport.Hub
	// ctx ends when Close is called: it cancels attempts to connect.
	ctx    context.Context
	cancel context.CancelFunc
	done   chan struct{} // closed at the end, after err is set
	err    error
	// wake is signalled after each event for which Publish, Settle or Close may wait.
	wake chan struct{}
	// deliverMu is held while a message is handled and acknowledged.
	deliverMu sync.Mutex
	closing   atomic.Bool // changes while deliverMu is held

	// The goroutine that connects owns these.
	attempts    int       // so far, to choose the server
	connectedAt time.Time // the last CONNACK; zero before the first one

	session
}

// Open connects to the first server that accepts the client. It tries each once.
func Open(ctx context.Context, hub *transport.Hub, o Options) (*Client, error) {
	o.Window = cmp.Or(o.Window, defaultWindow)
	c := &Client{options: o, hub: hub, done: make(chan struct{}), wake: make(chan struct{}, 1), attempts: o.First}
	c.ctx, c.cancel = context.WithCancel(context.WithoutCancel(ctx))
	var err error
	for range o.Servers {
		failure := c.connect(ctx)
		if failure == nil {
			return c, nil
		}
		if err == nil || !dial.IsRefused(failure) { // a server that runs has more to say than one that is off
			err = failure
		}
		if ctx.Err() != nil || !isTemporary(failure) {
			break
		}
	}
	c.cancel()
	return nil, err
}

// Done is closed when the client has ended: after Close, or because a server has refused it.
func (c *Client) Done() <-chan struct{} { return c.done }

// Err returns why the client has ended, nil after Close. It is valid after Done.
func (c *Client) Err() error { return c.err }

const (
	// connectTimeout limits each attempt to connect. A cluster that has lost a node needs a few
	// seconds to elect new leaders, and a frozen node must not hold up a client that has other
	// servers to try.
	connectTimeout = 15 * time.Second
	// disconnectTimeout limits each of the two steps of Close that wait for the server.
	disconnectTimeout = 5 * time.Second
	// Between two rounds through all servers the client waits, longer each time. The wait is
	// random, because many clients may have lost the same server.
	minBackoff, maxBackoff = 100 * time.Millisecond, 2 * time.Second
	// If a connection lasted less than minStableTime, the client waits before it reconnects, because the
	// next one may be lost at once too.
	minStableTime = time.Second
	// defaultWindow is the same as in mosquitto_pub.
	defaultWindow = 20
)

var errConnectTimeout = fmt.Errorf("no answer within %v", connectTimeout)

// connect connects to the next server, and continues the session there.
func (c *Client) connect(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, connectTimeout, errConnectTimeout)
	defer cancel()
	server := c.options.Servers[c.attempts%len(c.options.Servers)]
	c.attempts++
	isReconnect := !c.connectedAt.IsZero()
	nc, ack, err := c.options.login(ctx, server, isReconnect)
	if err != nil {
		return fmt.Errorf("connect: %w", err)
	}
	cn := &conn{client: c, version: c.options.Connect.Version}
	if err := cn.Open(c.hub, cn, nc); err != nil {
		nc.Close()
		return fmt.Errorf("connect: %w", err)
	}
	c.connectedAt = time.Now()
	c.resume(cn, ack)
	if isReconnect {
		if c.options.Regained != nil {
			c.options.Regained(server)
		}
		c.notify()
	}
	return nil
}

// handleLoss is called when the last goroutine of a connection has ended. It connects again, or ends
// the client.
func (c *Client) handleLoss(reason error) {
	c.mu.Lock()
	c.conn = nil
	c.mu.Unlock()
	if !c.closing.Load() && isTemporary(reason) {
		if c.options.Lost != nil {
			c.options.Lost(reason)
		}
		reason = c.reconnect()
		if reason == nil {
			return
		}
	}
	if !c.closing.Load() {
		c.err = reason
	}
	c.cancel()
	close(c.done)
}

// reconnect tries all servers until one accepts the client, or refuses it for good.
func (c *Client) reconnect() error {
	if time.Since(c.connectedAt) < minStableTime { // perhaps another client has the same Client Identifier
		c.sleepWithJitter(minStableTime)
	}
	backoff := minBackoff
	for try := 1; ; try++ {
		err := c.connect(c.ctx)
		if err == nil || c.ctx.Err() != nil || !isTemporary(err) {
			return err
		}
		if try%len(c.options.Servers) == 0 {
			c.sleepWithJitter(backoff)
			backoff = min(2*backoff, maxBackoff)
		}
	}
}

// sleepWithJitter waits for a random time from d/2 to d.
func (c *Client) sleepWithJitter(d time.Duration) {
	select {
	case <-time.After(d/2 + rand.N(d/2)):
	case <-c.ctx.Done():
	}
}

// Close stops handling messages, finishes the QoS 2 exchanges of the messages that it has received,
// and disconnects. It returns Err.
func (c *Client) Close() error {
	c.deliverMu.Lock()
	c.closing.Store(true)
	c.deliverMu.Unlock()
	c.cancel()
	late := time.After(disconnectTimeout)
	for c.awaitsPubrel() {
		select {
		case <-c.wake:
			continue
		case <-c.done:
		case <-late:
		}
		break
	}
	c.mu.Lock()
	cn := c.conn
	c.mu.Unlock()
	if cn != nil {
		cn.disconnect()
	}
	<-c.done
	return c.err
}

// A Refusal is a Reason Code with which a server has refused something.
type Refusal struct {
	Code   packet.Code
	Reason string // the server's own words, or empty
	final  bool   // another connection would not help, whatever the code
}

func (r *Refusal) Error() string {
	code := fmt.Sprintf("0x%02X", byte(r.Code))
	text := code + ": " + r.Code.String()
	// Shoal's own words begin with the packet and end with the code.
	reason := strings.TrimSuffix(strings.TrimPrefix(r.Reason, "CONNECT: "), " ("+code+")")
	if reason != "" && reason != r.Code.String() {
		text += " (" + reason + ")"
	}
	return text
}

// temporaryCodes are the codes after which another try may succeed, here or at another server.
var temporaryCodes = []packet.Code{
	packet.CodeNormalDisconnection, packet.CodeUnspecifiedError, packet.CodeServerUnavailable, packet.CodeServerBusy,
	packet.CodeServerShuttingDown, packet.CodeKeepAliveTimeout, packet.CodeAdministrativeAction, packet.CodeUseAnotherServer,
	packet.CodeConnectionRateExceeded, packet.CodeMaximumConnectTime,
}

// isTemporary reports whether it makes sense to connect again after err.
func isTemporary(err error) bool {
	var refusal *Refusal
	var invalid *packet.Error
	switch {
	case errors.As(err, &refusal):
		return !refusal.final && slices.Contains(temporaryCodes, refusal.Code)
	case errors.As(err, &invalid):
		return false
	}
	return true
}

// maxOutputBytes is so high that a client always reads. If it waited for a server to read, and
// the server for the client, both would wait for ever.
const maxOutputBytes = 1 << 30

// NewHub returns a Hub for clients. Close it when all of them have ended.
func NewHub() *transport.Hub {
	h := transport.NewHub(maxOutputBytes)
	h.Start()
	return h
}
