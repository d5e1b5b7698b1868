package directory

const (
	// Slots is the number of slots that keys hash to. It is part of the format:
	// 1024 lets a cluster of 100 shards be balanced within 10 %.
	Slots = 1024

	// MaxShards limits the shards of a cluster: with more shards than slots some would be
	// empty.
	MaxShards = Slots

	// Replicas is how many replicas a shard has by default (fewer in a smaller cluster): with three, any
	// one node may die. With highReplicaCount, which an operator may choose, any two may die at once.
	Replicas         = 3
	highReplicaCount = 5

	// MaxReplicas limits the replicas of a shard. More than five occur only during moves.
	MaxReplicas = 7

	// maxRefusedDisks is how many former disks of a node are remembered, so that a node with
	// such a disk is told why it is refused. A forgotten one may join as a new server. That
	// is safe, because no raft group has it as a voter any more.
	maxRefusedDisks = 64

	// recoverJump is by how much a recovery raises boots and the fence number: above
	// everything that the lost nodes can have reached after this copy was made.
	recoverJump = 1 << 20

	// maxBans limits the bans by operators. Every node has all of them in memory, and every
	// checkpoint writes them. Whoever needs more can use access rules or a firewall.
	maxBans = 1000

	// maxBanBytes limits the texts of a ban: the longest Client Identifier or user, and a
	// sentence.
	maxBanBytes = 4096

	// maxUsers limits the users. Every node has all of them in memory, and reads them when it starts.
	maxUsers = 5_000_000

	// MaxTenants limits the tenants. Nodes keep counts for each, and tell each other of them.
	MaxTenants = 100_000

	// maxRecentUserChanges is how many changes of users are remembered, so that a repeated one is
	// recognized. It takes about a second to make as many.
	maxRecentUserChanges = 1024

	// userTreeDegree gives the nodes of the trees of users up to 63 items: a change copies four nodes of
	// 1 KiB among a million users.
	userTreeDegree = 32

	// userOverheadBytes and groupOverheadBytes are the memory of an item's place in its tree, whose nodes
	// are half full after an import in order, and of the rounding of its allocation.
	userOverheadBytes  = 48
	groupOverheadBytes = 96

	// maxKeyBytes is the longest Topic Filter that serves as the key of its row; longer ones
	// are stored under a hash. A key of a state file may have 16 KiB, but short keys keep
	// its tree flat.
	maxKeyBytes = 1024

	// maxRecentChanges is how many recent route changes are remembered one by one. A cache of
	// matches that is further behind must start anew.
	maxRecentChanges = 32

	// sweepPage is how many routes of dead processes each applied entry removes. It limits
	// the longest apply to about a millisecond. A dead node with a million routes takes a
	// thousand entries.
	sweepPage = 1024
	// scansPerRemoval is how many filters sweep can scan in the time that it takes to remove one route.
	scansPerRemoval = 16

	// filterPage is how many filters fit into one page of a filterList: 8 KiB.
	filterPage = 256

	// checkpointPage is how many routes a checkpoint encodes while it holds the lock once:
	// matching waits for about a millisecond.
	checkpointPage = 1024
)
