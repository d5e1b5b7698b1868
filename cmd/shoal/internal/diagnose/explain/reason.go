package explain

// Reason is the verdict for programs.
type Reason string

const (
	// The client is not there, or cannot connect.

	NoLeader        Reason = "no_leader"       // the shard of the session has no leader
	NeverConnected  Reason = "never_connected" // nobody remembers the client
	SessionEnded    Reason = "session_ended"   // it was transient, and ended with its connection
	SessionExpired  Reason = "session_expired" // its Session Expiry Interval passed
	CleanStart      Reason = "clean_start"     // the client began a new session
	SessionDeleted  Reason = "session_deleted" // by an operator
	TakenOver       Reason = "taken_over"      // another connection has the session
	Banned          Reason = "banned"
	BadCredentials  Reason = "bad_credentials"
	ConnectDenied   Reason = "connect_denied"   // the rules do not let the client connect
	OverQuota       Reason = "over_quota"       // a limit of the client's user or listener
	Refused         Reason = "refused"          // the connection, for another reason
	HandshakeFailed Reason = "handshake_failed" // a certificate with its name was refused
	NotThere        Reason = "not_there"        // its transient session began after the message

	// It has no subscription that matches.

	NoSubscription     Reason = "no_subscription"
	OtherCase          Reason = "other_case"   // upper and lower case differ
	OtherSlash         Reason = "other_slash"  // an extra slash at the start or end
	OtherDepth         Reason = "other_depth"  // the topic has more levels, or fewer
	DollarTopic        Reason = "dollar_topic" // # and + do not match $
	Unsubscribed       Reason = "unsubscribed" // it had one
	SubscriptionDenied Reason = "subscription_denied"
	OtherSpelling      Reason = "other_spelling"   // a space, another separator or wildcard, or a typing mistake
	NotResubscribed    Reason = "not_resubscribed" // its subscription ended with an earlier session
	NoHistory          Reason = "no_history"       // it names a history that did not exist
	SubscribedLater    Reason = "subscribed_later" // than the message was published

	// No message of the topic came. The publisher's topic may also differ as a subscription does.

	NotPublished       Reason = "not_published"
	PublisherRefused   Reason = "publisher_refused"    // it cannot connect
	PublisherGone      Reason = "publisher_gone"       // its connection has failed
	PublisherTakenOver Reason = "publisher_taken_over" // several devices have its Client Identifier
	WillNotDue         Reason = "will_not_due"         // the topic is that of a Will which was not to be published

	// Rules and routes.

	ReceiveDenied   Reason = "receive_denied"   // the client may not receive the topic
	PublisherDenied Reason = "publisher_denied" // somebody tried to publish, and may not
	NobodyPublishes Reason = "nobody_publishes" // no rule lets anybody publish
	NotRouted       Reason = "not_routed"       // a node does not know the subscription yet

	// Messages that were lost.

	DroppedOldest Reason = "dropped_oldest" // the queue was full: for a newer message
	DroppedNew    Reason = "dropped_new"    // the queue was full: the new message
	Rejected      Reason = "rejected"       // the queue was full, and its policy is reject
	Expired       Reason = "expired"        // its Message Expiry Interval passed
	TooLarge      Reason = "too_large"      // for the client's Maximum Packet Size
	SlowClient    Reason = "slow_client"    // the client did not read: QoS 0, or a clean session
	OfflineQoS0   Reason = "offline_qos0"   // QoS 0 is not kept for a client that is away
	QueueCut      Reason = "queue_cut"      // an operator has cut the queue, or erased messages
	Dropped       Reason = "dropped"        // for another reason

	// Messages that have not come yet.

	NoSpace        Reason = "no_space"         // there is no disk space to store them
	QueueHeld      Reason = "queue_held"       // until a rule lets the client read them
	WaitsForClient Reason = "waits_for_client" // until it connects
	WaitsForWindow Reason = "waits_for_window" // until it acknowledges others
	ReadsHistory   Reason = "reads_history"    // if the history has them
	Unacknowledged Reason = "unacknowledged"   // sent, and not answered

	// The client is slow, or the publisher of the topic.

	RateLimited    Reason = "rate_limited"    // a rate limit holds it back
	HeldBack       Reason = "held_back"       // another limit does
	PublishRefused Reason = "publish_refused" // a limit refuses its messages

	// Nothing is wrong, but the client may have expected something else.

	OtherMember     Reason = "other_member"     // of the Shared Subscription
	RetainHandling  Reason = "retain_handling"  // the client asked for no retained messages
	RetainedCleared Reason = "retained_cleared" // somebody deleted the retained message
	NoLocal         Reason = "no_local"         // the client does not get its own messages
	LowerQoS        Reason = "lower_qos"        // the subscription has QoS 0
	NothingMissing  Reason = "nothing_missing"

	// Unknown: no cause was found, but nothing shows that a message was delivered.
	Unknown Reason = "unknown"

	// Only for a client alone, or a topic alone: no fault was found.

	Connected Reason = "connected"
	Offline   Reason = "offline"
	Published Reason = "published"

	// For connectors. A client may have a Backlog too.

	NoConnector        Reason = "no_connector"
	ConnectorPaused    Reason = "connector_paused"
	ConnectorWaiting   Reason = "connector_waiting"   // for an upgrade or a leader
	ConnectorUndefined Reason = "connector_undefined" // no node has its definition, or not the one that must run it
	TargetAway         Reason = "target_away"         // or it refuses
	TargetLost         Reason = "target_lost"         // it has lost what it had committed
	Backlog            Reason = "backlog"
	SetAside           Reason = "set_aside" // the target has rejected the message
)
