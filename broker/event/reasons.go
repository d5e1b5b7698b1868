package event

// These are the values of Event.Reason from which shoal explain finds causes. Nodes of other releases
// send them too, so their texts must not change. Package cluster/internal/state/shard is pure and cannot import this
// one; it has its own copies of the texts about queues and sessions.
const (
	// Reasons of Drop and Expire.

	LostOldest    = "the queue was full, so the oldest message was dropped"
	LostNew       = "the queue was full, so the new message was dropped"
	LostRejected  = "the queue was full, so the new message was dropped, and its publisher was told"
	LostTooLarge  = "it was too large for the client"
	LostSlow      = "the client did not read fast enough"
	LostMemory    = "the node was short of memory, and the client did not read fast enough"
	LostClosed    = "the connection ended before the client had it"
	LostBehind    = "the clean session was too far behind, so the node disconnected it"
	LostExpired   = "its Message Expiry Interval had passed"
	LostRefused   = "the client answered it with an error"
	LostOvertaken = "the history had removed them before the client read them"
	LostCut       = "an operator has cut the queue, or erased them"
	LostDetached  = LostQoS0 + "the subscriber was not connected any more"
	// LostQoS0 begins the reasons for which a message of QoS 0 is lost in the cluster.
	LostQoS0 = "QoS 0, and "

	// Reasons of End.

	EndedByExpiry = "the client was away for longer than its Session Expiry Interval"
	EndedByStart  = "the client connected with Clean Start"
	EndedByClient = "the client disconnected with a Session Expiry Interval of 0"

	// Reasons of Deny for a message. A PUBLISH that ends the connection has the text of its error.

	DeniedPublish  = "not authorized to publish to it"
	DeniedWill     = "its Will may not be published there, so the client was admitted without a Will"
	RevokedWill    = "its Will was not published, because the client had lost the right to it"
	DeniedPayload  = "the payload is larger than max-payload-bytes"
	DeniedPacket   = "the packet is larger than max-packet-bytes, so the connection was closed"
	DeniedReserved = "only the server publishes to topics below $SYS and $share"

	// Reasons of Deny for a subscription.

	DeniedSubscribe     = "the client may not subscribe to it"
	DeniedFilter        = "the filter of the subscription is not valid"
	DeniedFilterLength  = "the filter of the subscription exceeds the limit for length or levels"
	DeniedNoRoom        = "there is no room for another subscription"
	DeniedHistory       = "the client may not subscribe to this history: no rule lets it read $history/NAME"
	DeniedHistoryFilter = "a subscription to a history is $history/NAME/FROM/FILTER, and FROM is earliest, latest, an age such as -2h, or a UTC time"
	DeniedHistoryShare  = "a subscription to a history cannot be shared"

	// ByBackEnd, and then the answer, follows DeniedPublish or DeniedSubscribe if an access.TopicService has denied.
	ByBackEnd = ": the HTTP back end has answered "

	// Resubscribed is the reason of a Subscribe that has changed no filter.
	Resubscribed = "replaces an earlier subscription"
	// NoSuchHistory is the reason of a Subscribe whose filter only looks as if it read a history.
	NoSuchHistory = "there is no history of that name, so this is an ordinary filter"
	// ClientDisconnected is the reason of a Disconnect after the client has sent DISCONNECT.
	ClientDisconnected = "client disconnected"
	// NodeWentDown is the reason of a Disconnect that the client's node could not record. The leader of its shard does, with that node as Target.
	NodeWentDown = "its node went down"
)

// ShownRejected is what people read for LostRejected, whose text claims too much: a shard does not know whether a publisher can be told.
const ShownRejected = "the queue was full, so the new message was rejected"

// Shown returns a reason as people read it.
func Shown(reason string) string {
	if reason == LostRejected {
		return ShownRejected
	}
	return reason
}
