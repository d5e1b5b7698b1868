// Package bridge is the kind of connector that exchanges messages with another MQTT broker.
//
// It joins two persistent sessions: the connector's in this cluster, and one at the other broker. It has no
// state of its own that must survive, because Packet Identifiers and the progress of QoS 2 are those of the
// connector's session. So it uses only the dialer and the handshake of package mqttclient, whose Client keeps
// these in memory. ../DESIGN.md has the reasons.
//
// One goroutine owns a relay and its connection, and lends the entries to another one during an outage. The socket
// has a reader and a writer, and the Link's answers come through a mailbox.
package bridge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"net"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	"github.com/shoalmq/shoal/cmd/shoal/internal/mqttclient"
)

// Config is the section mqtt of a connector.
type Config = section.MQTT

// bridge is a checked Config. It is immutable.
type bridge struct {
	config  Config
	servers []*section.Server
	// firstVersion and sessionExpiry are what it asks for. A CONNACK may demand less.
	firstVersion  packet.Version
	sessionExpiry uint32
	out, in       section.Routes
	network       mqttclient.Network
}

var _ connector.Kind = (*bridge)(nil)

// New returns the bridge that c describes. It reads no file and does not connect.
func New(c Config) (connector.Kind, error) { return NewVia(c, nil) }

// NewVia is New with a network that replaces the system's, unless it is nil.
func NewVia(c Config, network mqttclient.Network) (connector.Kind, error) {
	p, err := c.Parse()
	if err != nil {
		return nil, err
	}
	return &bridge{config: c, servers: p.Servers, firstVersion: p.Version, sessionExpiry: p.SessionExpirySeconds, out: p.Out, in: p.In, network: network}, nil
}

// CopiesRetained implements connector.Kind. With a clean session, the next connection copies all anyway.
func (b *bridge) CopiesRetained() bool { return !b.config.NoRetain && !b.config.CleanSession }

// Run implements connector.Kind.
func (b *bridge) Run(ctx context.Context, s *connector.Session) error {
	r := &relay{
		bridge: b, session: s, mailbox: newMailbox(), takenAt: time.Now(), warned: map[string]time.Time{},
		clientID:     cmp.Or(b.config.ClientID, b.defaultClientID(target.Source{Cluster: s.FirstCluster, Connector: s.Source.Connector})),
		lastRetained: map[string]*entry{}, granted: map[string]packet.QoS{}, refused: map[string]*refusedFilter{}, missed: map[request]int{},
	}
	if !b.config.NoRetainedRefresh { // the refresh makes up for what a former owner has left undone
		r.subscribedAt = b.servers[0]
	}
	if r.sentHi = s.Opened.SentHi; s.FirstOutage != nil {
		r.sentHi, r.outage.mayBeNoted = min(r.sentHi, s.FirstOutage.SentHi), true
	}
	s.SetNotices(b.chosenNotices())
	r.publishState(false) // a former owner may have died while it was connected
	r.beginOutage(ctx)
	defer r.stopSweeper()
	return s.KeepConnected(ctx, r.connect)
}

