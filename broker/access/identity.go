package access

import (
	"time"

	"github.com/shoalmq/shoal/broker/topic"
)

// MaxNameBytes is the maximum length of a Client Identifier, and of each other text in an Identity.
// The standard requires 23 bytes for Client Identifiers. Every replica of the session's shard stores
// the identifier.
const MaxNameBytes = 1024

// Identity is who a client is, according to an Authenticator. It does not change once it has
// been returned.
type Identity struct {
	// Username is for authorization, limits and the log; empty for a client
	// without one.
	Username string
	// ClientID, if not empty, replaces the Client Identifier of CONNECT: an Authenticator may
	// allow a client only the identifier that it has proved.
	ClientID string
	Groups   []string
	// Tenant, if not empty, is the tenant that the proof names, such as a claim of a token.
	Tenant string
	// Namespace is that of the client's tenant, and nil for a client of the operator. The broker sets it from what
	// Tenants returns, and no Authenticator does.
	Namespace *topic.Namespace
	// Claims are further facts by name, such as the claims of a token.
	Claims map[string]string
	// Expires is when the proof expires. The connection ends then (0x87 for MQTT 5).
	// Zero: never.
	Expires time.Time
	// Grants are permissions that came with the proof, such as a token's. If they are nil,
	// only the Authorizer decides; otherwise both must allow an action.
	Grants []Grant
	// Topics, if not nil, must also allow each PUBLISH and each subscription. It answers by the Grants where one applies.
	Topics TopicService
	// Superuser exempts the client from the Authorizer's rules about topics. It has neither Grants nor Topics.
	Superuser bool
	// By names the source of the identity: "password file", "JWT", or an Authentication
	// Method.
	By string
	// MethodUser is the user who has succeeded in the Authentication Method, if another
	// part of the chain decided who the client is. Only the same user may
	// re-authenticate.
	MethodUser string
	// Proof, if not nil, says whether the identity still holds. MethodProof is that of MethodUser.
	Proof, MethodProof Proof
	// Gate is what the Guard has returned. If it is nil, Proof may be a Gate.
	Gate Gate
}

// Grant allows or denies actions on the topics that a Topic Filter matches. In a list the
// first Grant that applies decides; an action to which none applies is denied, unless Identity.Topics allows it.
type Grant struct {
	Filter             string
	Deny               bool
	Publish, Subscribe bool
	// Exact limits the Grant to a SUBSCRIBE with Filter itself.
	Exact bool
	// QoS has the bit 1<<n for each QoS n of PUBLISH and SUBSCRIBE to which the Grant applies; 0 for all.
	QoS uint8
	// Retain, if not nil, limits the Grant's Publish to messages with this RETAIN flag.
	Retain *bool
}
