package shard

import (
	"cmp"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/cluster/internal/state/stream"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// process is a node's process that has or had connections here.
type process struct {
	node string
	boot uint64 // its first one
	// fenced: the process is dead. Its connections do not own their sessions any more, even
	// if the sweep has not reached them yet.
	fenced bool
	// kept: it is fenced, but may come back, so it is not swept. All its connections own their sessions, which have no bids.
	kept bool
	// conns has the session of each connection that owns it, owned it or bids for it, in
	// the order of the connections; nil if the connection has gone. A session occurs twice
	// if two of these connections had it.
	conns []*session
	// readyIndex[i] is the index of conns[i] in Effects.Ready. It may be shorter than conns.
	readyIndex []uint32
	gaps       int // number of nils in conns
	swept      int // once fenced: the elements of conns below are swept
	owned      int // number of sessions that it owns
}

type processKey struct {
	node string
	boot uint64
}

func compareProcesses(a, b *process) int {
	return cmp.Or(strings.Compare(a.node, b.node), cmp.Compare(a.boot, b.boot))
}

// compareConns is the order of process.conns: by connection number, then by Client Identifier, because
// connections from different shards may have the same number.
func compareConns(a *session, connA uint64, b *session, connB uint64) int {
	return cmp.Or(cmp.Compare(connA, connB), strings.Compare(a.client, b.client))
}

// processTable has a record for each node process with connections or outbox entries in this shard.
type processTable struct {
	streams *stream.In // says which processes are fenced; read only
	byKey   map[processKey]*process
	// attached counts the sessions whose owner is alive.
	attached int
	// unswept are the fenced processes that may still have something to sweep, ordered by node
	// and boot.
	unswept []*process
}

// findOrAdd returns the record of (node, boot); it makes one if there is none.
func (t *processTable) findOrAdd(node string, boot uint64) *process {
	if p := t.byKey[processKey{node, boot}]; p != nil {
		return p
	}
	p := &process{node: strings.Clone(node), boot: boot, fenced: boot < t.streams.MinBoot(node)}
	if origin, kept := t.streams.Origin(node); origin != 0 && origin == boot {
		p.fenced, p.kept = kept, kept
	}
	t.byKey[processKey{p.node, boot}] = p
	return p
}

// isDead reports whether a target is a fenced process.
func (t *processTable) isDead(to *shoalpb.Target) bool {
	return to.Node != "" && to.Boot < t.streams.MinBoot(to.Node)
}

// remove removes the record of a dead process to which nothing refers any more.
func (t *processTable) remove(p *process) { delete(t.byKey, processKey{p.node, p.boot}) }

// setFenced sets process.fenced.
func (t *processTable) setFenced(p *process, fenced bool) {
	t.attached += p.owned * (boolToInt(p.fenced) - boolToInt(fenced))
	p.fenced = fenced
}

// countOwned adds delta, which may be negative, to the number of sessions that p owns.
func (t *processTable) countOwned(p *process, delta int) {
	p.owned += delta
	if !p.fenced {
		t.attached += delta
	}
}

// addConn appends the newest connection and returns its place, for removeConn.
func (p *process) addConn(s *session) uint32 {
	p.conns = append(p.conns, s)
	return uint32(len(p.conns) - 1)
}

// removeConn removes a connection from the list.
func (p *process) removeConn(place uint32) {
	p.conns[place] = nil
	if p.gaps++; p.gaps > maxGaps && p.gaps > len(p.conns)/2 && !p.fenced {
		p.compact()
	}
}

// compact removes the gaps that ended connections left in the list.
func (p *process) compact() {
	kept := p.conns[:0]
	for from, s := range p.conns {
		if s != nil {
			if from < len(p.readyIndex) {
				p.readyIndex[len(kept)] = p.readyIndex[from]
			}
			s.movePlace(p, uint32(from), uint32(len(kept)))
			kept = append(kept, s)
		}
	}
	clear(p.conns[len(kept):])
	p.conns, p.gaps = kept, 0
	if cap(kept) > 4*len(kept) {
		p.conns = slices.Clip(slices.Clone(kept))
	}
}

// sortConns restores the order of conns after connections have arrived from another shard.
func (p *process) sortConns() {
	type entry struct {
		conn    uint64
		session *session
	}
	var list []entry
	for place, s := range p.conns {
		if s != nil {
			list = append(list, entry{s.connAt(p, uint32(place)), s})
		}
	}
	slices.SortFunc(list, func(a, b entry) int { return compareConns(a.session, a.conn, b.session, b.conn) })
	p.conns, p.readyIndex, p.gaps, p.swept = p.conns[:0], nil, 0, 0
	for _, e := range list {
		e.session.setPlace(e.conn, p.addConn(e.session))
	}
}

// movePlace updates the place in p.conns of one of the session's connections.
func (s *session) movePlace(p *process, from, to uint32) {
	if s.owner == p && s.place == from {
		s.place = to
		return
	}
	if b := s.pendingBid(); b != nil && b.process == p && b.place == from {
		b.place = to
		return
	}
	for i := range s.extra.former {
		if f := &s.extra.former[i]; f.process == p && f.place == from {
			f.place = to
			return
		}
	}
}
