package check

import (
	"errors"
	"fmt"
	"slices"

	"github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/stream"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// History returns an error if a shoalpb.HistoryCommand is invalid.
func History(c *shoalpb.HistoryCommand) error {
	if err := stream.CheckKnown(c); err != nil {
		return fmt.Errorf("%w: %w", ErrUnknownField, err)
	}
	switch c.Action {
	case shoalpb.HistoryCommand_ACTION_ADD, shoalpb.HistoryCommand_ACTION_CHANGE, shoalpb.HistoryCommand_ACTION_DECLARE:
		return checkDefinition(c.Definition)
	case shoalpb.HistoryCommand_ACTION_REMOVE:
		if c.Definition != nil {
			return nil
		}
	}
	return fmt.Errorf("action %d: %w", c.Action, ErrValue)
}

func checkDefinition(d *shoalpb.HistoryDefinition) error {
	if err := history.CheckDefinition(d); err != nil {
		return fmt.Errorf("history %q: %w: %w", d.GetName(), err, ErrValue)
	}
	return nil
}

// HistoryPage returns an error if a shoalpb.HistoryPage is invalid.
func HistoryPage(p *shoalpb.HistoryPage) error {
	if err := stream.CheckKnown(p); err != nil {
		return fmt.Errorf("%w: %w", ErrUnknownField, err)
	}
	if p.From == nil || p.Next == nil || p.Next.Missed < p.From.Missed {
		return errIncomplete
	}
	for _, m := range p.Messages {
		if err := checkMessage(m); err != nil || m.History == nil {
			return errors.Join(err, errIncomplete)
		}
	}
	return checkCursor(p.Next)
}

// HistoryReplayCommand returns an error if a shoalpb.HistoryReplayCommand is invalid.
func HistoryReplayCommand(c *shoalpb.HistoryReplayCommand) error {
	if c.Cursor != nil && c.Cursor.End == nil {
		return errIncomplete
	}
	return errors.Join(Known(c), checkClient(c.Client), checkCursor(c.Cursor))
}

// checkHistoryReplay accepts a nil replay.
func checkHistoryReplay(r *shoalpb.HistoryReplay) error {
	if r == nil {
		return nil
	}
	if r.Cursor == nil || r.Cursor.End == nil {
		return errIncomplete
	}
	return errors.Join(Known(r), checkCursor(r.Cursor))
}

// checkCursor accepts a nil cursor.
func checkCursor(c *shoalpb.HistoryCursor) error {
	if c == nil {
		return nil
	}
	isInvalid := func(filter string) bool { return topic.ValidateFilter(filter) != nil }
	if history.CheckName(c.Name) != nil || slices.ContainsFunc(c.Filters, isInvalid) || slices.ContainsFunc(c.Excluded, isInvalid) {
		return fmt.Errorf("cursor in history %q: %w", c.Name, ErrValue)
	}
	return Known(c)
}

// checkMark accepts a nil mark.
func checkMark(m *shoalpb.HistoryMark) error {
	if m == nil {
		return nil
	}
	return Known(m)
}

func isHistory(client string) bool {
	name, ok := history.OfSession(client)
	return ok && history.CheckName(name) == nil
}
