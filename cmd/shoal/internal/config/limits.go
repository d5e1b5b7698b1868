package config

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// Limits are the limits for clients (docs/reference/limits.md).
type Limits struct {
	// Client has the limits of every client.
	Client ClientLimits `yaml:"client,omitempty" doc:"limits of every client"`
	// Users has limits for certain users, by user name.
	Users map[string]UserLimits `yaml:"users,omitempty" doc:"limits of certain users, by user name"`
	// Groups has limits for each user in a group, by the group's name.
	Groups map[string]UserLimits `yaml:"groups,omitempty" doc:"limits of each user in a group, by group name. A user with an entry in users has only that; otherwise its first group with an entry counts"`
	// Addresses, FailedLogins and Flapping ban clients for a time if something happens too
	// often.
	Addresses    AddressBan `yaml:"addresses,omitempty" doc:"ban of addresses that connect too often"`
	FailedLogins AddressBan `yaml:"failed-logins,omitempty" doc:"ban of addresses that fail to log in too often"`
	Flapping     Ban        `yaml:"flapping,omitempty" doc:"ban of clients that connect too often"`
	// MaxConnectBytes limits the size of CONNECT, which clients send before they
	// authenticate.
	MaxConnectBytes Size `yaml:"max-connect-bytes,omitempty" doc:"maximum size of CONNECT; 128KiB if missing"`
	// ConnectTimeout, PacketTimeout and StallTimeout close connections that make no progress.
	ConnectTimeout Duration `yaml:"connect-timeout,omitempty" doc:"how long a new connection may take for TLS, WebSocket, CONNECT and AUTH; 2m if missing"`
	PacketTimeout  Duration `yaml:"packet-timeout,omitempty" doc:"how long a packet may take to arrive; if missing, any time, with pauses of up to 5m or 1.5 times the Keep Alive"`
	StallTimeout   Duration `yaml:"stall-timeout,omitempty" doc:"how long a client may read none of its data; if missing, 5m or 1.5 times the Keep Alive, whichever is longer"`
}

// minConnectBytes is enough for a Client Identifier, a User Name and a Password of usual
// size.
const minConnectBytes = 1 << 10

// minPacketBytes is enough for a CONNECT with a Client Identifier.
const minPacketBytes = 64

// ClientLimits are the limits of one client.
type ClientLimits struct {
	PublishRate       float64  `yaml:"publish-rate,omitempty" doc:"published messages per second"`
	PublishBytesRate  Size     `yaml:"publish-bytes-rate,omitempty" doc:"bytes of topics and payloads published per second"`
	RequestRate       float64  `yaml:"request-rate,omitempty" doc:"SUBSCRIBE, UNSUBSCRIBE and PINGREQ packets per second"`
	OnExcess          string   `yaml:"on-excess,omitempty" doc:"beyond these rates: pause (do not read from the client for a while, the default) or disconnect"`
	WhenStopped       string   `yaml:"when-stopped,omitempty" doc:"if there is no room for a message of the client: wait (the default), or refuse it with 0x97, which needs MQTT 5"`
	MaxPacketBytes    Size     `yaml:"max-packet-bytes,omitempty" doc:"maximum size of a packet; 1MiB if missing"`
	MaxPayloadBytes   Size     `yaml:"max-payload-bytes,omitempty" doc:"maximum size of a payload; a larger message is refused, and the connection stays"`
	MaxInFlight       uint16   `yaml:"max-in-flight,omitempty" doc:"maximum unacknowledged messages to the client; if missing, 128 at first and then as many as it needs and allows"`
	ReceiveMaximum    uint16   `yaml:"receive-maximum,omitempty" doc:"maximum unacknowledged messages from the client (an MQTT 5 client that sends more waits, or is disconnected if this is set); 1,024 if missing"`
	NoTopicAliases    bool     `yaml:"no-topic-aliases,omitempty" doc:"allow the client no Topic Aliases, for libraries that reuse aliases after a reconnect"`
	MaxKeepAlive      Duration `yaml:"max-keep-alive,omitempty" doc:"maximum Keep Alive of MQTT 5 clients"`
	MaxSessionExpiry  Duration `yaml:"max-session-expiry,omitempty" doc:"longest time that a session outlives its connection"`
	MaxTopicBytes     int      `yaml:"max-topic-bytes,omitempty" doc:"maximum bytes of a Topic Name or Topic Filter"`
	MaxTopicLevels    int      `yaml:"max-topic-levels,omitempty" doc:"maximum levels of a Topic Name and Topic Filter"`
	MaxSubscriptions  int      `yaml:"max-subscriptions,omitempty" doc:"maximum subscriptions of a session; 10,000 if missing, of a clean session 100,000"`
	MaxQueuedMessages int      `yaml:"max-queued-messages,omitempty" doc:"maximum queued messages of a session, instead of the key max-queued-messages"`
	MaxQueuedBytes    Size     `yaml:"max-queued-bytes,omitempty" doc:"maximum bytes in the queue of a session, instead of the key max-queued-bytes"`
	QueueOverflow     string   `yaml:"queue-overflow,omitempty" doc:"what happens when the queue of a session is full, instead of the key queue-overflow"`
	ReservedMessages  int      `yaml:"reserved-messages,omitempty" doc:"queued messages that a persistent session keeps when max-total-queued-messages is reached; up to 100 if missing"`
}

