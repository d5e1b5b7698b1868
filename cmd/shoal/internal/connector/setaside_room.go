package connector

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/shoalmq/shoal/broker/session"
)

// errSetAsideFull lacks the target's reason: that may quote the payload, and the role view reads this error in the status.
var errSetAsideFull = errors.New("the target rejects a message, and there is no room to set more aside; with queue-overflow block " +
	"none is dropped, so retry or discard some, or raise max-queued-messages, max-queued-bytes or max-backlog-bytes")

// setAsideError explains why ACTION_SET_ASIDE has failed. partly says that an earlier command has finished entries of the
// same batch, which must be fetched again then.
func setAsideError(err error, partly bool) error {
	switch {
	case !errors.Is(err, session.ErrQuota):
		return err
	case partly:
		return sessionError{errSetAsideFull}
	}
	return errSetAsideFull
}

// checkSetAsideRoom returns an error if no more messages may be set aside. From format 14 on, the shard decides that.
func (s *Session) checkSetAsideRoom(ctx context.Context) error {
	if s.job.node.View.Features().SetAsideLimits {
		return nil
	}
	// Each message takes memory on all replicas, and a wrong mapping may reject them all.
	const mostInMemory = 2_000_000
	if count := s.setAsideCount.Load(); count >= min(s.job.Queue.Messages, mostInMemory) {
		return fmt.Errorf("the target rejects a message, and %d are set aside already, as many as max-queued-messages allows; retry or discard them", count)
	}
	if s.setAsideRoom <= 0 {
		used, err := s.readSetAsideBytes(ctx)
		if err != nil {
			return sessionError{fmt.Errorf("read the size of the messages that are set aside: %w", err)}
		}
		if s.setAsideRoom = int64(min(cmp.Or(s.job.Queue.Bytes, DefaultQueuedBytes), math.MaxInt32)) - int64(used); s.setAsideRoom <= 0 {
			return fmt.Errorf("the target rejects a message, and %d bytes are set aside already, as many as max-queued-bytes allows; retry or discard them", used)
		}
	}
	return nil
}

// readSetAsideBytes returns the size of the messages that are set aside.
func (s *Session) readSetAsideBytes(ctx context.Context) (uint64, error) {
	inventory := s.job.node.Inventory
	i, err := inventory.Connector(ctx, clientOf(s.job.Name), 0, 0)
	if err != nil || i.GetSetAside() == 0 {
		return 0, err
	}
	rejects, err := inventory.Session(ctx, i.State.SetAside)
	if rejects == nil {
		return 0, err
	}
	return rejects.QueuedBytes, err
}
