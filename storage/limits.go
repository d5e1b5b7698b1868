package storage

import (
	"time"

	"github.com/shoalmq/shoal/storage/durable"
)

// Format is the newest format of the data directory that this program can write and read. An
// older program refuses a newer directory.
const Format = 3

// A directory has the oldest format that describes it, so that an upgrade can be undone.
const (
	boltFormat     = 1 // of bbolt files, and of directories that have only such files
	segmentsFormat = 2 // the log has segments
	partsFormat    = 3 // there may be parts, and commits in the head of the segments
)

const (
	// rowBytes is the maximum size of the part of an entry or a value that one row holds.
	// bbolt keeps at least two rows in a leaf, and rewrites up to four rows when the next one
	// is written beside them: it would write a value of 100 KB six times. With this size two
	// rows of the log fill exactly one page: 16 bytes of page header, twice 16 of element
	// header, 12 of key, 4 of CRC.
	rowBytes = (durable.PageBytes-16)/2 - 16 - 12 - durable.CRCBytes

	// chunkEntries is how many entries share a bucket of the log. Truncation deletes whole
	// buckets: that is one step, where deleting rows would take 0.8 µs for each.
	chunkEntries = 128

	// sweepChunks is how many deleted chunks one commit frees. Freeing a chunk reads all its
	// pages, and the proposals of all groups wait meanwhile.
	sweepChunks = 8

	// segmentBytes is the size of a segment of the log. The file grows by one segment at a time, which
	// the same commit fills with zeros. Each segment has the heads of all groups, some kilobytes.
	segmentBytes = 1 << 20

	// logSlackBytes is how much garbage the log may hold before live entries are rewritten to free it.
	// Groups write their checkpoints at different times. The limit is above what they normally write
	// between two checkpoints, so that nothing is written twice.
	logSlackBytes = 64 << 20

	// sealAfter is how long the log must be quiet before it spends a flush on the record of its end.
	// A busy log needs none, because the next commit flushes the record.
	sealAfter = time.Second

	// convertBatchBytes is how many bytes of entries one commit copies when a log is converted.
	convertBatchBytes = 4 << 20

	// maxCommitBuffer is how much memory is kept between two commits.
	maxCommitBuffer = 4 << 20

	// tailBytes is the default of LogOptions.TailBytes. It is enough for the entries in
	// flight, which are all that raft's replicators read in normal times.
	tailBytes = 16 << 20

	// catchUpTime is how long the log keeps the entries after a copy of the state, once the
	// copy was read. In this time the receiver checks and opens the copy. Then it fetches the
	// entries faster than new ones come.
	catchUpTime = time.Minute

	// entryOverhead is the memory that an entry in the tail takes besides its data.
	entryOverhead = 160

	// A page of StateFile.Scan ends after scanRows or scanBytes, whichever comes first: while
	// a long read transaction is open, bbolt cannot reuse the pages that were freed since it
	// began.
	scanRows  = 256
	scanBytes = 1 << 20

	// stateFill is how full bbolt packs a leaf of a state file. It is a compromise: message
	// bodies are written in key order and could fill a leaf, sessions change in place and
	// would need half of it free.
	stateFill = 0.8

	// spaceCheckBytes is how much of a copy is written before the free space is measured again.
	spaceCheckBytes = 1 << 20

	// compactBatchBytes is how many bytes one transaction of a compaction copies. They are in
	// memory until the commit, and each transaction costs two fsyncs.
	compactBatchBytes = 16 << 20

	// maxTxBytes is how many bytes one transaction of a checkpoint may change, or a quarter of the file
	// if that is more. It takes up to four times as much memory. Beyond that, the checkpoint writes
	// a new file.
	maxTxBytes = 128 << 20

	// removeFiles is how many parts a checkpoint or an install unlinks itself. A deleted queue may leave
	// many thousands, and the checkpoints of all groups would wait for them.
	removeFiles = 64

	// rowOverhead is the memory that a new row takes besides its data, until the commit.
	rowOverhead = 128

	// maxReaderWait is how long a reader may have to wait because of a copy. Then the copy ends.
	maxReaderWait = 2 * time.Second

	// maxKeyBytes is the maximum length of a key of a state row. The parts of a long value
	// have keys that are 4 bytes longer. bbolt allows 32 KiB.
	maxKeyBytes = 1 << 14
)
