// Package bridge is the kind of connector that exchanges messages with another MQTT broker.
//
// It joins two persistent sessions: the connector's in this cluster, and one at the other broker. It has no
// state of its own that must survive, because Packet Identifiers and the progress of QoS 2 are those of the
// connector's session. So it uses only the dialer and the handshake of package mqtt, whose Client keeps
// these in memory. ../DESIGN.md has the reasons.
//
// One goroutine owns a relay and its connection. The socket has a reader and a writer, and the Link's
// answers come through a mailbox.
package bridge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
	"github.com/shoalmq/shoal/cmd/shoal/mqtt"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Config is the section mqtt of a connector.
type Config = section.MQTT

// bridge is a checked Config. It is immutable.
type bridge struct {
	config  Config
	servers []*section.Server
	version packet.Version
	window  int
	out, in section.Routes
	network mqtt.Network // nil outside of tests
}

// New returns the bridge that c describes. It reads no file and does not connect.
func New(c Config) (connector.Kind, error) {
	p, err := c.Parse()
	if err != nil {
		return nil, err
	}
	return &bridge{config: c, servers: p.Servers, version: p.Version, window: p.Window, out: p.Out, in: p.In}, nil
}

// Run implements connector.Kind.
func (b *bridge) Run(ctx context.Context, s *connector.Session) error {
	from := s.Source
	r := &relay{
		bridge: b, session: s, mailbox: newMailbox(), takenAt: time.Now(), warned: map[string]time.Time{},
		clientID: cmp.Or(b.config.ClientID, fmt.Sprintf("shoal-%s-%.8s", from.Connector, from.Cluster)),
	}
	r.publishState(false) // a former owner may have died while it was connected
	return s.KeepConnected(ctx, r.connect)
}

// relay is a bridge while this node owns its session. It outlives connections.
type relay struct {
	*bridge
	session  *connector.Session
	mailbox  *mailbox
	clientID string
	// attempts selects the server. It rises when one fails.
	attempts int
	// pending has the entries that were taken from the queue, ascending. takenAt is when that was last done.
	pending []*entry
	takenAt time.Time
	// hasConnected: the other broker has accepted a connection of this relay.
	hasConnected bool
	// hasNewSession: its session there has begun since, so it knows nothing of what earlier owners have sent.
	hasNewSession bool
	// subscribedAt is the server whose session is known to have all subscriptions, if any.
	subscribedAt *section.Server
	// releasedIDs counts the Packet Identifiers that setup has released.
	releasedIDs int
	warned      map[string]time.Time
}

// connect serves one connection to the first server that accepts it. It returns nil if the connector is paused.
func (r *relay) connect(ctx context.Context) (failures error) {
	for range r.servers {
		// The other broker gives the session to whoever comes last, so a former owner would disturb its successor.
		if _, err := r.session.ConfirmOwner(ctx); err != nil {
			return err
		}
		to := r.servers[r.attempts%len(r.servers)]
		nc, ack, err := r.resumeSession(ctx, to)
		if err != nil {
			failures = joinErrors(failures, err)
			r.attempts++
			continue
		}
		c, err := r.newConnection(ctx, to, nc, ack)
		if err != nil {
			return err
		}
		if err = c.serve(ctx); err != nil && (!c.isReady || errors.Is(err, errSilent)) {
			r.attempts++
		}
		return err
	}
	return failures
}

// resumeSession logs in with the bridge's persistent session.
func (r *relay) resumeSession(ctx context.Context, to *section.Server) (net.Conn, *packet.Connack, error) {
	connect := packet.Connect{
		ClientID: r.clientID, HasSessionExpiry: true, SessionExpiry: math.MaxUint32, ReceiveMaximum: receiveMaximum,
		UserProperties: []packet.UserProperty{{Key: session.ClusterProperty, Value: "?"}},
	}
	if name := r.config.RemoteStateTopic; name != "" {
		connect.Will = &packet.Will{Topic: name, Payload: []byte("0"), QoS: packet.QoS1, Retain: !r.config.NoRetain}
	}
	isSent := false
	nc, ack, err := r.login(ctx, to, connect, func() error {
		isSent = true
		return r.session.CheckLease()
	})
	if isSent && err != nil && !errors.As(err, new(*mqtt.Refusal)) { // the lost CONNACK may have had Session Present 0
		r.subscribedAt = nil
	}
	if err == nil && ack.HasSessionExpiry && ack.SessionExpiry == 0 {
		r.warn("the other broker of a bridge keeps no session, so messages are lost or doubled when the connection ends")
	}
	return nc, ack, err
}

// beginRemoteSession handles Session Present 0: the other broker knows no subscription and no Packet Identifier.
func (r *relay) beginRemoteSession(ctx context.Context, ack *packet.Connack) error {
	r.subscribedAt, r.hasNewSession = nil, true
	var retained []string
	if r.mayRetain(ack) {
		retained = r.config.Filters()
	}
	if err := r.session.StartOver(ctx, retained); err != nil {
		return err
	}
	for _, e := range r.pending {
		r.startOver(e)
	}
	if r.hasConnected || r.session.Opened.SentHi > 0 {
		r.warn("the other broker of a bridge has no session for it; what it had queued is lost, and messages in flight may be lost or doubled",
			"remedy", "let that broker store its sessions")
	}
	return nil
}

// mayRetain reports whether the other broker accepts the RETAIN flag.
func (b *bridge) mayRetain(ack *packet.Connack) bool {
	return !b.config.NoRetain && !ack.RetainUnavailable
}

// publishState publishes to the state topic of this cluster, if there is one.
func (r *relay) publishState(isConnected bool) {
	if r.config.StateTopic == "" {
		return
	}
	m := &shoalpb.Message{Topic: r.config.StateTopic, Payload: []byte("0"), Qos: 1, Retain: true, Publisher: r.session.Client(), Payer: r.session.Opened.Payer}
	if isConnected {
		m.Payload = []byte("1")
	}
	r.session.Link.Publish(m, r.mailbox.expect(func(err error) error {
		if err != nil {
			r.warn("a bridge cannot publish its state", "err", err)
		}
		return nil
	}))
}

// warn logs a text at most once in logInterval.
func (r *relay) warn(text string, args ...any) {
	if time.Since(r.warned[text]) >= logInterval {
		r.warned[text] = time.Now()
		r.session.Log().Warn(text, args...)
	}
}
