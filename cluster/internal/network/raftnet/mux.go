package raftnet

import (
	"errors"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
)

const serviceName = "shoal.v1.Raft"

var (
	// callsMethod carries requests and answers of one group, one at a time.
	callsMethod = grpc.StreamDesc{StreamName: "Calls", ClientStreams: true, ServerStreams: true}
	// snapshotMethod carries one snapshot.
	snapshotMethod = grpc.StreamDesc{StreamName: "Snapshot", ClientStreams: true, ServerStreams: true}
)

// Mux receives requests for all groups of this node, and makes their Transports. It is safe
// for concurrent use.
//
// It owns the list of open groups, which mu guards. Two parts implement its other methods: identity
// (this server, and what is known of disks) and elections (the leaders of groups).
type Mux struct {
	*identity
	elections
	pool *Pool
	log  *slog.Logger
	// shortestBeat is the shortest heartbeat interval that any node needs, 0 if unknown.
	shortestBeat atomic.Int64

	mu     sync.RWMutex
	groups map[uint32]*Transport
	closed bool
}

// NewMux registers the raft service with srv, which must have ServerOptions. self is
// "node/disk", the ID and the address of this server in every group. clusterID must return
// the id of the cluster, or "" before there is one; it is called for each new stream. The
// caller must close the pool.
func NewMux(self string, clusterID func() string, pool *Pool, srv grpc.ServiceRegistrar, log *slog.Logger) *Mux {
	m := &Mux{
		identity: newIdentity(self, clusterID, log), elections: elections{handling: make(map[string]bool)},
		pool: pool, log: log, groups: make(map[uint32]*Transport),
	}
	calls, snapshot, parts := callsMethod, snapshotMethod, partsMethod
	calls.Handler, snapshot.Handler, parts.Handler = m.serveCalls, m.serveSnapshot, m.serveParts
	srv.RegisterService(&grpc.ServiceDesc{
		ServiceName: serviceName,
		HandlerType: (*any)(nil),
		Streams:     []grpc.StreamDesc{calls, snapshot, parts},
	}, m)
	return m
}

// Group returns the Transport of a group; it opens one if there is none. After Close of the
// Mux it returns a closed one.
func (m *Mux) Group(id uint32) *Transport { return m.GroupWithoutVote(id, nil) }

// GroupWithoutVote is Group for a replica that takes no part in elections as long as while returns true; nil
// changes nothing. The Transport refuses requests for votes and pre-votes then, and those to start an election.
func (m *Mux) GroupWithoutVote(id uint32, while func() bool) *Transport {
	m.mu.Lock()
	defer m.mu.Unlock()
	t := m.groups[id]
	if t == nil {
		t = newTransport(m, id)
	}
	if while != nil { // before a request can find t
		t.withholdsVotes.Store(&while)
	}
	if m.closed {
		t.cancel()
		return t
	}
	m.groups[id] = t
	return t
}

// Members sets the servers of a group's committed configuration, none if this node has no
// replica. What is known about other servers is forgotten.
func (m *Mux) Members(group uint32, servers []raft.Server) {
	m.elections.setVoters(group, servers)
	m.ends.setMembers(group, servers)
}

// Close closes all Transports. The streams that they serve end with the server.
func (m *Mux) Close() error {
	m.mu.Lock()
	groups := m.groups
	m.groups, m.closed = nil, true
	m.mu.Unlock()
	for _, t := range groups {
		t.Close()
	}
	return nil
}

func (m *Mux) lookup(group uint32) *Transport {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.groups[group]
}

// transportsOf returns the Transports of those groups that are open.
func (m *Mux) transportsOf(groups []uint32) (open []*Transport) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, id := range groups {
		if t := m.groups[id]; t != nil {
			open = append(open, t)
		}
	}
	return open
}

func (m *Mux) isClosed() bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.closed
}

// remove forgets t, unless the group has a new Transport by now.
func (m *Mux) remove(t *Transport) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.groups[t.group] == t {
		delete(m.groups, t.group)
	}
}

// SetShortest sets the shortest election timeout of all nodes. Leaders on this node send heartbeats
// often enough for it.
func (m *Mux) SetShortest(timeout time.Duration) { m.shortestBeat.Store(int64(beatOf(timeout))) }

// serveCalls serves one stream of requests. It looks up the group for each request, so that
// the group can be closed and opened again while the stream exists.
func (m *Mux) serveCalls(_ any, s grpc.ServerStream) error {
	h, err := m.acceptHello(s)
	if err != nil {
		return err
	}
	history := m.newLineageCheck(s.Context(), h)
	for {
		kind, cmd, err := m.nextRequest(s, h)
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			if s.Context().Err() != nil {
				m.handleBrokenStream(h.from)
			}
			return err
		}
		a := raft.RPCResponse{Error: errNotOpen}
		if t := m.lookup(h.group); t != nil && kind != KindSnapshot {
			if err := history.admit(); err != nil {
				return err
			}
			if a, ok := answerElectionSignal(m, t, h.from, cmd); ok {
				if err := s.SendMsg(encodeAnswer(kind, a)); err != nil {
					return err
				}
				continue
			}
			m.elections.countVoteRequest(h.group, cmd, 1)
			if a, err = t.serve(s.Context(), kind, cmd, nil); err == nil {
				err = history.settle(cmd, a.Response)
			}
			if err != nil {
				a = raft.RPCResponse{Error: err}
			}
			m.ends.recordLeaderStored(h.group, h.from, cmd, a.Response)
			m.elections.recordAnswer(h.group, h.from, cmd, a.Response)
			m.elections.countVoteRequest(h.group, cmd, -1)
		}
		if err := s.SendMsg(encodeAnswer(kind, a)); err != nil {
			return err
		}
	}
}

// nextRequest receives a request. The error is io.EOF if the sender has ended the stream
// normally.
func (m *Mux) nextRequest(s grpc.ServerStream, h hello) (Kind, any, error) {
	var raw Raw
	if err := s.RecvMsg(&raw); err != nil {
		return 0, nil, err
	}
	kind, cmd, err := parseRequest(raw.Data)
	if err != nil {
		return 0, nil, m.refusals.refuse(slog.LevelWarn, codes.InvalidArgument, h.from, err.Error())
	}
	return kind, cmd, nil
}
