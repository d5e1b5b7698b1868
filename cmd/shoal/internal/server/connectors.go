package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/filewatch"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/defined"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/kinds"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	"github.com/shoalmq/shoal/cmd/shoal/internal/limits"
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

// connectorSources has what the connectors of a node are made of. mu guards all but memory.
type connectorSources struct {
	// memory is the limit at the start, 0 if it is unknown. A later change would restart all connectors.
	memory int64

	mu        sync.Mutex
	config    *config.Config // the one in force
	inCluster []defined.Connector
	revision  uint64 // the RulesRevision at which inCluster was read
}

// openConnectors creates the connectors of the node. They start with their Run.
func (s *Server) openConnectors(memory int64) error {
	log := s.log.With("component", "connector", "node", s.config.NodeID)
	s.sources.memory, s.connectors = memory, connector.New(s.node, log, s.config.DataDir, nil)
	s.connectors.Expiry, s.connectors.AllowControlCharacters = &s.expiryLimits, s.config.AllowControlCharacters
	s.defined = &defined.Service{Manager: s.connectors, Node: s.node, Log: log, NewKind: kinds.New, MaxRowsBytes: rowsMemory(memory)}
	s.defined.QueueOf = func(x *config.Connector) *shoalpb.QueueLimits { return queueOf(x, s.limitsConfig.Load()) }
	if s.env.NewKind != nil {
		s.defined.NewKind = s.env.NewKind
	}
	if err := s.SetConnectors(s.config); err != nil {
		return err
	}
	watchKeyring(s.config, log, s.watcher, s.setKeyring)
	return s.api.Registry().Register(s.connectors)
}

// watchKeyring calls set with the keys of secrets-key-file, now and whenever they change. A node runs without them.
func watchKeyring(c *config.Config, log *slog.Logger, w *filewatch.Watcher, set func(*defined.Keyring)) {
	if c.SecretsKeyFile == "" {
		return
	}
	isFirst := true
	_ = w.Add("secrets-key-file", []string{c.SecretsKeyFile}, func() error { // the first call does not fail
		k := defined.ReadKeyring(c.SecretsKeyFile)
		if k.Err != nil && !isFirst {
			return k.Err
		} else if k.Err != nil {
			log.Warn("stored connectors with encrypted secrets cannot run on this node", "err", k.Err, "remedy", "copy the file from another node, or from where you keep it")
		}
		isFirst = false
		set(k)
		return nil
	})
}

func checkKeyring(c *config.Config, log *slog.Logger, w *filewatch.Watcher) error {
	watchKeyring(c, log, w, func(*defined.Keyring) {})
	return nil
}

// setKeyring decrypts the definitions again.
func (s *Server) setKeyring(k *defined.Keyring) {
	s.sources.mu.Lock()
	defer s.sources.mu.Unlock()
	if s.defined.Keys.Store(k); s.sources.revision > 0 {
		s.loadDefinitions(s.node.Users())
	}
}

// SetConnectors implements config.Running.
func (s *Server) SetConnectors(c *config.Config) error {
	s.sources.mu.Lock()
	defer s.sources.mu.Unlock()
	return s.defineConnectors(c)
}

// defineConnectors puts the connectors of c and of the cluster in force. The caller holds sources.mu.
func (s *Server) defineConnectors(c *config.Config) error {
	list, err := connectorDefinitions(s.defined, c, s.sources.inCluster, s.sources.memory)
	if err != nil {
		return err
	}
	for _, d := range list {
		if d.Clashes {
			s.defined.Log.Warn("a connector is defined both in the cluster and in this node's file; the node uses its file", "connector", d.Name, "remedy", connector.ClashRemedy(d.Name))
		}
	}
	s.sources.config, list = c, append(list, s.env.Connectors...)
	s.broker.SetNamesUsers(slices.ContainsFunc(list, readsUser))
	s.connectors.Define(list)
	return nil
}

