package raftgroup

import "time"

// Limits of raft groups, each with its reason.
const (
	// maxEntryBytes bounds one raft entry: hashicorp/raft suggests at most 512 KiB. A larger
	// message gets an entry of its own.
	maxEntryBytes = 512 << 10

	// maxEntriesInFlight is how many entries of a group may be proposed and not yet applied. With
	// two, the disk stays busy while the next batch fills. More would only make batches
	// smaller.
	maxEntriesInFlight = 2

	// maxAppendEntries bounds the entries of one request to a follower. It matters only while the follower
	// catches up, and costs it one flush.
	maxAppendEntries = 64

	// joinedEntryInterval is the least time between two entries that have only joined proposals. In a
	// storm of CONNECTs, entries would otherwise follow each other as fast as the disk allows, and
	// each costs about as much as handling three clients.
	joinedEntryInterval = 10 * time.Millisecond

	// pacedEntryBytes is the size from which an entry does not wait for a beat: its contents cost more than it does.
	pacedEntryBytes = 64 << 10

	// hurryTime is how long a group counts as hurried after a batch that could not wait.
	hurryTime = 100 * time.Millisecond

	// shardRoundWait and directoryRoundWait are how long an entry waits for the nodes that have crowds of
	// clients: see package batching. The directory waits longer, because its entries cost most, and
	// because a node with a crowd nearly always has a proposal for the directory, but not for each
	// shard.
	shardRoundWait     = 15 * time.Millisecond
	directoryRoundWait = 80 * time.Millisecond

	// maxKnownWait bounds the wait until all nodes know an entry. That wait lets more proposals share the
	// next entry on busy machines. The bound keeps a hung node from delaying them further.
	maxKnownWait = 100 * time.Millisecond

	// maxQueuedProposals bounds the proposals that wait for a group's batcher. When it is full, the
	// sender of a stream waits. The sender's own queues are bounded by what connections may
	// leave unanswered.
	maxQueuedProposals = 256

	// recentSamples is how many commits show the speed of the disks. Some of them are small, and meet idle processors.
	recentSamples = 64

	// firstElectionDelay is the least time that a replica waits for a leader after its start, and
	// twice that the longest. Leaders reach a restarted node sooner.
	firstElectionDelay = 500 * time.Millisecond

	// noElection is the election timeout of a replica that may not stand: see deleted.go. catchUpPollInterval is
	// how often it checks whether it may now. That is a fraction of the shortest real timeout.
	noElection          = 10 * 365 * 24 * time.Hour
	catchUpPollInterval = 50 * time.Millisecond

	// transferElections bounds the wait for a leadership transfer, in election timeouts. Raft
	// gives up after one.
	transferElections = 4
	// transferPollInterval is how often a new leader checks whether a transfer has ended. It can do
	// nothing until then.
	transferPollInterval = 20 * time.Millisecond

	// A voter is far if its answer comes farRoundTrip after those of a quorum, and farFactor times as late.
	farRoundTrip = 50 * time.Millisecond
	farFactor    = 4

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
// maxCheckpointDelay after the first change. A checkpoint for every 64 k references cost 2.5 µs a
// message, for every 4 k 17 µs.
const (
	checkpointRefs     = 64 << 10
	checkpointEntries  = 16 << 10
	maxCheckpointDelay = 11 * time.Second
	// checkpointJitter shortens each delay at random. A fleet that connects changes all replicas at the same
	// moment, and their checkpoints together would take the processors from its readings: with 50,000
	// sessions, for over half a second. Age alone still makes at most one checkpoint in each maxCheckpointDelay.
	checkpointJitter = 8 * time.Second
	// CheckpointBytes of new messages make a checkpoint due, unless memory is scarce.
	CheckpointBytes = 32 << 20
	// CheckpointLog bytes of the log make a checkpoint due, even if nobody receives the
	// messages in it.
	CheckpointLog = 64 << 20

	// maxCheckpointWait is how long a group accepts nothing while its checkpoint is late. A checkpoint
	// that fails must not stop the group for longer. checkpointPollInterval is how often it checks.
	maxCheckpointWait      = time.Second
	checkpointPollInterval = 5 * time.Millisecond

	// trailingEntries of the log are kept after a checkpoint. Followers that are a little
	// behind need them, and so does a follower that installs a snapshot: if the install takes
	// longer than they last, it has to be repeated.
	trailingEntries = 4096
	// maxTrailingEntries takes its place while a replica is away or behind. The log's index has 16 bytes
	// of memory for each.
	maxTrailingEntries = 256 << 10
	// TrailingBytes bounds the same entries of each group, because one entry may have 512 KiB
	// or more.
	TrailingBytes = 64 << 20
	// lowDiskTrailingBytes takes the place of TrailingBytes while the disk has little space. With six shards, the log
	// could otherwise fill a disk of a gigabyte by itself, and nothing would ever free it.
	// A group with one replica never keeps more.
	lowDiskTrailingBytes = 4 << 20
)

// Limits of copying and checking part files.
const (
	// One reply has at most fetchFiles and fetchBytes, or one larger file. It is in memory on both nodes,
	// and no larger than a request with entries.
	fetchFiles = 64
	fetchBytes = 2 << 20
	// A reply may take fetchTimeout, and the time for its bytes at slowestBytesPerSecond.
	fetchTimeout          = 5 * time.Second
	slowestBytesPerSecond = 128 << 10
	// copyBytesPerSecond is about half of a link of 1 Gbit/s.
	copyBytesPerSecond = 64 << 20

	// fewParts are copied while a snapshot is open. That takes about as long as the state file itself.
	fewParts = 16
	// maxInstallGap is well above raft's longest pause between two attempts at an install, 10 s.
	maxInstallGap = 30 * time.Second
	// copyPollInterval is how often a leader checks that a copy is still its business.
	copyPollInterval = time.Second
	// copyLogInterval is how often a copy logs its progress.
	copyLogInterval = 30 * time.Second

	// scrubBytesPerSecond reads 14 GiB an hour. A file counts as leastScrubBytes or more, for opening it.
	scrubBytesPerSecond = 4 << 20
	leastScrubBytes     = 32 << 10
	// After a pass, the scrub and the repair rest restFactor times as long as it took, within these bounds.
	// scrubInterval is also how often the directory is listed for missing files.
	restFactor        = 10
	scrubInterval     = time.Minute
	maxScrubRest      = 24 * time.Hour
	repairInterval    = time.Second
	maxRepairInterval = 10 * time.Second
)