// Quota limits several clients together, on each node.
type Quota struct {
	MaxConnections   int     `yaml:"max-connections,omitempty" doc:"maximum total connections, on each node"`
	PublishRate      float64 `yaml:"publish-rate,omitempty" doc:"total published messages per second, on each node"`
	PublishBytesRate Size    `yaml:"publish-bytes-rate,omitempty" doc:"total bytes of topics and payloads published per second, on each node"`
}

// UserLimits are the limits of a user as a whole and of each of its clients.
type UserLimits struct {
	Quota `yaml:",inline"`
	// MaxSessions limits the user's persistent sessions in the cluster.
	MaxSessions int          `yaml:"max-sessions,omitempty" doc:"maximum persistent sessions of the user in the cluster. Each shard counts its own, so there may be more: 36 instead of 10, and 1236 instead of 1000, with 6 shards"`
	Client      ClientLimits `yaml:"client,omitempty" doc:"limits of each client of the user"`
}

// ListenerLimits are the limits of a listener as a whole and of each client there.
type ListenerLimits struct {
	Quota       `yaml:",inline"`
	ConnectRate float64      `yaml:"connect-rate,omitempty" doc:"new connections per second"`
	Client      ClientLimits `yaml:"client,omitempty" doc:"limits of each client of the listener"`
}

// Ban is a rule: more than Events events within the time Within lead to a ban for the time
// For.
type Ban struct {
	Events int      `yaml:"events" doc:"number of allowed events; the next one causes the ban"`
	Within Duration `yaml:"within,omitempty" doc:"time window in which events are counted"`
	For    Duration `yaml:"for,omitempty" doc:"how long the ban lasts"`
}

// AddressBan is a Ban of addresses. The addresses in Exempt are never banned.
type AddressBan struct {
	Ban    `yaml:",inline"`
	Exempt []Network `yaml:"exempt,omitempty" doc:"addresses and ranges that are never banned"`
}

