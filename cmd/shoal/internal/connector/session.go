package connector

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Session is the durable session of a connector while this node owns it. One goroutine of its Kind uses it, and
// the Manager calls follow.
type Session struct {
	// Link acknowledges entries, and may publish. The job fetches and closes it.
	Link   session.Link
	Opened session.Opened
	Source target.Source
	// FirstCluster is Source.Cluster, or the lost cluster whose place that has taken.
	FirstCluster string
	// FirstOutage is the one that a former owner has left, nil for none: see SetOutage.
	FirstOutage *shoalpb.BridgeOutage

	job    *job
	conn   uint64
	inbox  *inbox
	blame  blame
	holder holder
	// firstReserve is the reserve of the queue with which it was opened.
	firstReserve uint64
	// files is the fingerprint of the files with which it has connected.
	files uint64
	// written is the highest entry that the other system has confirmed, to this owner or an earlier one.
	written uint64
	// claimed is the highest entry that this owner or an earlier one may have given to a target with a position.
	claimed uint64
	outage  outage
	// rejectionLogged is when the log last named a rejected message.
	rejectionLogged time.Time
	// firstLeftOut and leftOut are ConnectorState.LeftOut at the start, and as far as it is counted.
	firstLeftOut uint64
	leftOut      atomic.Uint64

	paused       atomic.Bool
	dropped      atomic.Uint64                // how many messages the queue has lost
	stateChanged task.Signal                  // see StateChanged
	handedOver   atomic.Pointer[[]StateTopic] // see IsHandedOver
}

// sessionError is a failure of the cluster, not of the other system. The session has to be opened again.
type sessionError struct{ error }

func (e sessionError) Unwrap() error { return e.error }

func (s *Session) isOwner(i *shoalpb.ConnectorInfo) bool {
	return i.Session.Conn == s.conn && i.Session.Node != ""
}

func (s *Session) begin(cluster string, i *shoalpb.ConnectorInfo) {
	s.Source = target.Source{Cluster: cluster, Connector: s.job.Name, Incarnation: i.State.Incarnation}
	s.FirstCluster = cmp.Or(i.State.FirstCluster, cluster)
	s.written, s.claimed = i.State.Written, i.State.Claimed
	s.FirstOutage, s.firstLeftOut = i.State.Outage, i.State.LeftOut
	s.leftOut.Store(s.firstLeftOut)
	s.follow(i)
}

func (s *Session) follow(i *shoalpb.ConnectorInfo) {
	s.dropped.Store(i.Session.Dropped)
	s.countLeftOut(i.State)
	if s.paused.Swap(i.State.Paused) != i.State.Paused {
		s.stateChanged.Set()
	}
}

// change commits a command that only the session's owner may send.
func (s *Session) change(ctx context.Context, c *shoalpb.ConnectorCommand) error {
	c.Client, c.Conn = clientOf(s.job.Name), s.conn
	if err := s.job.node.ChangeConnector(ctx, c); err != nil {
		return sessionError{err}
	}
	return nil
}

// awaitResume returns when the connector is not paused, or ctx is done.
func (s *Session) awaitResume(ctx context.Context) {
	for s.paused.Load() && ctx.Err() == nil {
		s.job.setState(Paused, "")
		select {
		case <-s.stateChanged:
			s.job.setState(Waiting, "it is connecting to its target")
		case <-ctx.Done():
		}
	}
}

// sleep waits for d. It returns earlier if ctx ends, or at StateChanged.
func (s *Session) sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-s.stateChanged:
	case <-ctx.Done():
	}
}

// failed reports a failure of the other system.
func (s *Session) failed(err error) {
	reason, full := shorten(err.Error()), shorten(target.FullText(err))
	if full != reason {
		reason += "; the node's log has more"
	}
	s.job.failures.Add(1)
	s.job.setState(Retrying, reason)
	if s.outage.note(full, time.Now()) {
		s.job.log.Warn("a connector cannot write to its target; it keeps its messages and tries again", "err", full)
	}
}

// works reports that the other system works.
func (s *Session) works() {
	s.job.setState(Running, "")
	if lasted, logged := s.outage.end(time.Now()); logged {
		s.job.log.Info("the target of a connector works again", "after", lasted.Round(time.Millisecond))
	}
}

// rejection is an entry that the other system can never take.
type rejection struct {
	session.Delivery
	reason string
}

// setAside finishes entries and keeps their messages for the operator. It returns when that is committed.
// Only then may later entries be written: a position in the target would hide these from the next owner.
func (s *Session) setAside(ctx context.Context, list []rejection) error {
	store := s.storeRejected
	if s.isSkipping(list) {
		store = s.storeSkipped
	}
	if err := store(ctx, list); err != nil {
		return err
	}
	s.job.rejected.Add(uint64(len(list)))
	for i := range list {
		s.endBlame(list[i].Seq, skipSetAside)
	}
	if now := time.Now(); now.Sub(s.rejectionLogged) >= logInterval {
		s.rejectionLogged = now
		s.job.log.Warn("the target of a connector rejects messages; they are set aside", "messages", len(list), "topic", shorten(list[0].Message.Topic), "reason", list[0].reason,
			"remedy", "list them with: shoal connector set-aside "+s.job.Name)
	}
	return nil
}

// storeRejected commits the commands of setAside.
func (s *Session) storeRejected(ctx context.Context, list []rejection) error {
	now := time.Now()
	for rest := list; len(rest) > 0; {
		c := &shoalpb.ConnectorCommand{Action: shoalpb.ConnectorCommand_ACTION_SET_ASIDE}
		for size := 0; len(rest) > 0 && size < commandBytes; rest = rest[1:] {
			// The outer message has no Message Expiry Interval.
			payload, err := (&shoalpb.RejectedMessage{Message: rest[0].Message, Reason: rest[0].reason, AtUs: uint64(now.UnixMicro())}).MarshalVT()
			if err != nil {
				return fmt.Errorf("encode a rejected message: %w", err)
			}
			outer := &shoalpb.Message{Topic: rest[0].Message.Topic, Payload: payload, Qos: 1, ReceivedUs: rest[0].Message.ReceivedUs}
			c.Entries = append(c.Entries, &shoalpb.ConnectorEntry{Seq: rest[0].Seq, Message: outer})
			size += len(payload) + len(rest[0].Message.Topic)
		}
		if err := s.change(ctx, c); err != nil {
			return setAsideError(err, len(list) > len(c.Entries)+len(rest))
		}
	}
	return nil
}

// shorten returns text as valid UTF-8 of about maxReasonBytes at most.
func shorten(text string) string {
	if len(text) > maxReasonBytes {
		text = text[:maxReasonBytes] + "..."
	}
	return strings.ToValidUTF8(text, "\uFFFD")
}
