package connector

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// checkPosition compares the position of a new Writer with the connector's state, if the target keeps one.
func (p *pump) checkPosition(ctx context.Context, w target.Writer) error {
	s, j := p.session, p.session.job
	position, known := w.Position()
	if !known {
		return nil
	}
	// A former owner must not write an entry that its successor has set aside: the position has not passed that.
	state, err := s.ConfirmOwner(ctx)
	if err != nil {
		return err
	}
	if err := p.checkAhead(ctx, w); err != nil {
		return err
	}
	if err := p.endVanishedAlarm(ctx, state); err != nil {
		return err
	}
	if s.written == 0 && position > 0 { // an edit has made the shard forget that the connector has written
		if err := s.setAlarm(ctx, state.Alarm, position); err != nil {
			return err
		}
	}
	// A copy that lags has some other position, and so raises the alarm even under a new URL.
	files := j.readFiles()
	if files != j.checkedFiles && position < s.written && (position == 0 || position == j.leftAt) {
		confirmed := s.written
		if err := s.setAlarm(ctx, state.Alarm, position); err != nil {
			return err
		}
		j.log.Info("the changed files of a connector name another target, which lacks the earlier messages", "position", position, "confirmed", confirmed)
		p.note("its changed files name another target, which lacks the earlier messages")
		j.leftAt = confirmed
	}
	j.checkedFiles = s.files
	return p.checkBehind(ctx, w)
}

// claim commits that the target's position may rise to the entry last, which checkAhead relies on. It claims all
// pending entries, so that a backlog needs fewer commits than batches.
func (p *pump) claim(ctx context.Context, w target.Writer, last uint64) error {
	s := p.session
	if _, known := w.Position(); !known || last <= s.claimed {
		return nil
	}
	last = p.pending[len(p.pending)-1].Seq
	if err := s.change(ctx, &shoalpb.ConnectorCommand{Action: shoalpb.ConnectorCommand_ACTION_CLAIM, Claimed: last}); err != nil {
		return err
	}
	s.claimed = last
	return nil
}

// checkAhead starts a new incarnation if the target has entries that no owner has claimed. Then the
// nodes' disks are older than the target, and its position would hide new messages. If another node has
// written these entries, this one is not the owner any more, and the shard refuses.
func (p *pump) checkAhead(ctx context.Context, w target.Writer) error {
	s := p.session
	position, known := w.Position()
	if !known || position <= s.claimed {
		return nil
	}
	if err := s.change(ctx, &shoalpb.ConnectorCommand{Action: shoalpb.ConnectorCommand_ACTION_RENEW, Incarnation: newIncarnation()}); err != nil {
		return err
	}
	s.job.log.Warn("the target of a connector is ahead of its queue, as after a rollback of all nodes' disks; queued messages may be written a second time",
		"position", position, "sent", s.claimed)
	return sessionError{errors.New("it starts a new incarnation")}
}

// checkBehind raises the alarm if the target lacks entries that it has confirmed.
func (p *pump) checkBehind(ctx context.Context, w target.Writer) error {
	s := p.session
	position, known := w.Position()
	if !known || position >= s.written {
		return nil
	}
	alarm := fmt.Sprintf("the target has lost up to %d messages that it had committed: its position fell from %d to %d, noticed at %s",
		s.written-position, s.written, position, time.Now().UTC().Format(time.RFC3339))
	if position == 0 {
		alarm += "; or it is another target than before"
	}
	remedy := "check whether the target was restored or has failed over to a copy that lagged"
	if s.job.History != "" {
		again := "write them again with: shoal connector rewind " + s.job.Name + " --since TIME"
		alarm, remedy = alarm+"; "+again, again
	}
	s.job.log.Error("the target of a connector has lost committed messages", "position", position, "confirmed", s.written,
		"remedy", remedy+"; then end the alarm with: shoal connector resume "+s.job.Name)
	return s.setAlarm(ctx, alarm, position)
}

// setAlarm commits the alarm, which may be empty, and the highest entry that the target has confirmed.
func (s *Session) setAlarm(ctx context.Context, alarm string, written uint64) error {
	s.written = written
	return s.change(ctx, &shoalpb.ConnectorCommand{Action: shoalpb.ConnectorCommand_ACTION_ALARM, Alarm: alarm, Written: written})
}
