package raftnet

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/cluster/task"
)

var (
	_ raft.Transport   = (*Transport)(nil)
	_ raft.WithPreVote = (*Transport)(nil)
	_ raft.WithClose   = (*Transport)(nil)
)

// Transport is one group's raft.Transport. It is safe for concurrent use.
//
// It sends raft's requests, and records in its parts what the answers show. receiver serves the
// requests of peers, and confirmations tracks their answers.
type Transport struct {
	*core
	receiver
	confirmations
	mux            *Mux
	cancel         context.CancelFunc // closes the Transport
	role           *role
	streams        streams
	beat           atomic.Int64 // see awaitBeat
	lastBeat       atomic.Int64 // number of the beat for which sendHeartbeats was called last
	handedOver     atomic.Int64 // when a TimeoutNow was last sent or answered, on the clock of Now
	sendHeartbeats atomic.Pointer[func()]
	ownLog         atomic.Pointer[ownLog]
	awaitStored    atomic.Pointer[func(stop <-chan struct{}, index uint64) error]
	parts          atomic.Pointer[PartsHooks]
}

// core is what the parts of a Transport share. Its fields never change.
type core struct {
	identity *identity
	pool     *Pool
	log      *slog.Logger
	group    uint32
	ctx      context.Context // done when the Transport is closed
}

func newTransport(m *Mux, group uint32) *Transport {
	ctx, cancel := context.WithCancel(context.Background())
	c := &core{identity: m.identity, pool: m.pool, log: m.log, group: group, ctx: ctx}
	r := &role{awaitedPeers: make(map[raft.ServerAddress]chan struct{})}
	return &Transport{
		core: c, mux: m, cancel: cancel, role: r,
		receiver:      receiver{core: c, role: r, consumer: make(chan raft.RPC), retired: make(chan struct{})},
		confirmations: confirmations{closed: ctx.Done(), Matched: task.NewSignal()},
		streams:       streams{core: c, idle: make(map[idleKey][]*stream)},
	}
}

// Close implements raft.WithClose. Requests that are being sent or served fail. Afterwards
// Mux.Group opens the group anew.
func (t *Transport) Close() error {
	t.mux.remove(t)
	// raft's Shutdown does not wait for the heartbeat handler. One that sees the state Shutdown stores its term, and
	// panics if the storage is closed by then.
	t.inFastPath.Lock()
	t.cancel() // also ends idle streams, whose contexts are derived from it
	t.inFastPath.Unlock()
	t.streams.forget()
	return nil
}

// LocalAddr implements raft.Transport: "node/disk".
func (t *Transport) LocalAddr() raft.ServerAddress { return raft.ServerAddress(t.identity.self) }

// EncodePeer implements raft.Transport.
func (t *Transport) EncodePeer(_ raft.ServerID, addr raft.ServerAddress) []byte { return []byte(addr) }

// DecodePeer implements raft.Transport.
func (t *Transport) DecodePeer(b []byte) raft.ServerAddress { return raft.ServerAddress(b) }

// AppendEntries implements raft.Transport. It may shorten args.Entries: see limitEntries.
func (t *Transport) AppendEntries(_ raft.ServerID, to raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	kind, class, timeout := KindAppend, Append, appendTimeout
	var req *frame
	confirms := false
	if isHeartbeat(args) {
		kind, class, timeout = KindHeartbeat, Control, controlTimeout
		req = encodeHeartbeat(args)
		t.awaitBeat(args.Term, to)
		confirms = t.confirmations.hasWaiters()
	} else {
		limitEntries(args)
		req = encodeAppend(args)
	}
	sent, err := t.streams.call(to, kind, class, timeout, req, resp)
	if err != nil {
		if kind == KindAppend {
			args.Entries = nil // frees up to 4 MiB for each absent peer
			t.delayFailure(to)
		}
		return err
	}
	if t.hasLedAfter(args.Term) { // raft would take this old refusal for a current one, and step down
		return ErrLaterTerm
	}
	if kind == KindHeartbeat {
		t.role.wake(to)
		if !confirms { // callers of Confirm trigger heartbeats, usually before the next beat
			t.prepareNextBeat()
		}
	}
	t.confirmations.recordAnswer(to, args.Term, resp.Term, sent)
	if resp.Term == args.Term {
		t.role.recordLeader()
	}
	if kind == KindAppend && resp.Success {
		return t.acceptAppended(t.ctx, to, args, sent)
	}
	return nil
}

// SetFlush lets a leader send entries before its own disk has them. Raft counts that disk at once, so a peer's
// success is withheld from raft until awaitStored has returned for the request's last entry.
func (t *Transport) SetFlush(awaitStored func(stop <-chan struct{}, index uint64) error) {
	t.awaitStored.Store(&awaitStored)
}

// acceptAppended is recordAppended when this server has flushed the entries too. After an error, raft must not see the success.
func (t *Transport) acceptAppended(ctx context.Context, peer raft.ServerAddress, args *raft.AppendEntriesRequest, sent time.Duration) error {
	if await := t.awaitStored.Load(); await != nil {
		if err := (*await)(ctx.Done(), args.PrevLogEntry+uint64(len(args.Entries))); err != nil {
			return err
		}
	}
	t.recordAppended(peer, args, sent)
	return nil
}

// TellCommit tells a peer, as the leader of term, that the entry at index is committed. The entry must
// be of the same term, and the peer must have it. It is an AppendEntries without entries, as raft itself
// sends it now and then.
func (t *Transport) TellCommit(to raft.ServerAddress, term, index uint64) error {
	self := []byte(t.identity.self)
	args := &raft.AppendEntriesRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: self, Addr: self},
		Term:      term, PrevLogEntry: index, PrevLogTerm: term, LeaderCommitIndex: index,
	}
	var resp raft.AppendEntriesResponse
	sent, err := t.streams.call(to, KindAppend, Append, controlTimeout, encodeAppend(args), &resp)
	if err == nil && resp.Success && resp.Term == term {
		t.recordAppended(to, args, sent)
	}
	return err
}

