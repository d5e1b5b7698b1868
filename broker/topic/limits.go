package topic

const (
	// MaxBytes is the length of the longest Topic Name or Filter, because the length field of
	// a string has two bytes ([MQTT-4.7.3-3]).
	MaxBytes = 65535

	// MaxLevels is the largest number of levels of a Topic Name or Filter. The standard
	// leaves the limit to the server. Without one a single packet could create 65,536 nodes
	// in a Trie, and a recursion of that depth. Real topics have fewer than twenty levels.
	MaxLevels = 128

	// MaxPatterns is the largest number of Patterns of one session. If all of them match, the session
	// costs as much time per message as a thousand other sessions.
	MaxPatterns = 1000

	// maxLinearChildren is the largest number of children that a node of a Trie searches one by
	// one. That is as fast as hashing a level, and needs eight pointers instead of a map.
	// Most inner nodes have only one child, so a map would be a waste.
	maxLinearChildren = 8

	// maxRun is the largest length of the sorted runs in which a childTable keeps its
	// children. An insertion moves at most 2 KB of pointers, and a node with a million
	// children has about ten thousand runs to search.
	maxRun = 256

	// segmentSplitSlots is the size at which a segment of a childTable splits instead of growing. A split
	// moves some thousand nodes, which takes less than a millisecond.
	segmentSplitSlots = 4096
	// maxPrefixBits bounds the number of segments if many levels have the same hash.
	maxPrefixBits = 20

	// nodeBytes estimates the memory of a Trie node besides its struct and its text: its slot in the
	// parent, and a share of the parent's overhead. See TestTrieBytes. unorderedBytes is the same for
	// an Unordered Trie, which needs one slot less.
	nodeBytes, unorderedBytes = 48, 32

	// cacheChanges is how many changed filters a Cache compares with a name. More comparisons
	// would take longer than a new match.
	cacheChanges = 32
	// maxCachedFilterBytes is the longest Topic Filter that a Cache keeps for this comparison. A
	// change of a longer one invalidates every entry.
	maxCachedFilterBytes = 256
	// minCacheSlots is how many slots a Cache has at first.
	minCacheSlots = 64
	// cacheShare: one entry may take at most 1/64 of a Cache.
	cacheShare = 64
)
