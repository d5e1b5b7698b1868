package delivery

// Reason is why a copy of a message did not reach its client. Every copy that matched is delivered, queued, or dropped
// for one of these reasons.
type Reason int8

// NotDropped means that the copy was not dropped.
const NotDropped Reason = -1

const (
	// OutputFull: QoS 0, and the connection's output was full.
	OutputFull Reason = iota
	// QueueFull: QoS 1 or 2, and the queue of the transient session was full. Its policy
	// keeps the older messages.
	QueueFull
	// TooLarge: larger than the client's Maximum Packet Size ([MQTT-3.1.2-25]).
	TooLarge
	// Closed: the connection of the transient session ended.
	Closed
	// Expired: the Message Expiry Interval had passed.
	Expired
	// NoMemory: QoS 0, the server is short of memory and the connection's output was not empty.
	NoMemory
	// Oldest: QoS 1 or 2, removed from a full queue to make room for a newer message.
	Oldest
	// NoMember: QoS 0, and the Shared Subscription had no members here any more.
	NoMember
	// PassedOn: another member of the Shared Subscription gets the message, because the
	// connection ended before it was sent or the client may not receive it.
	PassedOn
	// NotAuthorized: the client may not receive it (Permissions.Receive).
	NotAuthorized
	// Unconfirmed: QoS 0, and the client's gate was closed.
	Unconfirmed
	// Refused: the client has answered with a Reason Code of 0x80 or above. It is not sent again ([MQTT-4.4.0-2]).
	Refused
	// TooFarBehind is Closed if the node has ended the connection because of what waited for the client.
	TooFarBehind
	// Erased: an operator has erased it. Its name is that of the same loss in a shard.
	Erased
	NumReasons
)

// ReasonNames are the names of the reasons in metrics and logs.
var ReasonNames = [NumReasons]string{"output_full", "queue_full", "packet_too_large", "connection_closed", "expired", "memory", "dropped_oldest", "no_member", "passed_on", "not_authorized", "user_unconfirmed", "refused_by_client", "too_far_behind", "cut"}

// IsRefusal reports whether another client may be able to receive the message although this
// one may not.
func (r Reason) IsRefusal() bool { return r == NotAuthorized || r == TooLarge }
