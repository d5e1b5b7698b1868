package access

// Gate is a Proof whose withdrawal must take effect at once, also on a node that may not have heard
// of it yet. While the Gate of an Identity is closed, the client gets no CONNACK and no message, and
// its PUBLISH, SUBSCRIBE and UNSUBSCRIBE packets wait. It is disconnected only if Check fails.
type Gate interface {
	Proof
	// IsOpen reports whether the proof certainly holds now. The Broker calls it for every message, under
	// the same conditions as the methods of Permissions.
	IsOpen() bool
}
