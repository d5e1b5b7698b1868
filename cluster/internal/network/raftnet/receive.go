package raftnet

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// receiver passes the requests of peers to raft, and returns raft's answers. It owns the
// channel from which raft's main loop reads, and raft's handler for heartbeats. It has no
// goroutine: each request is served on the goroutine of the stream that brought it.
type receiver struct {
	*core
	role     *role
	consumer chan raft.RPC
	retired  chan struct{} // closed by Retire
	retire   sync.Once
	installs atomic.Int32 // how many snapshots of leaders are being served
	// heartbeat is raft's handler for the fast path.
	heartbeat atomic.Pointer[func(raft.RPC)]
	// inFastPath is read-locked while that handler runs.
	inFastPath sync.RWMutex
	// withholdsVotes is the argument of Mux.GroupWithoutVote.
	withholdsVotes atomic.Pointer[func() bool]
	// sponsor is the argument of SetSponsor.
	sponsor atomic.Pointer[Sponsor]
}

var errNoVote = errors.New("this server has deleted its replica of the group, and does not vote until it has caught up")

// Sponsor returns the ID by which raft is to judge whether a candidate is a voter. The other
// arguments describe the candidate's last entry.
type Sponsor func(candidate raft.ServerID, lastTerm, lastIndex uint64) raft.ServerID

// SetSponsor replaces the ID in requests for votes and pre-votes. Raft uses it only to look the candidate up
// in its configuration: the vote itself goes to the request's address.
func (r *receiver) SetSponsor(s Sponsor) { r.sponsor.Store(&s) }

// askSponsor applies the Sponsor to a request, if it is one for a vote or a pre-vote.
func (r *receiver) askSponsor(cmd any) {
	sponsor := r.sponsor.Load()
	if sponsor == nil {
		return
	}
	switch req := cmd.(type) {
	case *raft.RequestVoteRequest:
		req.ID = []byte((*sponsor)(raft.ServerID(req.ID), req.LastLogTerm, req.LastLogIndex))
	case *raft.RequestPreVoteRequest:
		req.ID = []byte((*sponsor)(raft.ServerID(req.ID), req.LastLogTerm, req.LastLogIndex))
	}
}

// Consumer implements raft.Transport.
func (r *receiver) Consumer() <-chan raft.RPC { return r.consumer }

// SetHeartbeatHandler implements raft.Transport.
func (r *receiver) SetHeartbeatHandler(handle func(raft.RPC)) { r.heartbeat.Store(&handle) }

// Retire refuses all requests that raft's main loop has not accepted yet, except heartbeats
// on the fast path. Accepted requests are still answered. It is for an FSM whose raft
// instance has to be replaced after an install: the old instance must not store more
// entries while it is being closed, because nobody would answer for them.
func (r *receiver) Retire() { r.retire.Do(func() { close(r.retired) }) }

// Installing reports whether raft receives a snapshot of the leader. Its main loop does nothing else
// meanwhile.
func (r *receiver) Installing() bool { return r.installs.Load() > 0 }

// serve passes a request to raft and waits for its answer. It returns an error if ctx is
// done or the Transport is closed before raft has answered.
func (r *receiver) serve(ctx context.Context, kind Kind, cmd any, data io.Reader) (raft.RPCResponse, error) {
	if err := r.identity.checkActive(r.group); err != nil {
		return raft.RPCResponse{}, err
	}
	if while := r.withholdsVotes.Load(); while != nil && (kind == KindVote || kind == KindPreVote || kind == KindTimeoutNow) && (*while)() {
		return raft.RPCResponse{}, errNoVote
	}
	r.askSponsor(cmd)
	if kind == KindSnapshot {
		r.installs.Add(1)
		defer r.installs.Add(-1)
	}
	answer := make(chan raft.RPCResponse, 1) // raft never blocks on it
	rpc := raft.RPC{Command: cmd, Reader: data, RespChan: answer}
	fast, candidacies := r.fastPath(kind, cmd)
	if fast != nil {
		if !r.runFast(fast, rpc) {
			return raft.RPCResponse{}, errNotOpen
		}
	} else {
		select {
		case <-r.retired:
			return raft.RPCResponse{}, errNotOpen
		default:
		}
		select {
		case r.consumer <- rpc:
		case <-r.retired:
			return raft.RPCResponse{}, errNotOpen
		case <-ctx.Done():
			return raft.RPCResponse{}, ctx.Err()
		case <-r.ctx.Done():
			return raft.RPCResponse{}, errNotOpen
		}
	}
	var a raft.RPCResponse
	select {
	case a = <-answer:
	case <-ctx.Done():
		return raft.RPCResponse{}, ctx.Err()
	case <-r.ctx.Done():
		select { // raft may have answered, for example an install, just before the close
		case a = <-answer:
		default:
			return raft.RPCResponse{}, errNotOpen
		}
	}
	r.role.recordFollower(cmd, a.Response, candidacies)
	return a, nil
}

// fastPath returns raft's heartbeat handler if the request may use it (see the package
// comment), and the number of candidacies for role.recordFollower.
func (r *receiver) fastPath(kind Kind, cmd any) (func(raft.RPC), uint64) {
	settled, candidacies := r.role.lastAcceptedTerm()
	if kind == KindHeartbeat && cmd.(*raft.AppendEntriesRequest).Term == settled {
		if handle := r.heartbeat.Load(); handle != nil {
			return *handle, candidacies
		}
	}
	return nil, candidacies
}

// runFast calls raft's heartbeat handler, unless the Transport is closed.
func (r *receiver) runFast(handle func(raft.RPC), rpc raft.RPC) bool {
	r.inFastPath.RLock()
	defer r.inFastPath.RUnlock()
	if r.ctx.Err() != nil {
		return false
	}
	handle(rpc)
	return true
}

// startElection makes raft start an election. It sends raft a TimeoutNow, as a leader does when it
// transfers its leadership.
func (r *receiver) startElection(ctx context.Context) {
	self := []byte(r.identity.self)
	now := &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: self, Addr: self}}
	if _, err := r.serve(ctx, KindTimeoutNow, now, nil); err != nil {
		r.log.Debug("could not start an election", "group", r.group, "err", err)
	}
}