// check reports invalid values, and normalizes the spelling of on-excess, when-stopped and queue-overflow.
func (l *ClientLimits) check(at position) error {
	switch {
	case l.OnExcess != "" && normalizeChoice(&l.OnExcess, "pause", "disconnect") != nil:
		return at.key("on-excess").errorf("%q: want pause or disconnect", l.OnExcess)
	case l.WhenStopped != "" && normalizeChoice(&l.WhenStopped, "wait", "refuse") != nil:
		return at.key("when-stopped").errorf("%q: want wait or refuse", l.WhenStopped)
	case l.MaxSessionExpiry != 0 && l.MaxSessionExpiry < Duration(time.Second):
		return at.key("max-session-expiry").errorf("want 1s at least")
	case l.MaxKeepAlive != 0 && l.MaxKeepAlive < Duration(time.Second): // clients would be told 0, which means none
		return at.key("max-keep-alive").errorf("want 1s at least")
	case l.MaxQueuedMessages > 0 && l.ReservedMessages > l.MaxQueuedMessages:
		return at.key("reserved-messages").errorf("%d: want %d at most, or raise max-queued-messages", l.ReservedMessages, l.MaxQueuedMessages)
	case l.MaxPacketBytes > maxPacketBytes:
		return at.key("max-packet-bytes").errorf("want %s at most, the largest packet of MQTT", value.SizeText(maxPacketBytes))
	case l.MaxPacketBytes != 0 && l.MaxPacketBytes < minPacketBytes: // often the unit is missing
		return at.key("max-packet-bytes").errorf("%s: want %d or more: it applies to CONNECT too, so nobody could connect", value.SizeText(int64(l.MaxPacketBytes)), minPacketBytes)
	}
	return errors.Join(
		checkNotNegative(at, "publish-rate", l.PublishRate), checkNotNegative(at, "request-rate", l.RequestRate),
		checkNotNegative(at, "max-topic-bytes", l.MaxTopicBytes), checkNotNegative(at, "max-topic-levels", l.MaxTopicLevels),
		checkNotNegative(at, "max-subscriptions", l.MaxSubscriptions), checkNotNegative(at, "max-queued-messages", l.MaxQueuedMessages),
		checkNotNegative(at, "reserved-messages", l.ReservedMessages), checkQueuePolicy(at, &l.QueueOverflow))
}

// queuePolicies are the values of queue-overflow.
var queuePolicies = []string{"auto", "drop-oldest", "drop-new", "reject", "block"}

// checkQueuePolicy checks the queue-overflow of a section, which may be missing, and normalizes its spelling.
func checkQueuePolicy(at position, policy *string) error {
	if *policy == "" {
		return nil
	}
	if err := normalizeChoice(policy, queuePolicies...); err != nil {
		return at.key("queue-overflow").errorf("%s: %w", value.Quoted(*policy), err)
	}
	return nil
}

// checkNotNegative reports a limit below 0.
func checkNotNegative[N int | float64](at position, key string, n N) error {
	if n < 0 {
		return at.key(key).errorf("%v is below 0; leave the line out for no limit", n)
	}
	return nil
}

func (l *Limits) check(at position) error {
	errs := []error{l.Client.check(at.key("client"))}
	if n := l.MaxConnectBytes; n != 0 && (n < minConnectBytes || n > maxPacketBytes) {
		errs = append(errs, at.key("max-connect-bytes").errorf("want %s to %s", value.SizeText(minConnectBytes), value.SizeText(maxPacketBytes)))
	}
	return errors.Join(append(errs, checkUserLimits(l.Users, at.key("users")), checkUserLimits(l.Groups, at.key("groups")),
		l.Addresses.check(at.key("addresses")), l.FailedLogins.check(at.key("failed-logins")),
		(&AddressBan{Ban: l.Flapping}).check(at.key("flapping")))...)
}

func checkUserLimits(byName map[string]UserLimits, at position) error {
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		u := byName[name]
		errs = append(errs, u.check(at.key(name)))
		byName[name] = u
	}
	return errors.Join(errs...)
}

func (u *UserLimits) check(at position) error {
	return errors.Join(u.Client.check(at.key("client")), u.Quota.check(at), checkNotNegative(at, "max-sessions", u.MaxSessions))
}

func (b *AddressBan) check(at position) error {
	if b.Events < 0 || b.Events == 0 && (b.Ban != (Ban{}) || len(b.Exempt) > 0) {
		return at.key("events").errorf("want the number of allowed events, 1 or more")
	}
	return nil
}

func (q *Quota) check(at position) error {
	return errors.Join(checkNotNegative(at, "max-connections", q.MaxConnections), checkNotNegative(at, "publish-rate", q.PublishRate))
}

func (l *ListenerLimits) check(at position) error {
	return errors.Join(checkNotNegative(at, "connect-rate", l.ConnectRate), l.Quota.check(at), l.Client.check(at.key("client")))
}
