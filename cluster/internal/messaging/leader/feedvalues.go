package leader

import (
	"slices"

	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// The retained messages that a connection gets with QoS 0 ("values") have numbers, and its node says which one it has got
// last. A session is behind if its feed lacks some: the feed is new, or was full. The missing ones are then taken from
// shard.Machine.ValuesAfter. All later deliveries to the session wait for that, so a repair never follows a newer message.

// sessionValues is what a feed knows of the values of one connection. The lock of the feed guards it.
type sessionValues struct {
	// queued is the number of the last value in the feed, and confirmed that of the last one that the node has got.
	queued, confirmed uint64
	isBehind          bool
	// waiting are the deliveries without RETAIN that have come since it is behind.
	waiting []shard.Volatile
}

// markBehind makes the feed look for the values that a session lacks. Called with mu held.
func (feed *nodeFeed) markBehind(f *fetchedSession) {
	if !f.values.isBehind {
		f.values.isBehind = true
		feed.behind = append(feed.behind, f.Client)
	}
}

// queueValue queues a value if it is the next one and there is room. Called with mu held.
func (feed *nodeFeed) queueValue(f *fetchedSession, v shard.Volatile) {
	switch {
	case v.Values <= f.values.queued:
	case v.Values == f.values.queued+1 && !f.values.isBehind && feed.hasRoom(&v):
		f.values.queued = v.Values
		feed.push(v)
	default:
		feed.markBehind(f)
	}
}

// queuePlain queues a delivery that is no value, and returns those that are dropped for lack of room. Called with mu held.
func (feed *nodeFeed) queuePlain(f *fetchedSession, v shard.Volatile) (dropped []shard.Volatile) {
	if v.Values > f.values.queued {
		feed.markBehind(f)
	}
	switch {
	case !f.values.isBehind && feed.hasRoom(&v):
		feed.push(v)
	case f.values.isBehind && feed.waitingBytes+volatileBytes(&v) <= VolatileBytes:
		f.values.waiting = append(f.values.waiting, v)
		feed.waitingBytes += volatileBytes(&v)
	default: // the older ones go too: the shard may still have v, and they must not hide it
		return append(feed.takeWaiting(f, len(f.values.waiting)), v)
	}
	return nil
}

// takeWaiting removes the first n deliveries that wait for a session. Called with mu held.
func (feed *nodeFeed) takeWaiting(f *fetchedSession, n int) []shard.Volatile {
	taken := f.values.waiting[:n:n]
	if f.values.waiting = f.values.waiting[n:]; len(f.values.waiting) == 0 {
		f.values.waiting = nil
	}
	for i := range taken {
		feed.waitingBytes -= volatileBytes(&taken[i])
	}
	return taken
}

// catchUp queues what the sessions that are behind lack, as long as the feed has room. Called with feed.mu held.
func (fs *feeds) catchUp(feed *nodeFeed) {
	if len(feed.behind) == 0 || feed.queuedBytes >= congestedBytes {
		return
	}
	now := fs.shard.replica.Clock().Now()
	fs.shard.replica.Read(func(m *Machine) {
		if m.owesVolatiles.Load() { // these are older than some of the values
			return
		}
		for len(feed.behind) > 0 && feed.queuedBytes < congestedBytes {
			client := feed.behind[0]
			feed.behind = feed.behind[1:]
			if f := feed.fetches[client]; f != nil && f.values.isBehind {
				fs.catchUpSession(feed, m.Machine, f, now)
			}
		}
	})
}

func (fs *feeds) catchUpSession(feed *nodeFeed, m *shard.Machine, f *fetchedSession, now uint64) {
	x := &f.values
	// release queues the waiting deliveries that have come before the value with this number.
	release := func(number uint64) {
		n := slices.IndexFunc(x.waiting, func(v shard.Volatile) bool { return v.Values >= number })
		if n < 0 {
			n = len(x.waiting)
		}
		for _, v := range feed.takeWaiting(f, n) {
			feed.push(v)
		}
	}
	waits := map[string]bool{}
	for _, v := range x.waiting {
		waits[v.Message.Topic] = true
	}
	isFull := false
	complete := m.ValuesAfter(f.Client, f.Conn, x.queued, now, func(v shard.Volatile) bool {
		if !v.IsValue {
			if !waits[v.Message.Topic] { // otherwise it waits itself, or a newer one does
				feed.push(v)
			}
			return true
		}
		for release(v.Values); x.queued+1 < v.Values; x.queued++ { // a newer value has replaced it
			fs.shard.config.drop(loss.FeedFull, f.Client, nil)
		}
		if isFull = feed.queuedBytes >= congestedBytes; isFull {
			return false
		}
		x.queued++
		feed.push(v)
		return true
	})
	if x.isBehind = false; isFull {
		feed.markBehind(f)
		return
	}
	if !complete {
		fs.shard.config.drop(loss.FeedFull, f.Client, nil)
		feed.addNotice(f.Client, f.Conn, func(n *shoalpb.Notice) { n.Missed = true })
		x.queued = m.Values(f.Client, f.Conn)
	}
	release(^uint64(0))
	feed.markDirty(f.Client)
}

// mayLackValue reports whether a delivery follows a value that its node may not have got. If that value is sent again, this
// delivery must be too, or the client would end with the older of the two. So it has to take the log.
func (fs *feeds) mayLackValue(v *shard.Volatile) bool {
	if !v.FollowsValue {
		return false
	}
	fs.mu.Lock()
	defer fs.mu.Unlock()
	for feed := range fs.nodes {
		feed.mu.Lock()
		f := feed.fetches[v.Client]
		isConfirmed := f != nil && f.Conn == v.Conn && f.values.confirmed >= v.Values
		feed.mu.Unlock()
		if isConfirmed {
			return false
		}
	}
	return true
}
