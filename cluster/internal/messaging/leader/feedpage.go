package leader

import (
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// A node's feed reads from its shard one reply at a time: first from the machine, under its
// lock, and then, from the state file, the messages that are no longer in memory.

// feedPage is the content of one reply, before it is encoded or passed to the own node.
type feedPage struct {
	Taken    uint64 // number of QoS 0 messages received from the node so far
	Sessions []SessionEntries
	Notices  []*shoalpb.Notice
	// missing are the numbers of the messages that are no longer in memory.
	missing []uint64
}

// SessionEntries are the deliveries to one connection in a reply.
type SessionEntries struct {
	Client  string
	Conn    uint64
	Entries []session.Delivery
	// Values is that of shoalpb.FeedEntries.
	Values uint64
	// bodies, if not nil, has one number for each entry: that of its message if that is no
	// longer in memory, and otherwise 0.
	bodies []uint64
}

// nextPage reads what a node's feed has to send, up to the size of one reply.
func (fs *feeds) nextPage(feed *nodeFeed) feedPage {
	p := fs.readPage(feed)
	if len(p.missing) > 0 {
		fs.loadMissing(feed, &p)
	}
	return p
}

// loadMissing reads the messages of p that are no longer in memory. If one is not in the file
// either, its entry has been removed, and the session is read again from there.
func (fs *feeds) loadMissing(feed *nodeFeed, p *feedPage) {
	found := fs.shard.loadMessages(p.missing)
	again := false
	for i := range p.Sessions {
		x := &p.Sessions[i]
		for j, number := range x.bodies {
			if number == 0 {
				continue
			}
			m, ok := found[number]
			if !ok {
				again = true
				feed.rewind(x.Client, x.Conn, x.Entries[j].Seq)
				x.Entries = x.Entries[:j]
				p.skip(i+1, x.Client)
				break
			}
			x.Entries[j].Message = m.Message
		}
	}
	if again {
		task.Pause(fs.shard.tasks.Context(), peers.RetryDelay)
	}
}

// skip removes the queue entries of a session from p.Sessions[from:]. If the node got them, it would
// later mistake the entries of the gap before them for duplicates.
func (p *feedPage) skip(from int, client string) {
	for i := range p.Sessions[from:] {
		if x := &p.Sessions[from+i]; x.Client == client {
			x.Entries, x.bodies = nil, nil
		}
	}
}

// rewind makes the feed read the entries of a session again from seq on.
func (feed *nodeFeed) rewind(client string, conn, seq uint64) {
	feed.mu.Lock()
	defer feed.mu.Unlock()
	if f := feed.fetches[client]; f != nil && f.Conn == conn {
		f.After = min(f.After, seq-1)
		f.parts.withdraw(seq)
		feed.markDirty(client)
	}
}

// readPage reads what a node's feed has to send, except messages that are no longer in memory.
func (fs *feeds) readPage(feed *nodeFeed) feedPage {
	var p feedPage
	feed.mu.Lock()
	defer feed.mu.Unlock()
	fs.catchUp(feed)
	p.Notices, feed.notices = feed.notices, nil
	p.Taken, feed.takenDue = feed.taken, false
	size := 0
	for len(feed.volatiles) > 0 && size < feedReplyBytes {
		v := feed.volatiles[0]
		feed.volatiles[0] = shard.Volatile{}
		feed.volatiles = feed.volatiles[1:]
		size += volatileBytes(&v)
		x := SessionEntries{Client: v.Client, Conn: v.Conn, Entries: []session.Delivery{{
			Retain: v.Retain, Identifiers: v.Identifiers, Message: v.Message, Share: v.Share, After: v.After, Ordered: v.Ordered, AtMs: v.AtMs,
		}}}
		if v.IsValue {
			x.Values = v.Values
		}
		p.Sessions = append(p.Sessions, x)
	}
	if size > 0 {
		feed.queuedBytes, feed.lastDrained = feed.queuedBytes-size, time.Now()
	}
	if feed.entriesStarved = len(feed.dirty) > 0 && size >= feedReplyBytes; feed.entriesStarved || len(feed.dirty) == 0 {
		return p
	}
	now := fs.shard.replica.Clock().Now()
	fs.shard.replica.Read(func(m *Machine) {
		if m.owesVolatiles.Load() { // entries could overtake them; the feed is still dirty, and comes back
			return
		}
		for len(feed.dirty) > 0 && size < feedReplyBytes {
			client := feed.dirty[0]
			feed.dirty = feed.dirty[1:]
			delete(feed.isDirty, client)
			f := feed.fetches[client]
			if f == nil {
				continue
			}
			if f.values.isBehind || m.Values(client, f.Conn) > f.values.queued { // its entries may be newer
				feed.markBehind(f)
				continue
			}
			size += feed.readSession(m.Machine, f, now, &p)
		}
	})
	return p
}

// readSession adds one session's new entries to p. now, on the shard's clock, gives their age. Called
// with mu held.
func (feed *nodeFeed) readSession(m *shard.Machine, f *fetchedSession, now uint64, p *feedPage) (size int) {
	out := SessionEntries{Client: f.Client, Conn: f.Conn}
	owner := m.Entries(f.Client, f.Conn, f.After, feedSessionEntries, now, func(d session.Delivery, at shard.Stored) bool {
		if out.Entries == nil {
			out.Entries = make([]session.Delivery, 0, max(f.lastCount, 1))
		}
		d.Report = feed.sendsReports && f.parts.add(d.Seq, at.Size)
		if f.values.queued == 0 { // the node needs it only to compare it with values
			d.AtMs = 0
		}
		out.add(d, at)
		size += at.Size + len(d.Share)
		return size < feedReplyBytes && !f.parts.isFull()
	})
	if !owner && m.Conn(f.Client) > f.Conn { // the notice may have come before the fetch
		p.Notices = append(p.Notices, &shoalpb.Notice{Client: f.Client, Conn: f.Conn, Superseded: true})
	}
	if owner && f.isNew {
		if f.isNew = false; len(out.Entries) == 0 { // the connection waits for the start of its queue
			p.Sessions = append(p.Sessions, out)
			return len(f.Client)
		}
	}
	if n := len(out.Entries); n > 0 {
		f.After, f.lastCount = out.Entries[n-1].Seq, n
		out.Entries[n-1].Backlog = f.backlog(m, now)
		p.Sessions = append(p.Sessions, out)
		for _, number := range out.bodies {
			if number != 0 {
				p.missing = append(p.missing, number)
			}
		}
		if n == feedSessionEntries || size >= feedReplyBytes {
			feed.markDirty(f.Client) // read the rest after the other sessions
		}
	}
	return size
}

// add adds an entry. Its message is nearly always in memory.
func (x *SessionEntries) add(d session.Delivery, at shard.Stored) {
	x.Entries = append(x.Entries, d)
	if at.Body == 0 && x.bodies == nil {
		return
	}
	for len(x.bodies) < len(x.Entries)-1 {
		x.bodies = append(x.bodies, 0)
	}
	x.bodies = append(x.bodies, at.Body)
}

func (p feedPage) encode(term uint64) *shoalpb.FeedReply {
	r := &shoalpb.FeedReply{Term: term, Notices: p.Notices, Taken: p.Taken}
	for _, s := range p.Sessions {
		out := &shoalpb.FeedEntries{Client: s.Client, Conn: s.Conn, Values: s.Values, Entries: make([]*shoalpb.FeedEntry, len(s.Entries))}
		entries := make([]shoalpb.FeedEntry, len(s.Entries))
		for i := range s.Entries {
			d, e := &s.Entries[i], &entries[i]
			e.Seq, e.Qos, e.Released, e.Retain, e.Denied = d.Seq, uint32(d.QoS), d.Released, d.Retain, d.Denied
			e.Identifiers, e.Message, e.AgeMs, e.Share = d.Identifiers, d.Message, raftgroup.Milliseconds(d.Age), d.Share
			e.Report, e.Backlog, e.After, e.Ordered, e.AtMs = d.Report, d.Backlog, d.After, d.Ordered, d.AtMs
			out.Entries[i] = e
		}
		r.Sessions = append(r.Sessions, out)
	}
	return r
}

// fetchedSession is a session whose entries a node gets.
type fetchedSession struct {
	*shoalpb.Fetch // After advances with each reply
	parts          partWindow
	values         sessionValues
	// filtersDue is the time on the shard's clock after which a Backlog includes the session's filters again.
	filtersDue uint64
	// isNew: the connection has got nothing yet, not even the answer that there are no entries.
	isNew bool
	// lastCount is how many entries the last reply had for it. The next one likely has as many.
	lastCount int
}

// backlog returns what the shard has after the entries that were read, nil if there are only few.
func (f *fetchedSession) backlog(m *shard.Machine, now uint64) *shoalpb.Backlog {
	due := now >= f.filtersDue
	b := m.Backlog(f.Client, f.Conn, f.After, due)
	if b != nil && due {
		f.filtersDue = now + filtersIntervalMs
	}
	return b
}

// partWindow limits the messages of a session that have reached its node, but not its client. The entries go to the
// node in parts. The node reports when it has sent the client the last entry of a part, and all before it.
type partWindow struct {
	bytes int      // size of the entries after the last part
	ends  []uint64 // the last entries of the parts that the node has not reported, ascending
}

// isFull reports whether the node must report a part before it gets more entries.
func (a *partWindow) isFull() bool { return len(a.ends) >= feedParts }

// add counts an entry and reports whether it ends a part. A part has at least one entry, however large.
func (a *partWindow) add(seq uint64, size int) (end bool) {
	if a.bytes += max(size, feedEntryBytes); a.bytes < feedPartBytes {
		return false
	}
	a.bytes, a.ends = 0, append(a.ends, seq)
	return true
}

// reported handles the report that the client was sent all entries up to seq.
func (a *partWindow) reported(seq uint64) {
	a.ends = slices.DeleteFunc(a.ends, func(end uint64) bool { return end <= seq })
}

// withdraw forgets the parts that end at seq or later, because the node did not get them.
func (a *partWindow) withdraw(seq uint64) {
	a.ends = slices.DeleteFunc(a.ends, func(end uint64) bool { return end >= seq })
}