// awaitBeat delays a heartbeat until the next beat, which all groups of all nodes have in common,
// or until somebody waits for a confirmation of leadership. A heartbeat costs little, but waking up
// two idle processes for it and its answer costs a lot. So all of them travel together. A beat is
// about the longest pause that raft itself makes between heartbeats. To keep the pause from
// growing, a heartbeat does not wait if the peer has answered nothing that was sent since the last
// beat.
func (t *Transport) awaitBeat(term uint64, to raft.ServerAddress) {
	beat := t.beatInterval()
	if beat == 0 {
		return
	}
	since := task.SinceBeat(beat)
	if _, silent := t.Progress(term, to); silent > since+beat/8 {
		return
	}
	timer := time.NewTimer(beat - since)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-t.confirmations.waitersChan():
	case <-t.ctx.Done():
	}
}

// prepareNextBeat makes raft hand over the next heartbeats now, which then wait for their beat. Otherwise raft
// would wake this process once more before each beat. The first answer after a beat does that for all
// peers.
func (t *Transport) prepareNextBeat() {
	hurry, beat := t.sendHeartbeats.Load(), int64(t.beatInterval())
	if hurry == nil || beat == 0 {
		return
	}
	if now := time.Now().UnixNano() / beat; t.lastBeat.Swap(now) != now {
		t.nudge(*hurry) // it waits for raft's main loop, and heartbeats must not wait for that
	}
}

// OnBeat sets the function that makes raft send heartbeats to all peers at once.
func (t *Transport) OnBeat(hurry func()) { t.sendHeartbeats.Store(&hurry) }

// SetElection sets the timeout after which followers that hear no heartbeat start an election.
// Without it, heartbeats are sent when raft wants to.
func (t *Transport) SetElection(timeout time.Duration) { t.beat.Store(int64(beatOf(timeout))) }

// beatInterval is the time between two heartbeats, 0 if raft decides.
func (t *Transport) beatInterval() time.Duration {
	beat := t.beat.Load()
	if shortest := t.mux.shortestBeat.Load(); shortest > 0 {
		beat = min(beat, shortest)
	}
	return time.Duration(beat)
}

func beatOf(timeout time.Duration) time.Duration { return task.OnGrid(timeout / 5) }

// recordAppended records that a peer has accepted an AppendEntries with entries. It was sent at
// sent.
func (t *Transport) recordAppended(peer raft.ServerAddress, args *raft.AppendEntriesRequest, sent time.Duration) {
	t.confirmations.recordMatch(peer, args.Term, args.PrevLogEntry+uint64(len(args.Entries)), sent)
	t.identity.ends.recordStored(t.group, string(peer), args, sent)
}

// delayFailure delays the report of a failure until raft should try again: see role.awaitPeer. If the
// peer is back, delayFailure makes gRPC dial the connection for entries at once, without its own
// pause between dials.
func (t *Transport) delayFailure(to raft.ServerAddress) {
	if !t.role.awaitPeer(t.ctx, to) {
		return
	}
	t.pool.Redial(nodeOf(to), Append)
}

// Reach makes raft try again at once to send heartbeats and entries to a peer that has come back.
func (t *Transport) Reach(peer raft.ServerAddress) {
	t.pool.Redial(nodeOf(peer), Control)
	t.role.wake(peer)
}

func nodeOf(server raft.ServerAddress) string {
	node, _, _ := strings.Cut(string(server), "/")
	return node
}

// Unmatch forgets the progress of a peer that is about to become a member of the group. It
// may have been a member before and have deleted its log since.
func (t *Transport) Unmatch(peer raft.ServerAddress) {
	t.confirmations.unmatch(peer)
	t.identity.ends.unmatch(t.group, string(peer))
}

// RequestVote implements raft.Transport.
func (t *Transport) RequestVote(_ raft.ServerID, to raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	t.role.recordCandidate()
	t.mux.elections.setLeader(t.group, args.Term, "")
	err := t.streams.callElection(to, KindVote, controlTimeout, encodeVote(args), resp)
	answer := resp
	if err != nil {
		answer = nil
	}
	if ahead := t.mux.elections.countVote(t.group, args.Term, string(to), answer); ahead != "" {
		t.passTurn(ahead, args.Term)
	}
	return err
}

// RequestPreVote implements raft.WithPreVote.
func (t *Transport) RequestPreVote(_ raft.ServerID, to raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if waited := t.role.recordCandidate(); t.mux.elections.abstains.Load() && waited < abstainTime {
		return ErrAbstains
	}
	return t.streams.callElection(to, KindPreVote, controlTimeout, encodePreVote(args), resp)
}

// TimeoutNow implements raft.Transport.
func (t *Transport) TimeoutNow(_ raft.ServerID, to raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	t.handedOver.Store(int64(Now()))
	defer func() { t.handedOver.Store(int64(Now())) }()
	return t.streams.callElection(to, KindTimeoutNow, controlTimeout, encodeTimeoutNow(args), resp)
}

// TrustedSince returns a time for Confirm that the usual heartbeats satisfy. Voters that have answered a request of that time
// elect no other leader yet, unless this one's port is closed. After a TimeoutNow they may, so then it is the present time.
func (t *Transport) TrustedSince() time.Duration {
	now := Now()
	if at := time.Duration(t.handedOver.Load()); at != 0 && now-at < controlTimeout {
		return now
	}
	return now - heardBeats*t.beatInterval()
}
