// Package loss lists the reasons for which the cluster drops a message, such as "queue_full" or "expired". Shards and
// nodes count their losses by these reasons, and operators see them as labels of metrics. The broker's own reasons are
// in package delivery.
package loss

// Reason is why a message was lost. Its text is a label of metrics and is stored in shards, so it never changes.
type Reason string

// The reasons that shards count.
const (
	QueueFull     Reason = "queue_full"           // a full queue dropped the new message
	DroppedOldest Reason = "dropped_oldest"       // a full queue dropped its oldest message
	Rejected      Reason = "rejected"             // a full queue dropped the new message, and its policy is reject
	SessionEnded  Reason = "session_ended"        // its session ended
	NoMember      Reason = "no_member"            // no member of its Shared Subscription could take it
	Expired       Reason = "expired"              // its Message Expiry Interval passed
	NodeDead      Reason = "subscriber_node_dead" // the process of its subscribers died
	Refused       Reason = "refused_by_target"    // a node or shard had no room for it
	Denied        Reason = "not_authorized"       // the access rules forbid it to the client
	TooLarge      Reason = "packet_too_large"     // it exceeds the client's Maximum Packet Size
	Cut           Reason = "cut"                  // an operator cut the queue, or erased it
	Missing       Reason = "missing"              // an operator gave up its file
	Overtaken     Reason = "history_overtaken"    // a history removed it before it was read
	ClientRefused Reason = "refused_by_client"    // the client answered it with an error
	// Discarded: an operator deleted a message that was set aside. It is counted as SessionEnded.
	Discarded Reason = "discarded"
)

// The reasons that only nodes count, for messages between them. Most have QoS 0.
const (
	ForwardFull  Reason = "forward_full"     // too much was waiting for another node
	ForwardLost  Reason = "forward_lost"     // the connection to another node broke
	VolatileFull Reason = "volatile_full"    // too much was waiting for the leader of a shard
	FeedFull     Reason = "feed_full"        // too much was waiting for the subscriber's node
	LeaderMoved  Reason = "leader_moved"     // the subscriber or the leader of its shard was moving
	Detached     Reason = "session_detached" // the subscriber had disconnected
	NoLease      Reason = "no_lease"         // the node had no contact with the cluster
	NoSpace      Reason = "no_space"         // a shard had no disk space
	NotInMemory  Reason = "not_in_memory"    // the message had been evicted from memory
	RetainFull   Reason = "retain_full"      // too many retained messages were waiting for a shard
	RetainLost   Reason = "retain_lost"      // the shard did not keep a retained message
	TenantLimit  Reason = "tenant_limit"     // a tenant had no room for another retained message
	Redispatch   Reason = "redispatch"       // no other member of its Shared Subscription could get it in time
)
