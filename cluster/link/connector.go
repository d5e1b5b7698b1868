package link

import (
	"context"
	"errors"
	"fmt"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/messaging/outbound"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	shoalpb "github.com/shoalmq/shoal/proto"
)

var (
	errReserved = fmt.Errorf("%w: those that begin with %s are reserved for connectors", session.ErrOtherPayer, session.ConnectorPrefix)
)

// ChangeConnector sends a command to the shard of a connector's session, after all that this node has sent there
// for the session. It returns when the command is committed, and the subscriptions that it has made are visible on
// every node. session.ErrNotOwner means that there is no such connector, or that it has another owner or incarnation
// than the command needs. After other errors the command may still take effect.
func (n *Links) ChangeConnector(ctx context.Context, c *shoalpb.ConnectorCommand) error {
	p := n.proc.Load()
	if p == nil {
		return session.ErrUnavailable
	}
	done, slot := make(chan error, 1), outbound.SlotOf(c.Client)
	p.Control(slot, &shoalpb.Command{Connector: c}, true, func(_ uint64, a *shoalpb.Answer, err error) {
		switch {
		case err != nil: // it may be ErrNotOwner, if this process has ended
			done <- unavailable(err)
		case a.GetCode() == shoalpb.Code_CODE_STALE:
			done <- errors.New("a backup is being restored")
		case a.GetSubscribe() != nil:
			for _, filter := range c.Filters {
				n.Events.Note(event.Event{Kind: event.Subscribe, Client: c.Client, Topic: filter, QoS: 1})
			}
			n.View.Visible.Await(routing.Source{Group: p.ShardOf(slot)}, a.Subscribe.Route, func(err error) { done <- err })
		default:
			done <- outbound.AnswerError(a)
		}
	})
	return waitAnswer(ctx, done)
}
