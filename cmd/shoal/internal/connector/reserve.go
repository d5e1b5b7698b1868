package connector

import (
	"context"

	"google.golang.org/protobuf/proto"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// The reserve of a connector's queue is a share of the node's memory, so it changes whenever another connector comes or
// goes. This file passes that on without ending the connection to the target.

// withReserve returns a copy of limits, which may be nil.
func withReserve(limits *shoalpb.QueueLimits, messages uint64) *shoalpb.QueueLimits {
	if limits = proto.CloneOf(limits); limits != nil {
		limits.Reserved = messages
	}
	return limits
}

// fits reports whether the job can go on with another Definition of its connector.
func (j *job) fits(d Definition) bool {
	return j.Hash == d.Hash && proto.Equal(j.Queue, withReserve(d.Queue, j.Queue.GetReserved()))
}

func (j *job) setReserve(messages uint64) {
	j.reserve.Store(messages)
	j.reserveChanged.Set()
}

// followReserve keeps the reserve of a session up to date until ctx ends. After an error, open the session again.
func (j *job) followReserve(ctx context.Context, s *Session) error {
	for inForce := s.firstReserve; ; {
		if now := j.reserve.Load(); now != inForce {
			err := s.change(ctx, &shoalpb.ConnectorCommand{Action: shoalpb.ConnectorCommand_ACTION_RESERVE, Limits: &shoalpb.QueueLimits{Reserved: now}})
			if inForce = now; err != nil {
				return err
			}
		}
		select {
		case <-j.reserveChanged:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
