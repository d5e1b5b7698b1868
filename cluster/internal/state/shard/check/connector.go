package check

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/stream"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Connector returns an error if a shoalpb.ConnectorCommand is invalid.
func Connector(c *shoalpb.ConnectorCommand) error {
	if err := stream.CheckKnown(c); err != nil {
		return fmt.Errorf("%w: %w", ErrUnknownField, err)
	}
	if name, ok := strings.CutPrefix(c.Client, session.ConnectorPrefix); !ok || name == "" || strings.ContainsAny(name, "/\x00") {
		return fmt.Errorf("connector %q: %w", c.Client, ErrValue)
	}
	if c.Action == shoalpb.ConnectorCommand_ACTION_NONE || shoalpb.ConnectorCommand_Action_name[int32(c.Action)] == "" {
		return fmt.Errorf("action %d: %w", c.Action, ErrValue)
	}
	filters := slices.Concat(c.Filters, c.Excluded)
	for _, r := range c.Outage.GetRules() {
		filters = append(filters, r.Filter)
	}
	for _, filter := range filters {
		if _, _, shared, err := topic.ParseShare(filter); shared || err != nil {
			return fmt.Errorf("topic filter %q: %w", filter, ErrValue)
		}
	}
	for _, e := range c.Entries {
		if err := checkMessage(e.Message); err != nil && c.Action != shoalpb.ConnectorCommand_ACTION_DISCARD {
			return err
		}
	}
	return errors.Join(checkLimits(c.Limits), checkNumber(c.Written), checkNumber(c.Claimed), checkCursor(c.History), checkMark(c.Former))
}
