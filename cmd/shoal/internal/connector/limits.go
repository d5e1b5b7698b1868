package connector

import (
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	shoalpb "github.com/shoalmq/shoal/proto"
)

const (
	// DefaultQueuedMessages and DefaultQueuedBytes leave it to the disks how long a target may be away.
	DefaultQueuedMessages = shoalpb.NoLimit
	DefaultQueuedBytes    = shoalpb.NoLimit

	// batchMessages and batchBytes bound one Write. The last message may exceed the bytes.
	batchMessages = 4096
	batchBytes    = 4 << 20
	// Batches begin with firstBatchMessages, and grow while they take less than half of slowBatch.
	firstBatchMessages = 64
	slowBatch          = 4 * time.Second
	// batchInterval is the least time between two batches that are not full. Each batch costs a commit in
	// the target and up to two in the shard, however small it is.
	batchInterval = 50 * time.Millisecond
	// window lets the shard send the next batches while the acknowledgements of one are committed.
	window = 2 * batchMessages
	// messageOverhead is about what a message takes in memory besides its contents.
	messageOverhead = 256

	// firstBackoff and maxBackoff bound the wait after a failure of the target. It may ask for up to maxRetryAfter.
	firstBackoff  = 100 * time.Millisecond
	maxBackoff    = 5 * time.Second
	maxRetryAfter = 10 * time.Minute

	// pingInterval is how long a connector may be idle before it tests its target, which has pingTimeout to answer.
	pingInterval = 10 * time.Second
	pingTimeout  = target.ConnectTimeout + 5*time.Second
	// openTimeout and writeTimeout end calls that the shorter deadlines of a target have not ended. A batch
	// also gets the time to cross a slow link.
	openTimeout  = 10 * time.Minute
	writeTimeout = 10 * time.Minute
	// skipTimeout is how long Skip waits for the connector. The API waits longer.
	skipTimeout = 10 * time.Second
	// maxNotices bounds those of one connector.
	maxNotices = 16

	// commandBytes bounds the messages of a command that sets them aside. The last one may exceed it.
	commandBytes = 256 << 10
	// maxReasonBytes bounds the texts of a target that are stored or shown.
	maxReasonBytes = 1024

	// reopenDelay is the wait before a job asks the cluster again.
	reopenDelay = 200 * time.Millisecond
	// createTimeout is how long a starting node keeps clients out while it creates a connector's session.
	// topicsTimeout is how long it then waits for the shard's leader to subscribe to changed topics.
	createTimeout = 10 * time.Second
	topicsTimeout = 2 * time.Second
	// pollInterval is how often these waits, and that for a pause, check their condition.
	pollInterval = 25 * time.Millisecond
	// pauseTimeout is how long Pause waits for the batch that is being written, and a new definition for its start.
	pauseTimeout = 5 * time.Second

	// lookInterval is how often a node reads the connectors of the shards that it leads.
	lookInterval = time.Second
	// undefinedGrace is how long a node may lack a connector's definition before it warns. Nodes get
	// their files one after the other.
	undefinedGrace = 5 * time.Second
	// backlogAge is how old the first queued message must be before the queue's growth counts as a trend.
	backlogAge = 3 * time.Second
	// logInterval is the least time between two warnings with the same cause.
	logInterval = time.Minute
	// maxLoggedCauses bounds the different errors that are logged for one outage.
	maxLoggedCauses = 16
)
