package main

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"sync"
	"syscall"

	"github.com/shoalmq/shoal/cmd/shoal/config"
)

// hangups catches SIGHUP from its first call until the process ends.
var hangups = sync.OnceValue(func() <-chan os.Signal {
	c := make(chan os.Signal, 1) // one reload answers all signals that have come before it
	signal.Notify(c, syscall.SIGHUP)
	return c
})

// reloadOnHangup reloads at each SIGHUP until ctx is done.
func (d *daemon) reloadOnHangup(ctx context.Context, hangups <-chan os.Signal) {
	for {
		select {
		case <-hangups:
			wasReady := d.readiness.listening.Load() // no RELOADING before the first READY
			if wasReady {
				d.notify(fmt.Sprintf("RELOADING=1\nMONOTONIC_USEC=%d", monotonic()))
			}
			d.reload()
			if wasReady {
				d.notify("READY=1")
			}
		case <-ctx.Done():
			return
		}
	}
}

// reload loads the files that have changed, and the configuration.
func (d *daemon) reload() {
	d.log.Info("SIGHUP: reloading the configuration and its files")
	d.watcher.Look()
	if err := d.reloadConfig(); err != nil {
		d.log.Error("cannot load the configuration; the former one stays in use", "error", err)
	}
}

// watchConfig reloads the configuration whenever its file changes, if watch-config is set.
func (d *daemon) watchConfig() error {
	if !d.config.WatchConfig || d.config.File() == "" {
		return nil
	}
	return d.watcher.Add("configuration", []string{d.config.File()}, d.reloadConfig)
}

func watchWarnings(c *config.Config) []string {
	if c.WatchConfig && c.File() == "" {
		return []string{"watch-config has no effect, because there is no configuration file; name one with --config"}
	}
	return nil
}

// reloadConfig reads the configuration again, and applies the keys that can be reloaded. It logs what
// became of each changed key.
func (d *daemon) reloadConfig() error {
	d.reloadMu.Lock()
	defer d.reloadMu.Unlock()
	c, err := d.config.Again()
	if err != nil {
		return err
	}
	result := d.reloader.Reload(c)
	if len(result.Applied) > 0 {
		d.log.Info("applied these changed keys", "keys", result.Applied)
	}
	for _, f := range result.Failed {
		d.log.Error("cannot apply these changed keys; their former values stay in use", "keys", f.Keys, "error", f.Err)
	}
	if len(result.NeedRestart) > 0 {
		d.log.Warn("restart the node to apply these changed keys", "keys", result.NeedRestart)
	}
	if len(result.Fixed) > 0 {
		d.log.Warn("these changed keys have no effect once the node is in a cluster, and with another node-id it would not start again", "keys", result.Fixed)
	}
	return nil
}

// SetLogLevel implements config.Running.
func (d *daemon) SetLogLevel(level slog.Level) { d.log.setLevel(level) }

// SetLimits implements config.Running.
func (d *daemon) SetLimits(c *config.Config) error {
	limits := admissionConfig(c)
	limits.ConnectRate = d.config.ConnectRate // it cannot be reloaded
	d.broker.SetLimits(limits)
	d.log.Info("limits changed: they apply to new connections")
	return d.SetConnectors(c) // they inherit queue-overflow
}
