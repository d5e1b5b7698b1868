package access

import "github.com/shoalmq/shoal/broker/packet"

// Authorizer decides what clients may do. It is safe for concurrent use and does not block,
// because it keeps its rules in memory.
type Authorizer interface {
	// Permissions returns what a client may do, for as long as it is connected; nil
	// allows everything. The result follows changes of the rules by itself. If the client
	// may not connect at all, the error is ErrNotAuthorized, possibly wrapped. The
	// Authorizer may keep c.
	Permissions(c *Client) (Permissions, error)
}

// Client is the client whose permissions are requested.
type Client struct {
	ID       string
	Identity *Identity
	Peer     *Peer
}

// Permissions are what one client may do. They are safe for concurrent use. The Broker
// asks them about every message of the client while it holds the lock of the connection,
// so they must be fast and must not call the Broker. They may keep a string only as a
// clone.
type Permissions interface {
	// Publish reports whether the client may publish to a valid Topic Name.
	Publish(topic string, qos packet.QoS, retain bool) bool
	// Subscribe reports whether the client may subscribe to a valid Topic Filter, given
	// without the $share of a Shared Subscription. A filter is allowed if the client may
	// receive at least one topic that it matches: Receive checks each message later. The
	// filter of a Shared Subscription is allowed only if the client may receive all
	// topics that it matches, because a message that one member may not receive has to go
	// to another member.
	Subscribe(filter string, qos packet.QoS, shared bool) bool
	// Receive reports whether a message of this Topic Name may be delivered to the
	// client. It does not matter which subscription matched the message, or when the
	// client subscribed.
	Receive(topic string) bool

	// ReceiveRules says in advance which messages Receive will refuse, so that a full queue can drop those first, also while
	// its client is offline. It returns nil if the client may receive all topics of a filter. Otherwise it returns rules for
	// all topics, of which the first that matches decides. They may allow more than Receive does, but not less.
	ReceiveRules(filter string) []ReceiveRule

	// ExplainReceive and ExplainSubscribe name the rule that decides Receive and Subscribe. They are for operators, and
	// may be slower.
	ExplainReceive(topic string) Decision
	ExplainSubscribe(filter string, shared bool) Decision
}

// Decision says what Permissions answer to a question, and why.
type Decision struct {
	Allowed bool
	// By is the rule that decides, such as "/etc/shoal/rules.yaml:12". It is "" if no rule
	// applies, so that the default decides.
	By string
}

// ReceiveRule decides about the topics that match Filter, or about all if that is empty.
type ReceiveRule struct {
	Filter string
	Allow  bool
	// IsGranted: it is from the Grants of the client's Identity.
	IsGranted bool
}
