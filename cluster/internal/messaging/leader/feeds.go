package leader

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/lockorder"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// feeds sends nodes what the shard has for their connections. Safe for concurrent use; the
// lock of a nodeFeed may be taken while mu is held.
type feeds struct {
	shard *ledShard

	// isOwner reports whether a connection still has its session. It must not be called with mu held.
	isOwner func(client string, conn uint64) bool
	// overdueTransfer is the last transfer whose end the shard did not learn of in time: see awaitTransferEnd.
	overdueTransfer atomic.Uint64
	// wasCongested is the result of isCongested after the last entry with QoS 0 deliveries.
	wasCongested atomic.Bool

	mu           lockorder.Mutex[feeds] // guards this group
	nodes        map[*nodeFeed]struct{}
	held         []heldVolatile // QoS 0 deliveries that no node has fetched yet
	heldBytes    int
	closed       bool           // the lead has ended
	pendingLives map[string]int // by client, the number of Lives that are proposed but not applied

	replaceMu     sync.Mutex                             // guards this group; taken before any other lock
	endStream     map[string]func()                      // by node, ends its latest stream
	streamNumbers map[routing.Process]peers.StreamNumber // number of the latest stream of each process
}

func newFeeds(s *ledShard) *feeds {
	isOwner := func(client string, conn uint64) (is bool) {
		s.replica.Read(func(m *Machine) { _, is, _ = m.Others(client, conn) })
		return is
	}
	return &feeds{shard: s, isOwner: isOwner, nodes: make(map[*nodeFeed]struct{}), pendingLives: make(map[string]int)}
}

// replaceStream makes feed the only one of a node. A node abandons a stream that is stuck, and opens another one. Messages
// that still arrive on the former stream must not follow newer ones. replaceStream returns false if the node has
// abandoned this stream already.
func (fs *feeds) replaceStream(ctx context.Context, from routing.Process, feed *nodeFeed, cancel func()) bool {
	fs.replaceMu.Lock()
	defer fs.replaceMu.Unlock()
	node, number := from.Node, fs.streamNumbers[from]
	if !number.Advance(peers.NumberOf(ctx)) {
		return false
	}
	if end := fs.endStream[node]; end != nil {
		if ctx.Err() != nil {
			return false
		}
		end()
	}
	if fs.endStream == nil {
		fs.endStream, fs.streamNumbers = make(map[string]func()), make(map[routing.Process]peers.StreamNumber)
	}
	fs.streamNumbers[from] = number
	fs.endStream[node] = func() {
		cancel()
		fs.closeFeed(feed)
	}
	return true
}

// handleRequest handles a request from a node. It returns false if the node's feed is closed.
func (fs *feeds) handleRequest(feed *nodeFeed, r *shoalpb.FeedRequest) (taken bool) {
	feed.requestMu.Lock()
	defer feed.requestMu.Unlock()
	feed.mu.Lock()
	if feed.closed {
		feed.mu.Unlock()
		return false
	}
	feed.takenDue = feed.takenDue || r.Reports && !feed.sendsReports // the first request is answered at once
	feed.sendsReports = feed.sendsReports || r.Reports
	feed.takenDue = feed.takenDue || feed.taken > 0 && len(r.Fetches)+len(r.Volatiles) == 0 // an empty request asks for taken
	feed.mu.Unlock()
	fs.handleFetches(feed, r.Fetches)
	feed.wake.Set()
	fs.notifyRetainedSent(feed, r.Fetches)
	fs.notifyAbsent(feed, r.Fetches)
	if len(r.Volatiles) == 0 {
		return true
	}
	fs.fanOut(r)
	feed.countTaken(r.Volatiles)
	feed.wake.Set()
	return true
}

// eachNode calls f for each feed, with its lock held, and wakes the feeds that then have something to send.
func (fs *feeds) eachNode(f func(*nodeFeed)) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	for feed := range fs.nodes {
		feed.mu.Lock()
		f(feed)
		some := feed.hasPending()
		feed.mu.Unlock()
		if some {
			feed.wake.Set()
		}
	}
}

func (fs *feeds) add(feed *nodeFeed) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	fs.nodes[feed] = struct{}{}
}

