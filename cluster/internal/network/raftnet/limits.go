package raftnet

import "time"

const (
	// streamWindowBytes lets a pipeline of 4 MiB requests run without waiting
	// for window updates over a link of 10 ms and 6 Gbit/s.
	streamWindowBytes = 8 << 20
	// connWindowBytes is enough for four streams, as several groups may catch up at once.
	connWindowBytes = 32 << 20
	// maxMessageBytes is enough for one entry with the largest MQTT packet (256 MiB) and
	// its overhead.
	maxMessageBytes = 288 << 20
	// maxAppendBytes limits the entries of one request, except that a single larger entry
	// is sent alone. So one request is much smaller than the stream's window, and than the
	// 64 entries × 512 KiB that raft would send.
	maxAppendBytes = 4 << 20
	// snapshotChunkBytes is large compared with the cost of a frame (1 µs), but small
	// enough not to delay other streams of the connection.
	snapshotChunkBytes = 256 << 10
	// minZeroCopyBytes is the length from which data is not copied into a frame but
	// referenced. For shorter data a copy is cheaper than one more buffer.
	minZeroCopyBytes = 1 << 10
	// Buffers of 1 << minBufferBits to 1 << maxBufferBits bytes are used again. gRPC takes no
	// buffers from a pool for less, and few messages are larger.
	minBufferBits = 10
	maxBufferBits = 20
	// pipelineDepth is how many AppendEntries of a pipeline may be unanswered. In deeper
	// pipelines each request has fewer entries, so nothing is gained.
	pipelineDepth = 2
	// maxIdleStreams is how many idle streams are kept for each (peer, Class): one for
	// heartbeats and one for votes.
	maxIdleStreams = 2
	// smallSegmentBytes makes packets of 576 bytes, which every IP network carries.
	smallSegmentBytes = 536
	// maxSegmentBytes fills the largest jumbo frames of switches. Only loopback and InfiniBand have larger packets.
	maxSegmentBytes = 9216
	// maxRefusalsLogged limits how many refusals are remembered, so that each is logged
	// only once.
	maxRefusalsLogged = 1024
)

const (
	// controlTimeout is longer than any election timeout in use: a later answer is useless.
	controlTimeout = 2 * time.Second
	// abstainTime is long enough for others to elect a leader if they can: two election
	// timeouts, and one more for a split vote.
	abstainTime = 3 * time.Second
	// When a leader's process has ended, the remaining voters start elections in turn, one
	// every candidacyInterval. With five voters, any of the remaining four may be the only one that can win,
	// so maxCandidates is four. A candidate asks for votes only after an fsync. If the next one stood
	// by then, votes would split, which costs an election timeout, far more than this pause.
	candidacyInterval = 300 * time.Millisecond
	maxCandidates     = 4
	// votePollInterval is how often a server whose turn has come checks whether it has voted for
	// another candidate.
	votePollInterval = 5 * time.Millisecond
	// A port that may be about to close is tried portCheckTries times, every portCheckInterval.
	portCheckTries    = 5
	portCheckInterval = 20 * time.Millisecond
	// appendTimeout is long enough for a follower's disk to stall for some seconds.
	appendTimeout = 10 * time.Second
	// chunkTimeout is how long a snapshot transfer may make no progress.
	chunkTimeout = 30 * time.Second
	// maxFailureDelay limits how long a failed request to a follower is hidden from raft.
	maxFailureDelay = 2 * time.Minute
	// installTimeout is how long a receiver may take to install a whole snapshot after its
	// last byte. If the peer dies, the connection notices.
	installTimeout = 10 * time.Minute

	// dialTimeout limits one attempt, including name resolution and TLS.
	dialTimeout = 2 * time.Second
	// reconnectMin and reconnectMax limit the pause between dials, so that a restarted node
	// is reached within a second.
	reconnectMin = 50 * time.Millisecond
	reconnectMax = time.Second
	// deadAfter is how long the peer's kernel may leave sent bytes or TCP keep-alives
	// unacknowledged. Then the connection counts as dead.
	deadAfter = 3 * time.Second
	// pingEvery and pingTimeout detect peers whose kernel works but whose process does not
	// answer. 10 s is the least that gRPC clients allow.
	pingEvery   = 10 * time.Second
	pingTimeout = 5 * time.Second
	// serverPingEvery is shorter: servers may ping as often as they like.
	serverPingEvery = 5 * time.Second
)

// handshakeTimeout is how long a new connection may take to prove that it comes from a node.
const handshakeTimeout = 10 * time.Second
