package cluster

import (
	"context"
	"errors"
	"fmt"

	"github.com/shoalmq/shoal/storage"
)

// fatal stops the node for good. Fatal reports the first cause.
func (n *Node) fatal(err error) {
	err = explainDisplaced(err)
	var bad *storage.BadDiskError
	if errors.As(err, &bad) || errors.Is(err, errOutdated) {
		err = fmt.Errorf("%w. Start this node again: it then gets its data from the other nodes, or says why it cannot", err)
	}
	n.log.Error("the node stops after an error", "err", err)
	if n.failed.CompareAndSwap(nil, &err) {
		if bad != nil {
			_ = n.dir.Condemn(bad.Reason) // so that the next start refuses the disk at once
		}
		n.fatalC <- err
	}
}

// Fatal delivers the error that stops the node, for example the first failed write. The
// process must exit without acknowledging anything more.
func (n *Node) Fatal() <-chan error { return n.fatalC }

// Live returns nil unless the process has to end.
func (n *Node) Live() error {
	if err := n.failed.Load(); err != nil {
		return *err
	}
	return nil
}

// StepDown hands the node's leaderships to other nodes, because it is about to stop. It
// returns when the new leaders serve, or after successorTimeout. The node still serves clients.
func (n *Node) StepDown(ctx context.Context) {
	n.lifecycle.stepDown()
	n.updateMeta()
	n.transferAll(ctx)
	n.awaitSuccessors(ctx)
}

// Drain makes the node refuse clients. Close does that too; call Drain earlier to disconnect the clients in between.
func (n *Node) Drain() { n.lifecycle.drain() }

// Close tells the other nodes that this node's process has ended, and then stops everything:
// groups, network, disk. Connections that are still open are closed with an error.
func (n *Node) Close(ctx context.Context) error {
	n.lifecycle.drain()
	n.arrival.stopsInOrder.Store(true)
	if p := n.Links.Process(); p != nil {
		p.LoseClients(errStopping)
		retiring, cancel := context.WithTimeout(ctx, retireTimeout)
		p.Retire(retiring)
		cancel()
	}
	done := make(chan error, 1)
	go func() { done <- n.shut() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return fmt.Errorf("stop node: %w", ctx.Err())
	}
}

// shut stops everything, once.
func (n *Node) shut() error {
	n.stopOnce.Do(func() { n.stopErr = n.stopAll() })
	return n.stopErr
}

func (n *Node) stopAll() error {
	n.tasks.Stop()
	var errs []error
	for _, g := range n.replicas.All() {
		errs = append(errs, g.Close())
	}
	if n.mux != nil {
		errs = append(errs, n.mux.Close())
	}
	if n.server != nil {
		n.server.Stop()
	}
	if n.listener != nil {
		n.listener.Close() // closes it twice if the server had it; otherwise it was never served
	}
	// Leaving takes a while. The port closes first, because followers replace a leader at once only if
	// they find its port closed when its streams break.
	if n.gossip != nil {
		errs = append(errs, n.gossip.Close(context.Background()))
	}
	if n.pool != nil {
		errs = append(errs, n.pool.Close())
	}
	n.tasks.Wait()
	for _, g := range n.replicas.All() { // one may have been opened meanwhile
		errs = append(errs, g.Close())
	}
	if n.logs != nil {
		errs = append(errs, n.logs.Close())
	}
	if n.dir != nil {
		n.recordStop()
		errs = append(errs, n.dir.Close())
	}
	if s := n.fencing.Load(); s != nil { // last: when it closes, agents conclude that the process has ended
		errs = append(errs, s.Close())
	}
	return errors.Join(errs...)
}
