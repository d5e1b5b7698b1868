package server

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/system"
)

// reloadOnHangup reloads at each SIGHUP until ctx is done.
func (s *Server) reloadOnHangup(ctx context.Context) {
	for {
		select {
		case <-s.env.Hangups:
			wasReady := s.readiness.listening.Load() // no RELOADING before the first READY
			if wasReady {
				s.notify(fmt.Sprintf("RELOADING=1\nMONOTONIC_USEC=%d", system.Monotonic()))
			}
			s.reload()
			if wasReady {
				s.notify("READY=1")
			}
		case <-ctx.Done():
			return
		}
	}
}

// reload loads the files that have changed, and the configuration.
func (s *Server) reload() {
	s.log.Info("SIGHUP: reloading the configuration and its files")
	s.watcher.Look()
	s.connectors.ReloadFiles()
	if err := s.reloadConfig(); err != nil {
		s.log.Error("cannot load the configuration; the former one stays in use", "error", err)
	}
}

// watchConfig reloads the configuration whenever its file changes, if watch-config is set.
func (s *Server) watchConfig() error {
	if !s.config.WatchConfig || s.config.File() == "" {
		return nil
	}
	return s.watcher.Add("configuration", []string{s.config.File()}, s.reloadConfig)
}

func watchWarnings(c *config.Config) []string {
	if c.WatchConfig && c.File() == "" {
		return []string{"watch-config has no effect, because there is no configuration file; name one with --config"}
	}
	return nil
}

// reloadConfig reads the configuration again, and applies the keys that can be reloaded. It logs what
// became of each changed key.
func (s *Server) reloadConfig() error {
	s.reloadMu.Lock()
	defer s.reloadMu.Unlock()
	c, err := s.config.Again()
	if err != nil {
		return err
	}
	result := s.reloader.Reload(c)
	if len(result.Applied) > 0 {
		s.log.Info("applied these changed keys", "keys", result.Applied)
	}
	for _, f := range result.Failed {
		s.log.Error("cannot apply these changed keys; their former values stay in use", "keys", f.Keys, "error", f.Err)
	}
	if len(result.NeedRestart) > 0 {
		s.log.Warn("restart the node to apply these changed keys", "keys", result.NeedRestart)
	}
	if len(result.Fixed) > 0 {
		s.log.Warn("these changed keys have no effect once the node is in a cluster, and with another node-id it would not start again", "keys", result.Fixed)
	}
	return nil
}

// SetLogLevel implements config.Running.
func (s *Server) SetLogLevel(level slog.Level) { s.log.setLevel(level) }

// SetLimits implements config.Running.
func (s *Server) SetLimits(c *config.Config) error {
	limits := admissionConfig(c)
	limits.ConnectRate = s.config.ConnectRate // it cannot be reloaded
	s.broker.SetLimits(limits)
	s.node.SetAutoPolicy(hasAutoPolicy(c))
	s.expiryLimits.Set(c.MessageExpiry)
	s.limitsConfig.Store(c)
	s.log.Info("limits changed: they apply to new connections, and rates to all")
	return s.SetConnectors(c) // they inherit queue-overflow
}
