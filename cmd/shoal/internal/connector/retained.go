package connector

import (
	"context"
	"errors"
	"slices"

	"github.com/shoalmq/shoal/broker/session"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// queueRetainedOfNewTopics subscribes to the topics that the former definition lacks, if the Kind copies retained
// messages. The subscription and its replay are one command, so a failover cannot separate them.
func (s *Session) queueRetainedOfNewTopics(ctx context.Context, former []string) error {
	var added []*shoalpb.Subscription
	for _, filter := range s.job.Topics {
		if !slices.Contains(former, filter) {
			added = append(added, &shoalpb.Subscription{Filter: filter, Qos: 2, NoLocal: true})
		}
	}
	if !s.job.Kind.CopiesRetained() || len(added) == 0 {
		return nil
	}
	done := make(chan error, 1)
	s.Link.Subscribe(added, func(_ []bool, err error) { done <- err })
	select {
	case err := <-done:
		if errors.Is(err, session.ErrQuota) || errors.Is(err, session.ErrNoSpace) { // it has to run, to make room
			s.job.log.Warn("a bridge cannot copy the retained messages of its new rules", "err", err)
			return nil
		}
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// ReadRetained reads a page of this cluster's retained messages, as broker.Cluster.Retained does.
func (s *Session) ReadRetained(filter string, from session.RetainedCursor, done func([]*shoalpb.Message, session.RetainedCursor, error)) {
	s.job.node.Retained(filter, from, done)
}