func (b *bridge) defaultClientID(from target.Source) string {
	if b.firstVersion == packet.V31 { // it allows 23 bytes
		return fmt.Sprintf("shoal-%08x-%.8s", crc32.ChecksumIEEE([]byte(from.Connector)), from.Cluster)
	}
	return fmt.Sprintf("shoal-%s-%.8s", from.Connector, from.Cluster)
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
	pending      []*entry
	pendingBytes int
	takenAt      time.Time
	lastTaken    uint64
	// sentHi is the highest entry that this owner or an earlier one may have sent with a Packet Identifier.
	sentHi uint64
	outage outage
	// lastRetained has the last entry of pending that is retained, by topic.
	lastRetained map[string]*entry
	trial        trial
	echoes       echoes
	// slowness is how often the time for an answer has been doubled.
	slowness int
	// hasConnected: the other broker has accepted a connection of this relay. wasReady: the last one became ready.
	hasConnected, wasReady bool
	// hasDroppedStale: a rule has dropped a message. hasDroppedSuspect: a connection had ended at that message.
	hasDroppedStale, hasDroppedSuspect bool
	// hasNewSession: its session there has begun since, so it knows nothing of what earlier owners have sent.
	hasNewSession bool
	// subscribedAt is the server whose session should have the noted subscriptions, if any.
	subscribedAt *section.Server
	// isSubscribing: a connection has begun to subscribe, and none has become ready since.
	isSubscribing bool
	// releasedIDs counts the Packet Identifiers that setup has released.
	releasedIDs int
	// granted and refused have the last answer to each Topic Filter.
	granted map[string]packet.QoS
	refused map[string]*refusedFilter
	// missed counts the connections in a row that have ended without the answer to a request.
	missed map[request]int
	warned map[string]time.Time
	// connectedSaidAt is when it last published 1 to its state topics.
	connectedSaidAt time.Time
	// unansweredStates counts its messages to the state topic that are in the Link.
	unansweredStates int
}

// connect serves one connection, and at once another if a witness is to be sent. It returns nil unless they fail.
func (r *relay) connect(ctx context.Context) error {
	for {
		err := r.connectOnce(ctx)
		if r.trial.witness, r.trial.nextWitness = r.trial.nextWitness, nil; r.trial.witness == nil {
			return err
		}
	}
}

// connectOnce serves a connection to the first server that accepts it.
func (r *relay) connectOnce(ctx context.Context) (failures error) {
	for range r.servers {
		// The other broker gives the session to whoever comes last, so a former owner would disturb its successor.
		if _, err := r.session.ConfirmOwner(ctx); err != nil {
			return err
		}
		to := r.servers[r.attempts%len(r.servers)]
		hello := r.newConnect()
		nc, ack, err := r.resumeSession(ctx, to, hello)
		if err != nil {
			failures = joinErrors(failures, err)
			r.attempts++
			continue
		}
		c, err := r.newConnection(ctx, to, nc, hello, ack)
		if err != nil {
			return err
		}
		if err = c.serve(ctx); err != nil && (!c.isReady || errors.Is(err, errSilent) || errors.Is(err, errOverdue) && c.lastAccepted == 0) {
			r.attempts++
		}
		r.beginOutage(ctx)
		return err
	}
	return failures
}

// newConnect returns the CONNECT that the bridge tries first.
func (r *relay) newConnect() *packet.Connect {
	connect := &packet.Connect{
		ClientID: r.clientID, CleanStart: r.config.CleanSession, HasSessionExpiry: r.sessionExpiry > 0, SessionExpiry: r.sessionExpiry,
		ReceiveMaximum: receiveMaximum,
		UserProperties: []packet.UserProperty{{Key: session.ClusterProperty, Value: "?"}},
	}
	if name := r.config.RemoteStateTopic; name != "" {
		connect.Will = &packet.Will{Topic: name, Payload: []byte("0"), QoS: packet.QoS1, Retain: !r.config.NoRetain}
	}
	return connect
}

// resumeSession logs in with the bridge's own Client Identifier.
func (r *relay) resumeSession(ctx context.Context, to *section.Server, connect *packet.Connect) (net.Conn, *packet.Connack, error) {
	isSent := false
	nc, ack, err := r.login(ctx, to, connect, func() error {
		isSent = true
		return r.session.CheckLease()
	})
	if isSent && err != nil && !errors.As(err, new(*mqttclient.Refusal)) { // the lost CONNACK may have had Session Present 0
		r.subscribedAt = nil
	}
	return nc, ack, err
}

func (r *relay) warn(text string, args ...any) { r.log(slog.LevelWarn, text, args...) }

// log logs a text at most once in logInterval.
func (r *relay) log(level slog.Level, text string, args ...any) {
	if time.Since(r.warned[text]) >= logInterval {
		r.warned[text] = time.Now()
		r.session.Log().Log(context.Background(), level, text, args...)
	}
}
