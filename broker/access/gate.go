package access

import shoalpb "github.com/shoalmq/shoal/proto"

// Gate is a Proof whose withdrawal must take effect at once, also on a node that may not have heard
// of it yet. For example, a node that is cut off from the cluster cannot know whether a user was disabled, so it closes
// the Gates of all users. While the Gate of an Identity is closed, the client gets no CONNACK and no message, and
// its PUBLISH, SUBSCRIBE and UNSUBSCRIBE packets wait. It is disconnected only if Check fails.
type Gate interface {
	Proof
	// IsOpen reports whether the proof certainly holds now. The Broker calls it for every message, under
	// the same conditions as the methods of Permissions.
	IsOpen() bool
	// Login returns what the cluster checks before it publishes the client's Will, which may become due long after the
	// connection has ended. So a withdrawn proof stops the Will too. With nil, nothing is checked.
	Login() *shoalpb.Login
}

// Guard checks the user name and Client Identifier of a client after authentication, whichever listener and Authenticator
// have accepted it. For example, it refuses a Client Identifier that is reserved for another user. It is
// safe for concurrent use, and does not block for a client without a user name.
type Guard interface {
	// Admit returns ErrNotAuthorized or ErrClientIDReserved, possibly wrapped, if the client may not connect. who is
	// nil for an anonymous client, and from is nil if there is no connection. A Gate that is not nil becomes the Gate of who.
	Admit(clientID string, who *Identity, from *Peer) (Gate, error)
	// IsReservedFor reports whether a Client Identifier is reserved for this user alone. It does not block.
	IsReservedFor(clientID, user string) bool
	// IsSharedBy reports whether an operator has given a Client Identifier to this user and to another. It does not block.
	IsSharedBy(clientID, user string) bool
}
