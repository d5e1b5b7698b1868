package relay

import (
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoalmq/shoal/cluster/internal/network/raftnet"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
	peerpb "github.com/shoalmq/shoal/proto/peer"
)

// watch probes a node in rounds until ctx ends. A direct probe may last for several rounds. A link
// is given up only when later probes through other nodes have overtaken the direct one. A timeout
// alone is not enough: timeouts happen on every busy machine.
func (r *Router) watch(ctx context.Context, p *peer) {
	var probes sync.WaitGroup
	defer probes.Wait()
	var direct chan bool // the result of the direct probe that is under way; nil if there is none
	for w := (way{}); ctx.Err() == nil; {
		speed := lateAnswer
		if direct == nil {
			if w.misses > 0 { // the node is there: gRPC's pause between dials must not hide that
				r.c.Pool.Redial(p.node, raftnet.Probe)
			}
			result := make(chan bool, 1)
			probes.Go(func() { result <- r.probe(ctx, p, p.node, probeTimeout) })
			direct, speed = result, promptAnswer
		}
		a, via := noAnswer, ""
		take := func(answered bool) {
			if direct = nil; answered {
				if a = speed; r.isNarrow(p) {
					a = narrowAnswer
				}
			}
		}
		late := time.NewTimer(fastProbeInterval)
		select {
		case answered := <-direct:
			take(answered)
		case <-late.C:
			speed = lateAnswer
		}
		late.Stop()
		if a == noAnswer || a == narrowAnswer || w.via != "" {
			asked := time.Now()
			via = r.findRelay(ctx, p, w.via)
			if limit := r.c.MaxRoundTrip; a == promptAnswer && limit > 0 && time.Since(asked) > limit {
				via = "" // a link that may fail again is better than a relay that loses leases
			}
		}
		select {
		case answered := <-direct:
			take(answered)
		default:
		}
		if ctx.Err() != nil {
			return
		}
		w = r.update(ctx, p, a, via)
		switch {
		case w.isSettled(task.BootTime()) && !r.c.IsUrgent(p.node):
			task.Pause(ctx, task.Beat(slowProbeInterval))
		case direct == nil:
			task.Pause(ctx, task.Beat(fastProbeInterval))
		}
	}
}

// findRelay returns a neighbour through which a node answers, "" if there is none. It prefers present,
// the current relay, and then the neighbour that answers first.
func (r *Router) findRelay(parent context.Context, p *peer, present string) string {
	neighbours := r.neighbours(p.node)
	if slices.Contains(neighbours, present) && r.probe(parent, p, present, searchTimeout) {
		return present
	}
	var probes sync.WaitGroup
	defer probes.Wait()
	ctx, cancel := context.WithCancel(parent)
	defer cancel()
	found := make(chan string, len(neighbours))
	for _, via := range neighbours {
		probes.Go(func() {
			if !r.probe(ctx, p, via, searchTimeout) {
				via = ""
			}
			found <- via
		})
	}
	for range neighbours {
		if via := <-found; via != "" {
			return via
		}
	}
	return ""
}

// neighbours returns the nodes whose direct links have worked lately, other than the given one.
func (r *Router) neighbours(except string) (nodes []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for node, p := range r.peers {
		if node != except && p.way.via == "" && !p.way.lost && !p.way.narrow {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// probe reports whether a node answers a probe that is sent to first, which is the node itself or a
// neighbour.
func (r *Router) probe(parent context.Context, p *peer, first string, timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(parent, timeout)
	defer cancel()
	sent := task.BootTime()
	reply, err := r.sendProbe(ctx, first, p.node, nil)
	if err != nil {
		return false
	}
	now := task.BootTime()
	r.mu.Lock()
	defer r.mu.Unlock()
	switch first {
	case p.node:
		p.directTrip.add(now, now-sent)
	case p.way.via:
		p.relayedTrip.add(now, now-sent)
	}
	p.toldNarrow = reply.Narrow
	// If only this node has noticed that the link is narrow, it complains in the place of the other.
	p.complaint.record(task.BootTime(), reply.Unreachable || p.way.isBlocked() && !reply.Stranded)
	return true
}

// sendProbe sends a probe to the node next. to is its destination, and passed lists the nodes that
// it has been through.
func (r *Router) sendProbe(ctx context.Context, next, to string, passed []string) (*shoalpb.ProbeReply, error) {
	conn, err := r.c.Pool.Conn(next, raftnet.Probe)
	if err != nil {
		return nil, err
	}
	return peerpb.NewRelayClient(conn).Probe(ctx, &shoalpb.ProbeRequest{To: to, Passed: append(passed, r.c.Node), KnowsNarrow: true})
}

var errNoWay = status.Error(codes.Unavailable, "no route to that node")

// server implements the calls of other nodes.
type server struct {
	peerpb.UnimplementedRelayServer
	r *Router
}

// Server returns the service for other nodes.
func (r *Router) Server() peerpb.RelayServer { return server{r: r} }

// Probe answers a probe for this node, and passes others on.
func (s server) Probe(ctx context.Context, q *shoalpb.ProbeRequest) (*shoalpb.ProbeReply, error) {
	r := s.r
	if q.To == r.c.Node {
		return r.answer(q)
	}
	next := r.nextHop(q.To)
	if next == "" || slices.Contains(q.Passed, next) {
		return nil, errNoWay
	}
	return r.sendProbe(ctx, next, q.To, q.Passed)
}

// answer tells the node that has sent a probe what this node knows of the way back.
func (r *Router) answer(q *shoalpb.ProbeRequest) (*shoalpb.ProbeReply, error) {
	var back peer
	r.mu.Lock()
	if len(q.Passed) > 0 && r.peers[q.Passed[0]] != nil {
		back = *r.peers[q.Passed[0]]
	}
	r.mu.Unlock()
	stranded := back.way.isBlocked() && r.isStranded()
	return &shoalpb.ProbeReply{Unreachable: back.way.lost || back.way.isBlocked() && !stranded, Narrow: back.foundNarrow, Stranded: stranded}, nil
}

// nextHop returns the node that gets a probe for another one, "" if no way works.
func (r *Router) nextHop(to string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if p := r.peers[to]; p != nil {
		return p.way.nextHop(to)
	}
	return ""
}
