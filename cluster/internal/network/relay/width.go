package relay

import (
	"context"
	"sync"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/network/raftnet"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
	peerpb "github.com/shoalmq/shoal/proto/peer"
)

// A link is narrow if it carries small packets and loses large ones. Each node checks the direction in which
// it sends, and tells the other in its answers to probes.

// largeResult is the outcome of a large probe.
type largeResult int

const (
	undecided largeResult = iota // it was refused, or small probes were late too
	arrived
	overtaken
)

// NoteSent must be called for each message to another node, with its encoded size. It is fast.
func (r *Router) NoteSent(message any, bytes int) {
	if bytes < largeMessageBytes || r.sentLarge.Load() {
		return
	}
	switch message.(type) {
	case *shoalpb.ProbeRequest, *shoalpb.AskRequest, *shoalpb.AskReply: // idle nodes ask each other about their health
	default:
		r.sentLarge.Store(true)
	}
}

// noteDial records that a direct connection to a node is made. The former one may have stalled.
func (r *Router) noteDial(node string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if p := r.peers[node]; p != nil {
		p.dialled = true
	}
}

// askForChecks asks for a large probe of all links, or only of those that are narrow or were dialled.
func (r *Router) askForChecks(all bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, p := range r.peers {
		if all || p.foundNarrow || p.dialled {
			p.checkDue.Set()
		}
	}
}

// watchWidth finds out whether the link to a node is narrow, until ctx ends.
func (r *Router) watchWidth(ctx context.Context, p *peer) {
	for {
		select {
		case <-p.checkDue:
		case <-task.NextBeat(idleCheckInterval):
		case <-ctx.Done():
			return
		}
		r.mu.Lock()
		answers, dialled := p.way.direct || p.way.narrow, p.dialled
		p.dialled = dialled && !answers
		r.mu.Unlock()
		if !answers {
			continue
		}
		if dialled { // a connection keeps the size of packets with which it began, also if the MTU has risen
			r.c.Pool.Drop(p.node, raftnet.LargeProbe)
		}
		result := overtaken
		for losses := 0; losses < lossLimit && result == overtaken; losses++ {
			r.c.Pool.Redial(p.node, raftnet.LargeProbe)
			if result = r.probeLarge(ctx, p); result == overtaken {
				r.c.Pool.Drop(p.node, raftnet.LargeProbe)
			}
		}
		if result != undecided {
			r.mu.Lock()
			p.foundNarrow = result == overtaken
			r.mu.Unlock()
		}
	}
}

// probeLarge sends a large probe, and small ones for as long as it is not answered. It has a connection of its own,
// because all that follows a lost packet waits for it.
func (r *Router) probeLarge(parent context.Context, p *peer) largeResult {
	var sending sync.WaitGroup
	defer sending.Wait()
	ctx, cancel := context.WithCancel(parent)
	defer cancel()
	answer := make(chan error, 1)
	sending.Go(func() { answer <- r.sendLarge(ctx, p.node) })
	for small := 0; ; small++ {
		select {
		case err := <-answer:
			if err == nil {
				return arrived
			}
			if small == 0 { // a lost packet ends in a timeout, which takes longer
				return undecided
			}
		case <-time.After(fastProbeInterval):
		}
		if small == overtakeLimit {
			return overtaken
		}
		if !r.probe(ctx, p, p.node, overtakeTimeout) {
			return awaitLarge(ctx, answer)
		}
	}
}

// awaitLarge gives a large probe on a slow link the time to show that the link is not narrow.
func awaitLarge(ctx context.Context, answer <-chan error) largeResult {
	select {
	case err := <-answer:
		if err == nil {
			return arrived
		}
	case <-time.After(probeTimeout):
	case <-ctx.Done():
	}
	return undecided
}

// sendLarge sends a probe that fills a packet, and returns nil if the node has answered.
func (r *Router) sendLarge(ctx context.Context, node string) error {
	conn, err := r.c.Pool.Conn(node, raftnet.LargeProbe)
	if err != nil {
		return err
	}
	q := &shoalpb.ProbeRequest{To: node, Padding: make([]byte, r.c.Pool.SegmentBytes(node)), KnowsNarrow: true}
	_, err = peerpb.NewRelayClient(conn).Probe(ctx, q)
	return err
}

// isNarrow reports whether either end has found that the link to a node loses its large packets.
func (r *Router) isNarrow(p *peer) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return p.foundNarrow || p.toldNarrow
}

// isStranded reports whether this node's large packets reach no majority of the voters. Then it cannot go on
// without the others, and none of them should give way to it.
func (r *Router) isStranded() bool {
	voters, reached := r.c.Voters(), 0
	for _, node := range voters {
		if !r.IsLost(node) {
			reached++
		}
	}
	return reached <= len(voters)/2
}
