package admission

import (
	"cmp"
	"reflect"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Limits limit what one client may do, and the resources that it uses. If a limit is zero,
// the less specific Limits apply: those of a user come before those of the listener, then
// Config.Client, then the defaults. More specific Limits may be higher or lower.
type Limits struct {
	// PublishRate and PublishBytesRate limit what the client publishes, in messages per
	// second, and in bytes of Topic Name and payload per second. After a quiet time the
	// client may publish the messages of one second at once.
	PublishRate, PublishBytesRate float64
	// RequestRate limits SUBSCRIBE, UNSUBSCRIBE and PINGREQ packets per second in the same
	// way.
	RequestRate float64
	// Disconnect ends connections that exceed a rate (0x96). Otherwise the broker stops
	// reading from the client until the rate is met, and nothing is lost.
	Disconnect bool
	// Pause says that Disconnect is off, also if less specific Limits have it.
	Pause bool
	// WhenStopped is RefuseWhenStopped if an MQTT 5 client gets 0x97 for a message without room. Otherwise that waits.
	WhenStopped string
	// MaxPacketBytes is the Maximum Packet Size for the client.
	MaxPacketBytes int
	// MaxPayloadBytes limits the payload of a PUBLISH and of a Will. Unlike a packet that is too large,
	// such a PUBLISH does not end the connection: it is refused (0x97).
	MaxPayloadBytes int
	// MaxInFlight limits the unfinished deliveries to the client. The client's Receive
	// Maximum may limit them further.
	MaxInFlight uint16
	// WindowGrows says that MaxInFlight is only the initial size of the window. MessagesUnset and BytesUnset say that
	// nobody has chosen MaxQueuedMessages or MaxQueuedBytes. Each holds for the default, and ends with Limits that set the value.
	WindowGrows, MessagesUnset, BytesUnset bool
	// ReceiveMaximum is announced to MQTT 5 clients. MQTT 3 does not have it: the broker
	// stops reading from such a client while so many of its publishes are unanswered.
	ReceiveMaximum uint16
	// ExcessWaits says that the publishes of an MQTT 5 client beyond ReceiveMaximum wait, instead of ending
	// its connection (0x93). It holds for the default, and ends with Limits that set ReceiveMaximum.
	ExcessWaits bool
	// NoTopicAliases announces a Topic Alias Maximum of 0. Some libraries send the messages of a
	// lost connection again with its Topic Aliases and without Topic Names, so they are disconnected each time.
	NoTopicAliases bool
	// MaxKeepAlive limits the Keep Alive of MQTT 5 clients, who are told the new value.
	MaxKeepAlive time.Duration
	// MaxSessionExpiry limits the Session Expiry Interval, also for an MQTT 3 client with
	// Clean Session 0.
	MaxSessionExpiry time.Duration
	// MaxQueuedMessages limits the queued QoS 1 and 2 messages of a transient session,
	// without those in its window. MaxQueuedBytes limits their contents. If a message does
	// not fit, it or the oldest one is dropped and counted. With the policy auto, the defaults drop nothing.
	MaxQueuedMessages, MaxQueuedBytes int
	// ReservedMessages is how many messages the queue of a durable session may have, whatever other queues have.
	ReservedMessages int
	// Queue limits the queue of a durable session in its shard; nil for the shard's own
	// limits. Where it has no value, that of the less specific Limits applies. Its policy also
	// applies to transient sessions, but their full queues are never reported to publishers. Read
	// only.
	Queue *shoalpb.QueueLimits
	// MaxTopicBytes and MaxTopicLevels limit Topic Names (0x90) and Topic Filters (0x8F):
	// 65,535 bytes and topic.MaxLevels.
	MaxTopicBytes, MaxTopicLevels int
	// MaxSubscriptions limits the subscriptions of a session (0x97): 100,000 for a transient
	// session, and 10,000 for a durable one, because those are replicated. Higher values have
	// no effect.
	MaxSubscriptions int
}

// RefuseWhenStopped is a value of Limits.WhenStopped.
const RefuseWhenStopped = "refuse"

// Quota limits what the clients of a user, or of a listener, may do together on this node.
// Zero means no limit.
type Quota struct {
	// MaxConnections is the number of connections. Further ones are refused with 0x97 (3.1.1:
	// 0x03).
	MaxConnections int
	// PublishRate and PublishBytesRate are as in Limits, for all clients together.
	PublishRate, PublishBytesRate float64
}

// newRateLimiter returns a rate limiter for the publishes of all these clients together, nil for no limit.
func (q *Quota) newRateLimiter() *rateLimiter {
	return newRateLimiter(q.PublishRate, q.PublishBytesRate)
}

// defaults apply if nothing is configured. A value that is zero here means no limit.
var defaults = Limits{
	// Users expect this much of a broker, and it is far more than sensors send.
	MaxPacketBytes: 1 << 20,
	// Enough to fill the packets of a fast client, and for 1,000 messages per second over a mobile
	// network: with a window of 32, as in other brokers, each message costs 50 % more. The window
	// grows for a client that needs more.
	MaxInFlight: 128,
	WindowGrows: true,
	// Enough for a fast publisher: if a commit takes 5 ms, 1,024 unanswered messages
	// allow 200,000 messages per second.
	ReceiveMaximum: 1024,
	ExcessWaits:    true,
	MaxKeepAlive:   maxKeepAlive,
	// This is enough for a thousand messages of 16 KB that wait for a slow or stalled client.
	MaxQueuedMessages: 1000,
	MaxQueuedBytes:    16 << 20,
	MessagesUnset:     true,
	BytesUnset:        true,
}

const (
	// maxKeepAlive is the largest value of the field in CONNECT, so it limits nothing.
	maxKeepAlive = 65535 * time.Second
	// maxSubscriptions is the largest number of subscriptions of one transient session (≈ 250
	// bytes each here, and a route on every node).
	maxSubscriptions = 100_000
)

// Limit identifies a limit that a client has reached.
type Limit int

const (
	LimitListenerConnections Limit = iota
	LimitUserConnections
	LimitAddressRate
	LimitFlapping
	LimitFailedLogins
	LimitPublishRate
	LimitRequestRate
	LimitPacketSize
	LimitTopic
	LimitSubscriptions
	LimitPacketTime
	LimitStalled
	LimitTopicAliases
	LimitOperatorBan
	LimitOpenFiles
	LimitTenantConnections
	LimitTenantRate
	numLimits
)

// limitTable has the name of each Limit in the metric shoal_limits_hit_total, and the code and
// reason with which Control.Refuse refuses a client. If there is no code, other packages
// decide how to react.
var limitTable = [numLimits]struct {
	name   string
	code   packet.Code
	reason string
}{
	LimitListenerConnections: {"listener_connections", packet.CodeQuotaExceeded, "the listener has as many connections as it may"},
	LimitUserConnections:     {"user_connections", packet.CodeQuotaExceeded, "the user has as many connections as it may"},
	LimitAddressRate:         {name: "address_rate"},
	LimitFlapping:            {"flapping", packet.CodeBanned, "this client connects too often"},
	LimitFailedLogins:        {name: "failed_logins"},
	LimitPublishRate:         {"publish_rate", packet.CodeMessageRateTooHigh, "publish_rate exceeded"},
	LimitRequestRate:         {"request_rate", packet.CodeMessageRateTooHigh, "request_rate exceeded"},
	LimitPacketSize:          {name: "packet_size"},
	LimitTopic:               {"topic", packet.CodeTopicNameInvalid, "topic name exceeds the limit for length or levels"},
	LimitSubscriptions:       {name: "subscriptions"},
	LimitPacketTime:          {name: "packet_time"},
	LimitStalled:             {name: "stalled"},
	LimitTopicAliases:        {"topic_aliases", packet.CodeQuotaExceeded, "the connection's topic aliases exceed their total size limit"},
	LimitOperatorBan:         {"operator_ban", packet.CodeBanned, "banned by an operator"},
	LimitOpenFiles:           {"open_files", packet.CodeServerBusy, "the server's limit of open files is reached"},
	LimitTenantConnections:   {"tenant_connections", packet.CodeQuotaExceeded, "the tenant has as many connections as it may"},
	LimitTenantRate:          {name: "tenant_publish_rate"},
}

// LimitNames returns the names of all limits, in the order of Limit.
func LimitNames() []string {
	names := make([]string, numLimits)
	for i := range limitTable {
		names[i] = limitTable[i].name
	}
	return names
}

// overriddenBy returns l, with the nonzero values of the more specific m.
func (l Limits) overriddenBy(m *Limits) Limits {
	queue := l.Queue
	l.Disconnect = l.Disconnect && !m.Pause
	l.WindowGrows = l.WindowGrows && m.MaxInFlight == 0
	l.ExcessWaits = l.ExcessWaits && m.ReceiveMaximum == 0
	l.MessagesUnset = l.MessagesUnset && m.MaxQueuedMessages == 0
	l.BytesUnset = l.BytesUnset && m.MaxQueuedBytes == 0
	to, from := reflect.ValueOf(&l).Elem(), reflect.ValueOf(m).Elem()
	for i := range to.NumField() {
		if v := from.Field(i); !v.IsZero() {
			to.Field(i).Set(v)
		}
	}
	if queue != nil && m.Queue != nil {
		l.Queue = &shoalpb.QueueLimits{
			Messages: cmp.Or(m.Queue.Messages, queue.Messages), Bytes: cmp.Or(m.Queue.Bytes, queue.Bytes),
			Policy: cmp.Or(m.Queue.Policy, queue.Policy), Subscriptions: cmp.Or(m.Queue.Subscriptions, queue.Subscriptions),
			Reserved: cmp.Or(m.Queue.Reserved, queue.Reserved),
		}
	}
	return l
}

// withQueueLimits returns l with MaxSubscriptions and ReservedMessages copied into Queue, because the shard of a durable
// session gets only Queue.
func (l Limits) withQueueLimits() *Limits {
	if l.MaxSubscriptions > 0 || l.ReservedMessages > 0 {
		l.Queue = &shoalpb.QueueLimits{
			Messages: l.Queue.GetMessages(), Bytes: l.Queue.GetBytes(), Policy: l.Queue.GetPolicy(),
			Subscriptions: cmp.Or(uint64(l.MaxSubscriptions), l.Queue.GetSubscriptions()),
			Reserved:      cmp.Or(uint64(l.ReservedMessages), l.Queue.GetReserved()),
		}
	}
	return &l
}

// TransientSubscriptions returns how many subscriptions a transient session may have.
func (l *Limits) TransientSubscriptions() int {
	if l.MaxSubscriptions > 0 {
		return min(l.MaxSubscriptions, maxSubscriptions)
	}
	return maxSubscriptions
}

// IsTooLong reports whether a Topic Name or Topic Filter has too many bytes or levels.
func (l *Limits) IsTooLong(name string) bool {
	return l.MaxTopicBytes > 0 && len(name) > l.MaxTopicBytes ||
		l.MaxTopicLevels > 0 && strings.Count(name, "/") >= l.MaxTopicLevels
}

// IsTooLarge reports whether a payload has too many bytes.
func (l *Limits) IsTooLarge(payload []byte) bool {
	return l.MaxPayloadBytes > 0 && len(payload) > l.MaxPayloadBytes
}

// SessionExpiry returns the Session Expiry Interval, in seconds, that is granted to a client
// that requests asked.
func (l *Limits) SessionExpiry(asked uint32) uint32 {
	if most := l.MaxSessionExpiry / time.Second; most > 0 && time.Duration(asked) > most {
		return uint32(most)
	}
	return asked
}

// KeepAlive returns the Keep Alive to enforce, 0 for none. Only MQTT 5 clients can get
// another value than they requested ([MQTT-3.2.2-21]).
func (l *Limits) KeepAlive(asked time.Duration, v packet.Version) time.Duration {
	switch {
	case v != packet.V5 || l.MaxKeepAlive >= maxKeepAlive:
		return asked
	case asked == 0:
		return l.MaxKeepAlive
	}
	return min(asked, l.MaxKeepAlive)
}
