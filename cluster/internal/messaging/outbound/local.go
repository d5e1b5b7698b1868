package outbound

import shoalpb "github.com/shoalmq/shoal/proto"

// Local is the MQTT side of this node, which has the connections and their transient sessions. It is the only way in which
// the cluster calls upwards, apart from each connection's session.Sink. broker.Broker implements it, and broker.Local has
// the same methods, because the two packages do not import each other. No method waits for a client.
type Local interface {
	// Deliver passes a message to the matching transient subscribers. It queues the message, or drops
	// and counts it. m is valid only during the call, unless it has picks and QoS ≥ 1: then it may be kept.
	// picks are the Shared Subscriptions of which one member here gets a copy. refused are
	// those of which no member here may receive it, so that a member elsewhere has to be found.
	Deliver(m *shoalpb.Message, picks []*shoalpb.Pick) (refused []*shoalpb.Pick)
	// SlowFor pauses the publishers of this node that feed the subscribers in s, which cannot keep up. node has
	// these subscribers or leads their shard. The notice soon expires, unless it is repeated.
	SlowFor(node string, s *shoalpb.Slowdown)
	// ShareClients returns the Client Identifiers of the transient members of a Shared Subscription, or nil if there
	// are more than most. They go into the route, so that other nodes can pick the same member for the same key.
	ShareClients(share string, most int) []string
	// SharesBehind returns for each Shared Subscription how many members cannot keep up with their messages. beat is
	// true for the periodic call, by which session.MemberLag measures time. Only one goroutine may call it.
	SharesBehind(beat bool) map[string]uint32
	// RelieveShare passes on up to limit unsent messages of the members that are behind, and returns their number.
	// It is called when other members have room.
	RelieveShare(share string, limit int) int
	// Figures returns what the MQTT side counts, such as connected clients, for the status of this node.
	Figures() map[string]float64
}
