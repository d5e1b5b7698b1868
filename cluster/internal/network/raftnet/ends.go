package raftnet

import (
	"context"
	"fmt"
	"log/slog"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
)

// Ends detects disks that were restored from a copy made during their latest boot, which
// Boots cannot detect. They have forgotten votes that they gave and entries that they
// acknowledged. Each server remembers, in memory, up to which committed entry every other
// server of a group is known to have had the log on its disk. A leader knows this from the
// answers to its AppendEntries. A follower knows it of its leader from the leader's commit
// index, because a leader commits nothing before its own flush. A healthy disk's log, or its checkpoint if
// that is later, never ends before that entry. Entries that were not committed may be
// missing.
//
// Each stream contains the index at which the sender's disk ends in the group, and the
// index that the sender knows of the receiver's disk. If a disk ends before the index that
// a peer knows, it takes no part in the group until Trust is called: it neither sends nor
// answers requests. Short is called then, to find out whether the peer's knowledge is about
// a replica that was deleted since. If a sender's disk ends before the index that the
// receiver knows, the stream is refused.
//
// The knowledge is lost at a restart: after all nodes of a cluster were restarted, nothing
// from before is checked, and no node is locked out. The functions are called for each new
// stream.
type Ends struct {
	// Own returns the index at which this disk ends in a group: the index of the last log
	// entry or of the checkpoint, whichever is higher; 0 if it has neither.
	Own func(group uint32) uint64
	// Led returns the term in which this server leads a group, and the commit index that it
	// has reached in that term; 0, 0 if it does not lead.
	Led func(group uint32) (term, commit uint64)
	// Short is called when this disk ends before known: the index of a committed entry of
	// group that the disk has had, as peer knows.
	Short func(group uint32, peer string, known uint64)
}

// ends tracks how far the logs of other servers are known to go, and whether this server's log is
// too short. mu guards the maps. It is not held while the functions of Ends run, because they take
// the locks of replicas. All methods but Trust may be called on nil: then ends are not checked.
type ends struct {
	local    Ends
	refusals *refusals

	mu sync.Mutex
	// members has what is known, by group and server. It has all members of a group and
	// nobody else.
	members map[uint32]map[string]*knownEnd
	// short are the groups in which this disk takes no part: see Ends.
	short map[uint32]bool
}

// knownEnd is what is known about one server's disk in one group.
type knownEnd struct {
	// committed is the highest committed entry that the disk has had.
	committed uint64
	// last is the highest entry that the disk has had, even if uncommitted. It is valid only
	// as long as this server's log has the same entry: see Settle.
	last struct{ lead, index, term uint64 }
	// since is when Unmatch was called, on the clock of Now.
	since time.Duration
}

// CheckEnds makes the Mux detect disks that were restored from a copy. Call it before
// anything is served or sent.
func (i *identity) CheckEnds(e Ends) {
	i.ends = &ends{local: e, refusals: &i.refusals, members: make(map[uint32]map[string]*knownEnd), short: make(map[uint32]bool)}
}