// remove forgets a feed whose stream has ended, and drops its QoS 0 deliveries.
func (fs *feeds) remove(feed *nodeFeed) {
	fs.mu.Lock()
	delete(fs.nodes, feed)
	feed.mu.Lock()
	left := feed.volatiles
	feed.volatiles, feed.queuedBytes = nil, 0
	for _, client := range feed.behind {
		if f := feed.fetches[client]; f != nil {
			left = append(left, feed.takeWaiting(f, len(f.values.waiting))...)
		}
	}
	feed.mu.Unlock()
	fs.mu.Unlock()
	for _, v := range left {
		if !v.IsValue { // the node's next feed asks for those
			fs.shard.dropForLeaderChange(v.Client, v.Message)
		}
	}
}

// awaitPending waits until a node's feed has something to send, or a heartbeat is due. It returns false when
// ctx or the lead ends.
func (fs *feeds) awaitPending(ctx context.Context, feed *nodeFeed, beat <-chan time.Time) bool {
	for {
		feed.mu.Lock()
		some := feed.hasPending()
		feed.mu.Unlock()
		if some {
			return true
		}
		select {
		case <-feed.wake:
		case <-beat:
			return true
		case <-ctx.Done():
			return false
		case <-fs.shard.tasks.Context().Done():
			return false
		}
	}
}

// closeFeed closes a node's feed when the lead has ended or the feed is replaced. It waits for the request that is being
// handled, so feed.taken does not change afterwards. It reports whether QoS 0 deliveries are left: they are sent
// before the stream ends.
func (fs *feeds) closeFeed(feed *nodeFeed) bool {
	feed.requestMu.Lock()
	defer feed.requestMu.Unlock()
	fs.mu.Lock()
	defer fs.mu.Unlock()
	delete(fs.nodes, feed)
	feed.mu.Lock()
	defer feed.mu.Unlock()
	feed.closed = true
	return len(feed.volatiles) > 0
}

// notifyRetainedSent sends a notice to the clients of a node that wait for the end of a retained send, if
// none is running.
func (fs *feeds) notifyRetainedSent(feed *nodeFeed, fetches []*shoalpb.Fetch) {
	for _, f := range fetches {
		if !f.Replaying {
			continue
		}
		over := false
		fs.shard.replica.Read(func(m *Machine) { over = !m.IsSendingRetained(f.Client) })
		if over {
			feed.mu.Lock()
			feed.addNotice(f.Client, f.Conn, func(n *shoalpb.Notice) { n.Replayed = true })
			feed.mu.Unlock()
			feed.wake.Set()
		}
	}
}

// notifyAbsent sends a notice to the clients of a node that wait for an entry, if the node has been sent all.
func (fs *feeds) notifyAbsent(feed *nodeFeed, fetches []*shoalpb.Fetch) {
	for _, asked := range fetches {
		if asked.Awaits == 0 {
			continue
		}
		feed.mu.Lock()
		if f, hasMore := feed.fetches[asked.Client], false; f != nil {
			fs.shard.replica.Read(func(m *Machine) { hasMore = m.HasEntriesAfter(f.Client, f.After) })
			if !hasMore {
				feed.addNotice(asked.Client, asked.Conn, func(n *shoalpb.Notice) { n.Absent = asked.Awaits })
			}
		}
		feed.mu.Unlock()
		feed.wake.Set()
	}
}

// handleFetches handles a node's fetches, and delivers the held messages of their sessions. It does both in one
// critical section of mu, or a later message could find the session fetched, and overtake them ([MQTT-4.6.0-5]).
func (fs *feeds) handleFetches(feed *nodeFeed, fetches []*shoalpb.Fetch) {
	if len(fetches) == 0 {
		return
	}
	fs.mu.Lock()
	defer fs.mu.Unlock()
	feed.mu.Lock() // likewise for a value that the feed would repair
	defer feed.mu.Unlock()
	for _, f := range fetches {
		fs.dropAll(loss.Detached, feed.handleFetch(f))
	}
	fs.removeHeld(func(h *heldVolatile) bool {
		fetched, dropped := feed.queueVolatile(h.delivery)
		fs.dropAll(loss.FeedFull, dropped)
		return fetched
	})
}
