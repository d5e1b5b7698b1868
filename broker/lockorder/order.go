// Package lockorder prevents deadlocks. It lists the order in which a goroutine may take the locks of the broker and
// the cluster, and checks that order in tests.
//
// A type whose lock is in that list (the variable order) declares it as Mutex or RWMutex with its own type as the
// parameter:
//
//	type inbox struct {
//		mu lockorder.Mutex[inbox]
//
// In normal builds these are other names of sync.Mutex and sync.RWMutex, and NoneHeld does
// nothing. In builds with the race detector, a goroutine that takes a lock out of order panics,
// even if nobody else wants the lock. The message says where it has taken the two locks. The
// goroutine that takes a lock must also release it.
package lockorder

// order has the types whose locks a goroutine may hold together. A goroutine that holds one of
// these locks may take only locks that are further down. So it never holds two locks of the
// same type. Locks that are not in the list guard memory only: who holds one takes no other. Package
// cluster names the exceptions.
var order = []string{
	// New limits are given to one connection after the other.
	"broker.limitsRenewal",

	// While a run of messages from another process is delivered, the front end takes its own
	// locks, and passes on what it may not deliver.
	"routing.View",
	"link.inboxes",
	"link.inbox",

	// A CONNECT, then the parts of a connection, then the streams where their commands go.
	"link.clients",
	"link.opening",
	"link.takeoverRequests",
	"link.resumedSubscriptions",
	"link.Link",
	"link.releases",
	"link.receipts",
	"outbound.pausedMessages",
	"outbound.feedClient",
	"link.subscriber",
	"outbound.ownRoutes",
	"outbound.Streams",
	"outbound.backlog",

	// The work of leaders reads the state of their group.
	"leader.feeds",
	"leader.nodeFeed",
	"control.leaseServer",
	"routing.Visibility",

	// The front end never holds the locks of two connections. While it sends retained messages,
	// it asks the directory which shard has them.
	"subscriptions.Index",
	"transport.Conn",
	"raftgroup.Replica",
	"routing.Cache",
	"routing.Lease",

	"broker.Broker",
	"broker.wheel",
	"memory.Watch",
	"transport.flusher",
	"transport.taskQueue",
}
