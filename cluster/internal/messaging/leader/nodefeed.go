package leader

import (
	"slices"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/lockorder"
	"github.com/shoalmq/shoal/cluster/internal/scheduling/streamloop"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// FeedPipe carries requests to a shard's leader, and its replies back.
type FeedPipe = streamloop.Pipe[*shoalpb.FeedRequest, FeedWord]

// FeedWord is one reply on a feed: entries and notices. Every feedHeartbeatInterval it may be empty, to
// show that the leader is alive.
type FeedWord struct {
	feedPage
	Term uint64
	// NotLeader ends the feed; Leader is the node that probably leads.
	NotLeader bool
	Leader    string
}

// nodeFeed is one node's feed at a shard's leader. It knows which sessions have new entries,
// but does not hold the entries: they are read from the machine when the stream can send them.
type nodeFeed struct {
	wake task.Signal // wakes the goroutine that sends
	// requestMu is held while a request of the node is handled, and taken before any other lock.
	requestMu sync.Mutex

	mu           lockorder.Mutex[nodeFeed]  // guards all fields below
	closed       bool                       // the feed accepts no more requests
	fetches      map[string]*fetchedSession // by client
	sendsReports bool                       // the node reports what it has sent to clients: see partWindow
	dirty        []string                   // the clients with new entries, in the order in which they are read
	isDirty      map[string]bool
	notices      []*shoalpb.Notice

	// QoS 0 deliveries to the node:
	volatiles      []shard.Volatile
	queuedBytes    int
	lastDrained    time.Time // when volatiles were last sent, or began to wait
	entriesStarved bool      // volatiles filled the last reply, although sessions had new entries
	behind         []string  // the clients that lack values: see feedvalues.go
	waitingBytes   int       // of the deliveries that wait for those

	// QoS 0 messages from the node:
	taken    uint64 // how many were received and passed on
	takenDue bool   // the node waits for a reply with that number
}

func newNodeFeed() *nodeFeed {
	return &nodeFeed{fetches: make(map[string]*fetchedSession), isDirty: make(map[string]bool), wake: task.NewSignal()}
}

// markDirty notes that client has new entries. It does nothing while the session's partWindow is full: the node's
// next report marks the client again. Called with mu held.
func (feed *nodeFeed) markDirty(client string) {
	if f := feed.fetches[client]; f != nil && !f.parts.isFull() && !feed.isDirty[client] {
		feed.isDirty[client] = true
		feed.dirty = append(feed.dirty, client)
	}
}

// handleFetch handles a Fetch from the node. It returns the deliveries that have waited for a connection that has
// ended. Called with mu held.
func (feed *nodeFeed) handleFetch(f *shoalpb.Fetch) (dropped []shard.Volatile) {
	old := feed.fetches[f.Client]
	switch {
	case f.Gone:
		if old != nil && old.Conn == f.Conn {
			delete(feed.fetches, f.Client)
			return feed.takeWaiting(old, len(old.values.waiting))
		}
	case old == nil || old.Conn <= f.Conn:
		now := &fetchedSession{Fetch: f, isNew: f.After == 0, values: sessionValues{queued: f.Values}}
		if old != nil && old.Conn == f.Conn { // asked again while entries are on their way
			f.After, now.parts, now.filtersDue, now.isNew, now.values = old.After, old.parts, old.filtersDue, old.isNew, old.values
			now.parts.reported(f.Sent)
		} else if old != nil {
			dropped = feed.takeWaiting(old, len(old.values.waiting))
		}
		now.values.confirmed = f.Values
		feed.fetches[f.Client] = now
		feed.markDirty(f.Client)
	}
	return dropped
}

// queueVolatile queues v if this node fetches the session. It returns the deliveries that are dropped for lack of
// room. Called with mu held.
func (feed *nodeFeed) queueVolatile(v shard.Volatile) (fetched bool, dropped []shard.Volatile) {
	f := feed.fetches[v.Client]
	switch {
	case f == nil || f.Conn != v.Conn:
		return false, nil
	case v.IsValue:
		feed.queueValue(f, v)
		return true, nil
	}
	return true, feed.queuePlain(f, v)
}

// hasRoom reports whether v fits into volatiles. Called with mu held.
func (feed *nodeFeed) hasRoom(v *shard.Volatile) bool {
	return feed.queuedBytes+volatileBytes(v) <= VolatileBytes || len(feed.volatiles) == 0
}

// push adds v to volatiles. Called with mu held.
func (feed *nodeFeed) push(v shard.Volatile) {
	if feed.queuedBytes == 0 {
		feed.lastDrained = time.Now()
	}
	feed.queuedBytes += volatileBytes(&v)
	feed.volatiles = append(feed.volatiles, v)
}

// countTaken counts messages of the node that were passed on or dropped. The publisher of a retained message
// with QoS 1 or 2 waits for this.
func (feed *nodeFeed) countTaken(messages []*shoalpb.Message) {
	feed.mu.Lock()
	defer feed.mu.Unlock()
	feed.taken += uint64(len(messages))
	feed.takenDue = feed.takenDue || slices.ContainsFunc(messages, func(m *shoalpb.Message) bool { return m.Retain && m.Qos > 0 })
}

// hasPending reports whether there is something to send. Called with mu held.
func (feed *nodeFeed) hasPending() bool {
	return len(feed.dirty) > 0 || len(feed.volatiles) > 0 || len(feed.behind) > 0 || len(feed.notices) > 0 || feed.takenDue
}

// addNotice adds a notice for client's connection. Called with mu held.
func (feed *nodeFeed) addNotice(client string, conn uint64, set func(*shoalpb.Notice)) {
	if f := feed.fetches[client]; f == nil || f.Conn != conn {
		return
	}
	n := &shoalpb.Notice{Client: client, Conn: conn}
	set(n)
	feed.notices = append(feed.notices, n)
}
