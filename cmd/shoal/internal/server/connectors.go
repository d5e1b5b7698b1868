package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/watch"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/kinds"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	shoalpb "github.com/shoalmq/shoal/proto"
)

const (
	// memoryPerReservedMessage divides the process's memory into the queue entries that the connectors may have
	// whatever other queues have. An entry takes less than a third of it.
	memoryPerReservedMessage = 256
	// defaultReservedMessages bounds these entries for a connector without max-queued-messages.
	defaultReservedMessages = 2_000_000
	// targetCheckTimeout is how long config check waits for the target of a connector.
	targetCheckTimeout = 15 * time.Second
)

// connectorDefinitions converts the configured connectors. memory is that of the process, 0 if it is unknown.
func connectorDefinitions(c *config.Config, memory int64) (list []connector.Definition, err error) {
	for i := range c.Connectors {
		x := &c.Connectors[i]
		kind, to, err := kinds.New(x)
		if err != nil {
			return nil, fmt.Errorf("connector %s: %w", x.Name, err)
		}
		queue := &shoalpb.QueueLimits{
			Messages: cmp.Or(uint64(x.MaxQueuedMessages), connector.DefaultQueuedMessages), Bytes: cmp.Or(uint64(x.MaxQueuedBytes), connector.DefaultQueuedBytes),
			Policy: queuePolicy(cmp.Or(x.QueueOverflow, c.QueueOverflow)),
		}
		if queue.Reserved = uint64(cmp.Or(x.MaxQueuedMessages, defaultReservedMessages)); memory > 0 {
			queue.Reserved = min(queue.Reserved, uint64(memory)/memoryPerReservedMessage/uint64(len(c.Connectors)))
		}
		list = append(list, connector.Definition{
			Name: x.Name, Topics: x.Filters(), Queue: queue, Bridge: x.MQTT != nil, Hash: x.Hash(), KindName: kind, Kind: to,
			MaxAttempts: x.MaxAttempts, Files: x.Files(), Excluded: x.ExcludeTopics, History: x.History, Start: x.Start,
		})
	}
	return list, nil
}

func readsUser(d connector.Definition) bool { return connector.MappingOf(d.Kind).ReadsUser() }

// openConnectors creates the connectors of the node. They start with their Run.
func (s *Server) openConnectors(memory int64) error {
	list, err := connectorDefinitions(s.config, memory)
	if err != nil {
		return err
	}
	s.connectorMemory, list = memory, append(list, s.env.Connectors...)
	s.broker.SetNamesUsers(slices.ContainsFunc(list, readsUser))
	s.connectors = connector.New(s.node, s.log.With("component", "connector", "node", s.config.NodeID), list)
	return s.api.Registry().Register(s.connectors)
}

// SetConnectors implements config.Running.
func (s *Server) SetConnectors(c *config.Config) error {
	list, err := connectorDefinitions(c, s.connectorMemory)
	if err == nil {
		list = append(list, s.env.Connectors...)
		s.broker.SetNamesUsers(slices.ContainsFunc(list, readsUser))
		s.connectors.Define(list)
	}
	return err
}

// CheckTargets connects to the targets of all connectors at once. Unlike other checks, it contacts other hosts.
func CheckTargets(c *config.Config, _ *slog.Logger, _ *watch.Watcher) error {
	ctx, cancel := context.WithTimeout(context.Background(), targetCheckTimeout)
	defer cancel()
	errs := make([]error, len(c.Connectors))
	var checks sync.WaitGroup
	for i := range c.Connectors {
		kind, to, err := kinds.New(&c.Connectors[i])
		if err != nil { // config has reported it
			continue
		}
		checks.Go(func() {
			if err := to.Check(ctx); err != nil {
				errs[i] = fmt.Errorf("connector %s: %s: %s", c.Connectors[i].Name, kind, target.FullText(err))
			}
		})
	}
	checks.Wait()
	return errors.Join(errs...)
}
