package gossip

import "time"

const (
	// metaBytes is memberlist's limit for a member's metadata.
	metaBytes = 512
	// clusterIDBytes is reserved for the cluster id, which a node does not know before it
	// belongs to a cluster.
	clusterIDBytes = 32

	// streamBytes is what each incoming stream may always read: the state of some hundred nodes.
	// sharedStreamBytes is what all streams together may read beyond that. maxStreams is how many may
	// be open.
	streamBytes       = 64 << 10
	sharedStreamBytes = 8 << 20
	maxStreams        = 256

	// minJoinDelay and maxJoinDelay limit the pause between attempts to join. It doubles each
	// time.
	minJoinDelay = 200 * time.Millisecond
	maxJoinDelay = 5 * time.Second
	// lookupTimeout limits one resolution of a join target.
	lookupTimeout = 3 * time.Second
	// updateTimeout limits how long UpdateNode waits until new metadata has been sent. It
	// is short because nothing depends on that; 0 would mean no limit to memberlist.
	updateTimeout = time.Millisecond
	// deliverDelay is the time between changed metadata and its exchange with each member, and between two attempts.
	deliverDelay = time.Second
	// leaveTimeout limits how long Close waits until the others have been told that this
	// node leaves. memberlist stops after 4 datagrams (8 from 10 nodes on), of which it
	// sends up to 3 every 0.15 s. With a single peer that takes 0.6 s.
	leaveTimeout = time.Second
	// bindTries is how many ports are tried: a port that is free for TCP may be in use for
	// UDP.
	bindTries = 10

	// warnEvery is how often memberlist's warnings of one kind are repeated. maxWarnKinds is
	// how many kinds are remembered.
	warnEvery    = time.Minute
	maxWarnKinds = 100

	// tcpTimeout is for memberlist's connections. It is short because nodes are near each
	// other.
	tcpTimeout = 2 * time.Second
	// reclaimAfter is after how long another address may use the name of a dead member.
	reclaimAfter = time.Second
	// pushPullInterval is how often the full state is exchanged with one member. As clusters are
	// small, this costs little and repairs lost updates soon.
	pushPullInterval = 10 * time.Second
)
