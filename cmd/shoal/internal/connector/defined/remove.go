package defined

import (
	"context"
	"errors"
	"fmt"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Remove is Manager.Remove, and also removes a connector that is defined in the cluster. If a file defines it too, the
// queue stays.
func (s *Service) Remove(ctx context.Context, name string, force bool) (connector.Status, error) {
	all, err := s.all(ctx)
	if err != nil {
		return connector.Status{}, err
	} else if all.Connector(name) == nil {
		return s.Manager.Remove(ctx, name, force)
	}
	return s.remove(ctx, name, force, func(*shoalpb.StoredConnector) error { return nil })
}

// removal is what the removal of a stored connector would do.
type removal struct {
	connector.Status
	// endsQueue: no node's file keeps the connector. isCounted: the messages in Status are up to date.
	endsQueue, isCounted bool
}

func (r *removal) needsForce() bool { return r.endsQueue && (!r.isCounted || r.Queued+r.SetAside > 0) }

func (s *Service) planRemoval(ctx context.Context, name string) (r removal, err error) {
	r.Status, err = s.Status(ctx, name)
	if errors.As(err, new(connector.NotFound)) { // it has no queue, and no node can run it
		return removal{connector.Status{Name: name, State: connector.Waiting}, true, true}, nil
	} else if err == nil {
		r.endsQueue, r.isCounted = s.InFiles(ctx)[name] == nil, r.Node != "" && s.Recount(ctx, &r.Status) == nil
	}
	return r, err
}

// remove removes a stored connector, unless check refuses its record. The name of an apply that manages it stays until the
// queue has gone too, so that the next apply completes a removal that was cut short.
func (s *Service) remove(ctx context.Context, name string, force bool, check func(now *shoalpb.StoredConnector) error) (connector.Status, error) {
	r, err := s.planRemoval(ctx, name)
	switch {
	case err != nil:
		return r.Status, err
	case r.needsForce() && !force && !r.isCounted:
		return r.Status, connector.Conflictf("it is not known whether connector %s has messages: try again later, or delete them with --force", name)
	case r.needsForce() && !force:
		return r.Status, connector.Conflictf("connector %s has %d queued messages and %d that are set aside: wait until they are written, or delete them with --force", name, r.Queued, r.SetAside)
	}
	err = s.change(ctx, name, func(now *shoalpb.StoredConnector) (*shoalpb.StoredConnector, error) {
		return &shoalpb.StoredConnector{Name: name, ManagedBy: now.GetManagedBy()}, check(now)
	})
	if err != nil {
		return r.Status, err
	}
	if r.endsQueue {
		if err := s.End(ctx, &r.Status); err != nil && !errors.As(err, new(connector.NotFound)) {
			return r.Status, fmt.Errorf("the definition is removed, but maybe not the queue; repeat this: %w", err)
		}
	}
	return r.Status, s.change(ctx, name, func(now *shoalpb.StoredConnector) (*shoalpb.StoredConnector, error) {
		if now == nil || len(now.Definition) > 0 { // or somebody has added it again
			return nil, nil
		}
		return &shoalpb.StoredConnector{Name: name}, nil
	})
}
