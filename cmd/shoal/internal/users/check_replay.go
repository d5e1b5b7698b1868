package users

import (
	"context"
	"fmt"
	"slices"

	"github.com/shoalmq/shoal/broker/acl"
	"github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// replayedHistory returns the history that a subscription would replay, or nil if its filter is an ordinary one.
func (s *Service) replayedHistory(ctx context.Context, q acl.Question) (*shoalpb.HistoryInfo, error) {
	name, ok := history.NameIn(q.Subscribe)
	if !ok {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	return s.FindHistory(ctx, name)
}

// keepsTopicOf reports whether a history exists for the clients of a tenant, or of the operator if ns is nil.
func keepsTopicOf(h *shoalpb.HistoryInfo, ns *topic.Namespace) bool {
	return ns == nil || slices.ContainsFunc(h.State.Definition.Filters, func(kept string) bool {
		return slices.ContainsFunc(ns.Filters(), func(own string) bool { return topic.Intersects(kept, own) })
	})
}

// answerReplay decides about a subscription to h as the broker does: the client needs the history and the original topics.
func answerReplay(h *shoalpb.HistoryInfo, q acl.Question, ask func(acl.Question) types.ListenerAnswer) types.ListenerAnswer {
	if q.Shared {
		return types.ListenerAnswer{Reason: "A replay of a history cannot be a Shared Subscription."}
	}
	cursor, err := history.Open(h, q.Subscribe, "")
	if err == nil {
		err = topic.ValidateFilter(q.Subscribe)
	}
	if err != nil {
		return types.ListenerAnswer{Reason: fmt.Sprintf("The filter names a history, but is no valid replay: %v.", err)}
	}
	var a types.ListenerAnswer
	for _, filter := range append([]string{history.Topic(cursor.Name)}, cursor.Filters...) {
		a = ask(acl.Question{Subscribe: filter})
		if a.Reason = fmt.Sprintf("This replay needs the right to subscribe to %s. %s", filter, a.Reason); !a.Allowed {
			return a
		}
	}
	if len(cursor.Filters) == 0 {
		a.Reason += " The client gets only those topics that the rules allow."
	}
	return a
}
