package server

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
)

// drainedNode is a node that an operator drains or removes, and a broker whose clients never all leave.
type drainedNode struct {
	drained, leaving bool
	serves           atomic.Bool
	letGo            chan context.Context
}

func (*drainedNode) Live() error                             { return nil }
func (*drainedNode) Ready() error                            { return nil }
func (*drainedNode) Stray() error                            { return nil }
func (w *drainedNode) Wish() (drained, leaving, others bool) { return w.drained, w.leaving, true }
func (w *drainedNode) ServesClients(yes bool)                { w.serves.Store(yes) }

func (w *drainedNode) LetGo(ctx context.Context, _ bool) {
	w.letGo <- ctx
	<-ctx.Done()
}

// TestUndrainAfterRemove: an operator drains a node, removes it while it disconnects its clients, and changes his
// mind. Nobody disconnects the clients that are left, and the node does not say that it has none: if he removed it
// once more, it would have to go at once.
func TestUndrainAfterRemove(t *testing.T) {
	w := &drainedNode{drained: true, letGo: make(chan context.Context, 2)}
	r := &readiness{node: w, broker: w, log: slog.New(slog.DiscardHandler)}
	var tasks sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	defer tasks.Wait()
	defer stop()
	r.followDrain(ctx, &tasks)
	first := <-w.letGo
	w.leaving = true
	r.followDrain(ctx, &tasks)
	second := <-w.letGo
	w.drained, w.leaving = false, false
	r.followDrain(ctx, &tasks)
	if first.Err() == nil || second.Err() == nil {
		t.Fatalf("clients are still disconnected: %v, %v", first.Err(), second.Err())
	}
	tasks.Wait()
	if !w.serves.Load() {
		t.Error("the node says that it has no clients")
	}
}