// setMembers sets the servers of a group's committed configuration. It forgets what is known
// about other servers, because a server that is not a member may delete its replica.
func (e *ends) setMembers(group uint32, servers []raft.Server) {
	if e == nil {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	known := make(map[string]*knownEnd, len(servers))
	for _, s := range servers {
		id := string(s.ID)
		if known[id] = e.members[group][id]; known[id] == nil {
			known[id] = &knownEnd{}
		}
	}
	e.members[group] = known
}

// unmatch forgets what is known about a server. Later answers to requests that were sent
// before are ignored.
func (e *ends) unmatch(group uint32, server string) {
	if e == nil {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if k := e.members[group][server]; k != nil {
		*k = knownEnd{since: Now()}
	}
}

// recordStored records that a server has accepted an AppendEntries, so its log has these entries and all before them.
func (e *ends) recordStored(group uint32, server string, r *raft.AppendEntriesRequest, sent time.Duration) {
	if e == nil || isHeartbeat(r) {
		return
	}
	index, term := r.PrevLogEntry, r.PrevLogTerm
	if n := len(r.Entries); n > 0 {
		index, term = r.Entries[n-1].Index, r.Entries[n-1].Term
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	k := e.members[group][server]
	if k == nil || sent < k.since || r.Term < k.last.lead {
		return
	}
	k.committed = max(k.committed, min(index, r.LeaderCommitIndex))
	if r.Term > k.last.lead || index > k.last.index {
		k.last.lead, k.last.index, k.last.term = r.Term, index, term
	}
}

// recordLeaderStored records what an accepted AppendEntries shows about the leader's own disk. That may not have the
// entries that are not committed yet.
func (e *ends) recordLeaderStored(group uint32, leader string, cmd, response any) {
	req, ok := cmd.(*raft.AppendEntriesRequest)
	resp, ok2 := response.(*raft.AppendEntriesResponse)
	if e == nil || !ok || !ok2 || !resp.Success || resp.Term != req.Term {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if k := e.members[group][leader]; k != nil && req.Term >= k.last.lead {
		k.committed = max(k.committed, min(req.PrevLogEntry+uint64(len(req.Entries)), req.LeaderCommitIndex))
	}
}

// Settle must be called by a leader that has applied the first entry of its term. Then its
// whole log before that entry is committed. So if a server is known to have had one of
// these entries on its disk, that entry counts as committed from now on. term must return
// the term of an entry of the log, 0 if the log does not have it.
func (e *ends) Settle(group uint32, term func(index uint64) uint64) {
	if e == nil {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, k := range e.members[group] {
		if k.last.index > k.committed && term(k.last.index) == k.last.term {
			k.committed = k.last.index
		}
	}
}

// Known returns the highest committed entry of a group that a server's disk is known to
// have had, 0 if nothing is known.
func (e *ends) Known(group uint32, server string) uint64 {
	if e == nil {
		return 0
	}
	term, commit := e.local.Led(group)
	e.mu.Lock()
	defer e.mu.Unlock()
	k := e.members[group][server]
	if k == nil {
		return 0
	}
	if term != 0 && k.last.lead == term {
		k.committed = max(k.committed, min(k.last.index, commit))
	}
	return k.committed
}

// Trust lets this disk take part in a group again.
func (e *ends) Trust(group uint32) {
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.short, group)
}

func (e *ends) isShort(group uint32) bool {
	if e == nil {
		return false
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.short[group]
}

// Metadata keys for Ends. These values are not in the hello, because older builds would
// refuse a longer one.
const (
	endKey   = "shoal-end"
	knownKey = "shoal-known"
)

// withMetadata adds the metadata for Ends to the context of a new stream to a server.
func (e *ends) withMetadata(ctx context.Context, group uint32, to string) context.Context {
	if e == nil {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx,
		endKey, strconv.FormatUint(e.local.Own(group), 10), knownKey, strconv.FormatUint(e.Known(group, to), 10))
}

// indexFromMetadata returns the value of one of the keys; ok is false if the peer has not sent it.
func indexFromMetadata(ctx context.Context, key string) (index uint64, ok bool) {
	md, _ := metadata.FromIncomingContext(ctx)
	if v := md.Get(key); len(v) == 1 {
		index, err := strconv.ParseUint(v[0], 10, 64)
		return index, err == nil
	}
	return 0, false
}

// check refuses a stream if the disk at either end has lost committed entries.
func (e *ends) check(ctx context.Context, h hello) error {
	if e == nil {
		return nil
	}
	if known, ok := indexFromMetadata(ctx, knownKey); ok && known > e.local.Own(h.group) {
		e.mu.Lock()
		e.short[h.group] = true
		e.mu.Unlock()
		e.local.Short(h.group, h.from, known)
		return e.refusals.refuse(slog.LevelWarn, codes.FailedPrecondition, h.from,
			fmt.Sprintf("%s knows that this disk had %d committed entries of group %d, but its log ends earlier: the disk may be ROLLED BACK", h.from, known, h.group))
	}
	// The known index may have risen since the peer read its own end. Then the peer is
	// refused although nothing is wrong, and it tries again.
	if end, ok := indexFromMetadata(ctx, endKey); ok && end < e.Known(h.group, h.from) {
		return e.refusals.refuse(slog.LevelInfo, codes.Unavailable, h.from,
			fmt.Sprintf("the log of %s ends at %d in group %d, but it has confirmed more since: it will try again", h.from, end, h.group))
	}
	return nil
}
