package raftnet

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// identity is this server as its peers see it. It introduces this server on streams to
// peers. It refuses the streams of peers that look for another server or are of another
// cluster, and those that show that a disk was restored from an old copy. It also decides
// whether this server is silent.
//
// All groups share it. After CheckBoots and CheckEnds only muted changes, which is atomic;
// the other parts have their own locks.
type identity struct {
	self      string // "node/disk"
	clusterID func() string
	muted     atomic.Bool
	boots     *Boots // nil: boots are not checked
	*ends            // nil: ends are not checked
	refusals  refusals
	lineages
}

func newIdentity(self string, clusterID func() string, log *slog.Logger) *identity {
	return &identity{self: self, clusterID: clusterID, refusals: refusals{log: log, logged: make(map[string]bool)}}
}

// ErrMuted is the error of requests while the Mux is muted.
var ErrMuted = errors.New("raft traffic is muted on this node")

// Mute stops all requests of this node, in every group, and refuses those of other nodes;
// with on false it ends that. Use it when the node cannot work as a replica and its raft instances
// cannot say so: a leader that cannot commit must not keep its followers. To raft it looks like
// lost messages. Only TimeoutNow is still sent, because it makes another replica take over.
func (i *identity) Mute(on bool) { i.muted.Store(on) }

// Muted returns the last argument of Mute.
func (i *identity) Muted() bool { return i.muted.Load() }

// ErrShort is the error of requests while this disk takes no part in a group: see Ends.
var ErrShort = errors.New("this disk lacks entries of the group that it is known to have had")

// checkActive returns an error if this node takes no part in a group at the moment.
func (i *identity) checkActive(group uint32) error {
	switch {
	case i.muted.Load():
		return ErrMuted
	case i.ends.isShort(group):
		return ErrShort
	}
	return nil
}

// hello returns the first frame of a stream to a server.
func (i *identity) hello(to string, group uint32) hello {
	boot, known := i.bootsTo(to)
	return hello{cluster: i.clusterID(), from: i.self, to: to, group: group, boot: boot, known: known}
}

// acceptHello receives the hello of a stream. It refuses streams from other clusters and those
// for other disks.
func (i *identity) acceptHello(s grpc.ServerStream) (hello, error) {
	var first Raw
	if err := s.RecvMsg(&first); err != nil {
		return hello{}, err
	}
	h, err := parseHello(first.Data)
	if err != nil {
		return hello{}, i.refusals.refuse(slog.LevelWarn, codes.InvalidArgument, "?", err.Error())
	}
	cluster := i.clusterID()
	switch {
	case h.cluster == "" || cluster == "":
		return hello{}, status.Errorf(codes.Unavailable, "%s belongs to cluster %q and %s to cluster %q: wait until both have joined", i.self, cluster, h.from, h.cluster)
	case h.cluster != cluster:
		return hello{}, i.refusals.refuse(slog.LevelError, codes.FailedPrecondition, h.from,
			fmt.Sprintf("%s belongs to cluster %s, and %s to ANOTHER CLUSTER, %s", i.self, cluster, h.from, h.cluster))
	case h.to != i.self:
		return hello{}, i.refusals.refuse(slog.LevelWarn, codes.FailedPrecondition, h.from,
			fmt.Sprintf("this is %s, not %s", i.self, h.to))
	}
	if i.sharesDirectory(s.Context()) {
		if err := i.checkBoots(h); err != nil {
			return hello{}, err
		}
	}
	return h, i.ends.check(s.Context(), h)
}

// refusals remembers which streams this server has refused, so that it logs each peer and
// reason only once.
type refusals struct {
	log    *slog.Logger
	mu     sync.Mutex
	logged map[string]bool // peers and reasons, at most maxRefusalsLogged
}

// refuse returns the error that ends a stream, and logs it the first time.
func (r *refusals) refuse(level slog.Level, code codes.Code, peer, reason string) error {
	key := peer + "\x00" + reason
	r.mu.Lock()
	news := !r.logged[key] && len(r.logged) < maxRefusalsLogged
	if news {
		r.logged[key] = true
	}
	r.mu.Unlock()
	if news {
		r.log.Log(context.Background(), level, "refused a raft stream", "peer", peer, "reason", reason)
	}
	return status.Error(code, reason)
}
