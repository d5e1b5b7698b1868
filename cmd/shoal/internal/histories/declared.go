package histories

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

const (
	// declareTimeout bounds an attempt to declare all histories, and so how long a node keeps its first clients out.
	declareTimeout = 10 * time.Second
	readyInterval  = 50 * time.Millisecond
	retryInterval  = time.Second
)

// declarations are the histories in the node's configuration.
type declarations struct {
	list    atomic.Pointer[[]Definition]
	changed task.Signal
	tried   atomic.Bool // the first attempt is over
}

func (d *declarations) has(name string) bool {
	return slices.ContainsFunc(*d.list.Load(), func(x Definition) bool { return x.Name == name })
}

// Declare replaces the histories of the node's configuration. One that is left out stays in the cluster.
func (s *Service) Declare(list []Definition) {
	s.declared.list.Store(&list)
	s.declared.changed.Set()
}

// Starting returns an error while a ready node should keep its first clients out, because a history may miss their messages.
func (s *Service) Starting() error {
	if len(*s.declared.list.Load()) > 0 && !s.declared.tried.Load() {
		return errors.New("adding the histories of the configuration")
	}
	return nil
}

// Run puts declared histories in force, until ctx ends.
func (s *Service) Run(ctx context.Context) {
	for {
		select {
		case <-s.declared.changed:
			s.declareUntilDone(ctx)
		case <-ctx.Done():
			return
		}
	}
}

func (s *Service) declareUntilDone(ctx context.Context) {
	for logged := false; ctx.Err() == nil && len(*s.declared.list.Load()) > 0; task.Pause(ctx, readyInterval) {
		if s.node.Ready() != nil {
			continue
		}
		err := s.declareAll(ctx)
		if s.declared.tried.Store(true); err == nil || ctx.Err() != nil {
			return
		}
		if !logged {
			logged = true
			s.log.Warn("a history of the configuration is not in force yet; trying again", "reason", err)
		}
		task.Pause(ctx, retryInterval)
	}
}

func (s *Service) declareAll(parent context.Context) (err error) {
	ctx, cancel := context.WithTimeout(parent, declareTimeout)
	defer cancel()
	for _, d := range *s.declared.list.Load() {
		err = errors.Join(err, s.commit(ctx, shoalpb.HistoryCommand_ACTION_DECLARE, d.row()))
	}
	return err
}
