package link

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/task"
)

// pauseState is the state of a process's pause while slots of Client Identifiers move from one shard to
// another: see outbound.Streams.Pause.
type pauseState struct {
	// reached is the result of Process.PausedFor.
	reached atomic.Uint64

	// Owned by the goroutine of Process.runPause, and before that by Process.Start.
	started  bool    // followTransfer has been called
	transfer uint64  // number of the transfer for which the process pauses, 0 for none
	busy     []*Link // links that may have something on the way
}

// PausedFor returns the number of the transfer of slots for which nothing of this process is on the way to a
// shard; 0 if it does not pause, or not yet.
func (p *Process) PausedFor() uint64 { return p.pause.reached.Load() }

// runPause pauses and resumes the process as this node's copy of the directory says.
func (p *Process) runPause(ctx context.Context) {
	x := &p.pause
	for ctx.Err() == nil {
		changed := p.N.View.Fences.Next() // wakes with each step of a transfer
		p.followTransfer()
		if x.transfer != 0 && x.reached.Load() == 0 {
			if p.isPauseReached() {
				x.reached.Store(x.transfer)
				p.N.View.Lease.Report()
			}
			task.Pause(ctx, peers.RetryDelay/10)
			continue
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// followTransfer pauses or resumes if the transfer has changed. A process that begins during a pause has
// nothing on its way. The first call always does one of the two: the node's previous process may have ended
// during a pause, and slots may have moved since this one was created.
func (p *Process) followTransfer() {
	x, view := &p.pause, p.N.View
	shards, transfer := view.Slots()
	if transfer == x.transfer && x.started {
		return
	}
	x.started = true
	x.reached.Store(0)
	if x.transfer = transfer; transfer != 0 {
		view.Lease.Pause(true)
		p.Pause()
		x.busy = p.clients.all() // later links cannot match a message
		return
	}
	p.Resume(shards)
	view.Lease.Pause(false)
}

// isPauseReached reports whether nothing is on the way to a shard. A message that was matched before the
// pause is unsettled until all its targets have answered.
func (p *Process) isPauseReached() bool {
	p.pause.busy = slices.DeleteFunc(p.pause.busy, (*Link).isPaused)
	for _, l := range p.pause.busy {
		if l.hasRefused() { // that may last for hours, and its targets move. The client sends the message again
			l.timedOut()
		}
	}
	return len(p.pause.busy) == 0 && p.operatorLinks.arePaused() && p.HasPaused()
}

// isPaused reports whether none of the link's unsettled publishes has been routed.
func (l *Link) isPaused() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	waiting := 0
	if l.pub != nil {
		waiting = len(l.pub.waiting)
	}
	return int(l.unsettled) == waiting
}