// connectorDefinitions joins the connectors of c and those of the cluster. Of two with one name, that of c counts.
func connectorDefinitions(s *defined.Service, c *config.Config, inCluster []defined.Connector, memory int64) (list []connector.Definition, err error) {
	for i := range c.Connectors {
		x := &c.Connectors[i]
		d, err := s.Definition(x)
		if err != nil {
			return nil, fmt.Errorf("connector %s: %w", x.Name, err)
		}
		d.Hash, d.Files, d.Queue = x.Hash(), x.Files(), queueOf(x, c)
		list = append(list, d)
	}
	for _, x := range inCluster {
		if i := slices.IndexFunc(list, func(d connector.Definition) bool { return d.Name == x.Name }); i >= 0 {
			list[i].Clashes = true
			continue
		}
		x.Queue = queueOf(x.Keys, c)
		list = append(list, x.Definition)
	}
	if memory > 0 {
		for _, d := range list {
			d.Queue.Reserved = min(d.Queue.Reserved, uint64(memory)/memoryPerReservedMessage/uint64(len(list)))
		}
	}
	return list, nil
}

func queueOf(x *config.Connector, c *config.Config) *shoalpb.QueueLimits {
	return &shoalpb.QueueLimits{
		Messages: cmp.Or(uint64(x.MaxQueuedMessages), connector.DefaultQueuedMessages), Bytes: cmp.Or(uint64(x.MaxQueuedBytes), connector.DefaultQueuedBytes),
		Policy: cmp.Or(limits.QueuePolicies[x.QueueOverflow], nodePolicy(c)), Reserved: uint64(cmp.Or(x.MaxQueuedMessages, defaultReservedMessages)),
	}
}

func readsUser(d connector.Definition) bool { return connector.MappingOf(d.Kind).ReadsUser() }

// followDefinitions keeps the cluster's connectors in force until ctx ends. It begins with the first lease: before that
// the node replays its log, and would run connectors that were removed long ago.
func (s *Server) followDefinitions(ctx context.Context) {
	if _, err := s.node.CurrentUsers(ctx); err != nil {
		return
	}
	for {
		changed := s.node.UsersChanged()
		s.readDefinitions(s.node.Users())
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

func (s *Server) readDefinitions(all *directory.Users) {
	s.sources.mu.Lock()
	defer s.sources.mu.Unlock()
	if all.RulesRevision() > s.sources.revision {
		s.loadDefinitions(all)
	}
}

// loadDefinitions puts the connectors of the cluster in force. The caller holds sources.mu.
func (s *Server) loadDefinitions(all *directory.Users) {
	list := s.defined.Load(all, s.sources.inCluster)
	isSame := slices.EqualFunc(list, s.sources.inCluster, func(a, b defined.Connector) bool { return a.Keys == b.Keys })
	if s.sources.revision, s.sources.inCluster = all.RulesRevision(), list; !isSame {
		_ = s.defineConnectors(s.sources.config) // it has accepted this configuration before
	}
}

// connectorsStarting returns an error while a ready node should keep its first clients out, because a connector may miss
// their messages or their user names.
func (s *Server) connectorsStarting() error {
	all, certain := s.node.CertainUsers()
	if !certain {
		return errors.New("reading the definitions of connectors")
	}
	s.readDefinitions(all)
	return s.connectors.Starting()
}

// CheckTargetFiles is the part of CheckTargets that contacts no host: it reads the text files of connectors. A file that is
// missing is no error here, because a connector waits for it.
func CheckTargetFiles(c *config.Config, _ *slog.Logger, _ *filewatch.Watcher) error {
	var errs []error
	for i := range c.Connectors {
		for _, key := range config.FileKeys(&c.Connectors[i]) {
			if info, err := os.Stat(*key.Path); key.IsPEM() || err != nil || !info.Mode().IsRegular() {
				continue
			}
			if _, err := filewatch.ReadText(*key.Path); err != nil {
				errs = append(errs, fmt.Errorf("connector %s: %s: %w", c.Connectors[i].Name, key.Name, err))
			}
		}
	}
	return errors.Join(errs...)
}

// CheckTargets connects to the targets of all connectors at once. Unlike other checks, it contacts other hosts.
func CheckTargets(c *config.Config, _ *slog.Logger, _ *filewatch.Watcher) error {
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
