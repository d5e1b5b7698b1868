package connector

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// A connector that has written does not create its table again, because that would make a restore of the database fail. It
// waits, and raises the alarm. That ends when the table is back, or when an operator resumes the connector.

// vanishedAlarm begins that alarm. It follows any other one.
const vanishedAlarm = "it waits for a restore: "

// open returns a new Writer.
func (p *pump) open(ctx context.Context) (w target.Writer, err error) {
	s, open := p.session, p.target.Open
	if r, ok := p.target.(target.Reopener); ok && s.written > 0 && s.files == s.job.checkedFiles { // other files may name a new target
		open = r.Reopen
	}
	err = p.call(ctx, openTimeout, func(ctx context.Context) (err error) {
		w, err = open(ctx, s.Source)
		return err
	})
	if !errors.Is(err, target.ErrVanished) {
		return w, err
	}
	state, failure := s.ConfirmOwner(ctx)
	if failure != nil {
		return nil, failure
	}
	err = fmt.Errorf("%w; restore it, or have it created anew, without the earlier messages, with: shoal connector resume %s", err, s.job.Name)
	switch {
	case strings.Contains(state.Alarm, vanishedAlarm):
	case p.awaitsRestore: // an operator has ended the alarm
		if err := s.setAlarm(ctx, state.Alarm, 0); err != nil {
			return nil, err
		}
		p.awaitsRestore = false
		p.note("a table had vanished and was created anew, without its earlier rows")
		return p.open(ctx)
	default:
		if err := s.setAlarm(ctx, strings.TrimPrefix(state.Alarm+"; "+vanishedAlarm+err.Error(), "; "), s.written); err != nil {
			return nil, err
		}
	}
	p.awaitsRestore = true
	return nil, err
}

// endVanishedAlarm is called when the target is open. It updates state.
func (p *pump) endVanishedAlarm(ctx context.Context, state *shoalpb.ConnectorState) error {
	p.awaitsRestore = false
	other, _, isRaised := strings.Cut(state.Alarm, vanishedAlarm)
	if !isRaised {
		return nil
	}
	state.Alarm = strings.TrimSuffix(other, "; ")
	return p.session.setAlarm(ctx, state.Alarm, p.session.written)
}
