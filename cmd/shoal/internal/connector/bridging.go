package connector

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file has what a Kind in another package needs of its Session.

// KeepConnected calls connect again and again, except while the connector is paused. It reports the errors of connect
// as failures of the other system, and waits after each. It returns when ctx ends, or with an error of SessionFailure.
func (s *Session) KeepConnected(ctx context.Context, connect func(context.Context) error) error {
	finished := func() uint64 { return s.job.written.Load() + s.job.rejected.Load() + s.job.received.Load() }
	for backoff := time.Duration(0); ; {
		if s.awaitResume(ctx); ctx.Err() != nil {
			return ctx.Err()
		}
		began, before := time.Now(), finished()
		s.files = s.job.readFiles()
		err := connect(ctx)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case IsSessionFailure(err):
			return err
		case err != nil:
			if finished() > before || time.Since(began) > maxBackoff {
				backoff = 0
			}
			backoff = min(max(2*backoff, firstBackoff), maxBackoff)
			s.failed(err)
			s.sleep(ctx, backoff-rand.N(backoff/4))
		}
	}
}

// SessionFailure marks an error of the Link, after which the session has to be opened again.
func SessionFailure(err error) error { return sessionError{err} }

// IsSessionFailure reports whether err is such an error.
func IsSessionFailure(err error) bool { return errors.As(err, new(sessionError)) }

// Works reports that the other system works.
func (s *Session) Works() { s.works() }

// Log returns the connector's logger.
func (s *Session) Log() *slog.Logger { return s.job.log }

// Client returns the session's Client Identifier.
func (s *Session) Client() string { return clientOf(s.job.Name) }

// StateChanged is signalled when the connector is paused or resumed, its files change, or an operator skips a message.
func (s *Session) StateChanged() <-chan struct{} { return s.stateChanged }

// Arrived is signalled when Take may return more entries.
func (s *Session) Arrived() <-chan struct{} { return s.inbox.arrived }

// Take returns the next entries of the queue, about one batch at most. It does not wait.
func (s *Session) Take() []session.Delivery { return s.inbox.take(nil) }

// Finish acknowledges an entry that the other system has confirmed.
func (s *Session) Finish(seq uint64) {
	s.Link.Ack(seq)
	s.job.written.Add(1)
	s.endBlame(seq, skipDelivered)
}

// DropStale finishes an entry that is too old for the other system. Link.Expired cannot finish those of an earlier owner.
func (s *Session) DropStale(seq uint64) {
	s.Link.Ack(seq)
	s.job.stale.Add(1)
}

// HasOutages reports whether all nodes know SetOutage.
func (s *Session) HasOutages() bool { return s.job.node.View.Features().Stops }

// SetOutage commits which messages the shard leaves out of the queue. nil ends that.
func (s *Session) SetOutage(ctx context.Context, outage *shoalpb.BridgeOutage) error {
	return s.change(ctx, &shoalpb.ConnectorCommand{Action: shoalpb.ConnectorCommand_ACTION_OUTAGE, Outage: outage})
}

// countLeftOut counts those messages like the ones of DropStale. Any goroutine may call it.
func (s *Session) countLeftOut(state *shoalpb.ConnectorState) {
	if was := s.leftOut.Load(); state.LeftOut > was && s.leftOut.CompareAndSwap(was, state.LeftOut) {
		s.job.stale.Add(state.LeftOut - was)
	}
}

// HasLeftOut reports whether the shard has left out a message for this owner.
func (s *Session) HasLeftOut() bool { return s.leftOut.Load() > s.firstLeftOut }

// SetAside finishes entries that the other system can never take, and keeps their messages for the operator. There is
// a reason for each. An entry with Seq 0 stands for a message from the other system. It returns when that is committed.
func (s *Session) SetAside(ctx context.Context, entries []session.Delivery, reasons []string) error {
	list := make([]rejection, len(entries))
	for i := range entries {
		list[i] = rejection{entries[i], shorten(reasons[i])}
	}
	return s.setAside(ctx, list)
}

// PublishQoS0 publishes a message behind the earlier ones of the Link. If it has to keep the message for that, it
// calls hold, and later its result.
func (s *Session) PublishQoS0(m *shoalpb.Message, hold func() (done func(error))) {
	l := s.Link
	if l.IsPublishing() || m.Retain {
		l.Follow(shoalpb.Clone(m), func() {}, hold())
		return
	}
	s.job.node.PublishQoS0(m)
	l.Bypassed()
}

// StartOver commits that the other system has begun a new session: see ACTION_START_OVER. The retained messages of
// filters are queued.
func (s *Session) StartOver(ctx context.Context, filters []string) error {
	return s.change(ctx, &shoalpb.ConnectorCommand{Action: shoalpb.ConnectorCommand_ACTION_START_OVER, Filters: filters})
}

// NoteRemote commits RemoteFilters and RemoteIncarnation of the connector's state.
func (s *Session) NoteRemote(ctx context.Context, filters []string, incarnation uint64) error {
	return s.change(ctx, &shoalpb.ConnectorCommand{Action: shoalpb.ConnectorCommand_ACTION_NOTE_REMOTE, Filters: filters, Incarnation: incarnation})
}

// AllowsControlCharacters reports whether the connector may publish what message.FindControl finds.
func (s *Session) AllowsControlCharacters() bool { return s.job.allowsControl }

// ExpiryLimits shorten the Message Expiry Interval of what connectors publish: see broker.ExpiryLimits.
type ExpiryLimits interface {
	Apply(*shoalpb.Message)
	Intersects(filter string) bool
}

// LimitsExpiry reports whether LimitExpiry applies to some topic of a Topic Filter.
func (s *Session) LimitsExpiry(filter string) bool {
	return s.job.expiry != nil && s.job.expiry.Intersects(filter)
}

// LimitExpiry must be called for each message that the connector publishes in this cluster.
func (s *Session) LimitExpiry(m *shoalpb.Message) {
	if s.job.expiry != nil {
		s.job.expiry.Apply(m)
	}
}

// Observe shows a message from the other system to those who watch topics.
func (s *Session) Observe(m *shoalpb.Message) { s.job.node.Events.Observe(m) }

// CountReceived counts a message from the other system. Any goroutine may call it.
func (s *Session) CountReceived() { s.job.received.Add(1) }

// CountUncertain counts messages that the other system may get twice.
func (s *Session) CountUncertain(n int) { s.job.uncertain.Add(uint64(n)) }

// CheckLease returns an error if this node has no lease, as after it was frozen: another node may run the connector by
// now. Any goroutine may call it.
func (s *Session) CheckLease() error {
	if !s.job.node.View.Lease.IsValid() {
		return sessionError{session.ErrUnavailable}
	}
	return nil
}

// ConfirmOwner asks the shard whether this node still owns the session, and returns the connector's state.
func (s *Session) ConfirmOwner(ctx context.Context) (*shoalpb.ConnectorState, error) {
	i, err := s.job.node.Inventory.Connector(ctx, s.Client(), 0, 0)
	switch {
	case err != nil:
		return nil, sessionError{fmt.Errorf("read its state: %w", err)}
	case i == nil || !s.isOwner(i):
		return nil, sessionError{session.ErrNotOwner}
	}
	s.countLeftOut(i.State)
	return i.State, s.CheckLease()
}
