package leader

import (
	"slices"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/lockorder"
	"github.com/shoalmq/shoal/cluster/sender"
	"github.com/shoalmq/shoal/cluster/shard"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// FeedPipe carries requests to a shard's leader, and its replies back.
type FeedPipe = sender.Pipe[*shoalpb.FeedRequest, FeedWord]

// FeedWord is one reply on a feed: entries and notices. Every feedBeat it may be empty, to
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
	// receiving is held while a request of the node is handled, and taken before any other lock.
	receiving sync.Mutex

	mu        lockorder.Mutex[nodeFeed]
	fetches   map[string]*fetched // by client
	reports   bool                // the node reports what it has sent: see ahead
	dirty     []string
	isDirty   map[string]bool
	volatiles []shard.Volatile
	volume    int       // bytes of volatiles
	moved     time.Time // when volatiles were last taken out, or began to wait
	crowded   bool      // volatiles have filled the last reply, while sessions had new entries
	notices   []*shoalpb.Notice
	taken     uint64 // QoS 0 messages received from the node, and passed on
	awaited   bool   // the node waits until some of them are taken
	over      bool   // it accepts nothing more
	wake      task.Signal
}

func newNodeFeed() *nodeFeed {
	return &nodeFeed{fetches: make(map[string]*fetched), isDirty: make(map[string]bool), wake: task.NewSignal()}
}

// mark notes that client has new entries. They are not read while the node has to report first: the report
// marks the client again.
func (s *nodeFeed) mark(client string) {
	if f := s.fetches[client]; f != nil && !f.isFull() && !s.isDirty[client] {
		s.isDirty[client] = true
		s.dirty = append(s.dirty, client)
	}
}

// ask handles a Fetch from the node.
func (s *nodeFeed) ask(f *shoalpb.Fetch) {
	old := s.fetches[f.Client]
	switch {
	case f.Gone:
		if old != nil && old.Conn == f.Conn {
			delete(s.fetches, f.Client)
		}
	case old == nil || old.Conn <= f.Conn:
		now := &fetched{Fetch: f}
		if old != nil && old.Conn == f.Conn { // asked again while entries are on their way
			f.After, now.ahead, now.filtersDue = old.After, old.ahead, old.filtersDue
			now.reported(f.Sent)
		}
		s.fetches[f.Client] = now
		s.mark(f.Client)
	}
}

// volatile queues v and returns true if this node fetches the session. If v does not fit, it
// is dropped and counted. Called with mu held.
func (s *nodeFeed) volatile(l *feeds, v shard.Volatile) bool {
	if f := s.fetches[v.Client]; f == nil || f.Conn != v.Conn {
		return false
	}
	size := volatileBytes(&v)
	if s.volume+size > VolatileBytes && len(s.volatiles) > 0 {
		l.c.lose("feed_full", v.Client, v.Message)
		return true
	}
	if s.volume == 0 {
		s.moved = time.Now()
	}
	s.volume += size
	s.volatiles = append(s.volatiles, v)
	return true
}

// took counts messages of the node that were passed on or dropped. The publisher of a retained message
// with QoS 1 or 2 waits for this.
func (s *nodeFeed) took(messages []*shoalpb.Message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.taken += uint64(len(messages))
	s.awaited = s.awaited || slices.ContainsFunc(messages, func(m *shoalpb.Message) bool { return m.Retain && m.Qos > 0 })
}

// hasSome reports whether there is something to send. Called with mu held.
func (s *nodeFeed) hasSome() bool {
	return len(s.dirty) > 0 || len(s.volatiles) > 0 || len(s.notices) > 0 || s.awaited
}

// notice adds a notice for client's connection. Called with mu held.
func (s *nodeFeed) notice(client string, conn uint64, set func(*shoalpb.Notice)) {
	if f := s.fetches[client]; f == nil || f.Conn != conn {
		return
	}
	n := &shoalpb.Notice{Client: client, Conn: conn}
	set(n)
	s.notices = append(s.notices, n)
}
