package raftgroup

import "time"

// Limits of raft groups, each with its reason.
const (
	// entryBytes bounds one raft entry: hashicorp/raft suggests at most 512 KiB. A larger
	// message gets an entry of its own.
	entryBytes = 512 << 10

	// entriesInFlight is how many entries of a group may be proposed and not yet applied. With
	// two, the disk stays busy while the next batch fills. More would only make batches
	// smaller.
	entriesInFlight = 2

	// requestEntries bounds the entries of one request to a follower. It matters only while the follower
	// catches up, and costs it one flush.
	requestEntries = 64

	// joinTime is the least time between two entries that nobody is in a hurry for. In a storm of
	// CONNECTs, entries would otherwise follow each other as fast as the disk allows, and each
	// costs about as much as handling three clients.
	joinTime = 10 * time.Millisecond

	// briefTime takes its place for the messages of clients that publish seldom. It halves what a fleet of them
	// costs, and hardly adds to the longest waits.
	briefTime = 6 * time.Millisecond

	// shardPatience and directoryPatience are how long an entry waits for the nodes that have crowds of
	// clients: see package round. The directory waits longer, because its entries cost most, and because a
	// node that has a crowd nearly always has something for it, but not for each shard.
	shardPatience     = 15 * time.Millisecond
	directoryPatience = 80 * time.Millisecond

	// knownTime bounds the wait until all nodes know an entry. So on busy machines more proposals
	// share the next one. Nobody waits longer for a node that hangs.
	knownTime = 100 * time.Millisecond

	// proposeQueue bounds the proposals that wait for a group's batcher. When it is full, the
	// sender of a stream waits. The sender's own queues are bounded by what connections may
	// leave unanswered.
	proposeQueue = 256

	// firstElection is the least time that a replica waits for a leader after its start, and
	// twice that the longest. Leaders reach a restarted node sooner.
	firstElection = 500 * time.Millisecond

	// transferElections bounds the wait for a leadership transfer, in election timeouts. Raft
	// gives up after one.
	transferElections = 4
	// transferTick is how often a new leader looks whether a transfer has ended, because it can do
	// nothing meanwhile.
	transferTick = 20 * time.Millisecond

	// aliveTimeout is how long a replica may be silent and still count as alive when a group's
	// configuration is changed. It is longer than a heartbeat on a busy machine, and shorter
	// than a lease.
	aliveTimeout = 2 * time.Second

	// caughtUpEntries is how many entries a replica may lack and still count as caught up.
	// With one entry for each flush of the disk, that is some tens of milliseconds of full load, less
	// than an election takes.
	caughtUpEntries = 64

	// commitTimeout is how often an idle leader tells its followers the commit index. With
	// raft's default of 50 ms, that would be two thirds of the calls in an idle cluster.
	commitTimeout = 500 * time.Millisecond
)

// A checkpoint of a group is due when this much has changed since the last one, or
// checkpointIdle after the first change. A checkpoint for every 64 k references cost 2.5 µs a
// message, for every 4 k 17 µs.
const (
	checkpointRefs    = 64 << 10
	checkpointEntries = 16 << 10
	checkpointIdle    = 10 * time.Second
	// CheckpointBytes of new messages make a checkpoint due, unless memory is scarce.
	CheckpointBytes = 32 << 20
	// CheckpointLog bytes of the log make a checkpoint due, even if nobody receives the
	// messages in it.
	CheckpointLog = 64 << 20

	// roomTime is how long a group accepts nothing while its checkpoint is late. A checkpoint
	// that fails must not stop the group for longer. roomTick is how often it checks.
	roomTime = time.Second
	roomTick = 5 * time.Millisecond

	// trailingEntries of the log are kept after a checkpoint. Followers that are a little
	// behind need them, and so does a follower that installs a snapshot: if the install takes
	// longer than they last, it has to be repeated.
	trailingEntries = 4096
	// TrailingBytes bounds the same entries of each group, because one entry may have 512 KiB
	// or more.
	TrailingBytes = 64 << 20
	// shortTrailing takes the place of TrailingBytes while the disk has little space. With six shards, the log
	// could otherwise fill a disk of a gigabyte by itself, and nothing would ever free it.
	shortTrailing = 4 << 20
)
