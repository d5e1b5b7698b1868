package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/shoalmq/shoal/broker"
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
			told := d.readiness.listening.Load() // no RELOADING before the first READY
			if told {
				d.notify(fmt.Sprintf("RELOADING=1\nMONOTONIC_USEC=%d", monotonic()))
			}
			d.reload()
			if told {
				d.notify("READY=1")
			}
		case <-ctx.Done():
			return
		}
	}
}

// reload loads the files that have changed, and reads the configuration again. Of the
// configuration it applies the keys that config.OnReload marks: log-level, and the limits of
// clients, which hold for new connections. It logs which other keys have changed.
func (d *daemon) reload() {
	d.log.Info("SIGHUP: reading files again")
	d.watcher.Look()
	c, err := d.config.Again()
	if err != nil {
		d.log.Error("cannot load the configuration; the former one stays in use", "error", err)
		return
	}
	d.log.setLevel(c.LogLevel)
	isApplied := func(key string) bool { return config.ChangeOf(key) == config.OnReload }
	if i := slices.IndexFunc(d.latest.Load().Differs(c), func(key string) bool { return isApplied(key) && key != "log-level" }); i >= 0 {
		var limits broker.Config
		bound(&limits, c)
		d.broker.SetLimits(limits.Config)
		d.log.Info("limits changed: they hold for new connections")
	}
	d.latest.Store(c)
	var later, never []string
	for _, key := range d.config.Differs(c) {
		switch config.ChangeOf(key) {
		case config.OnRestart:
			later = append(later, key)
		case config.Never:
			never = append(never, key)
		}
	}
	if len(later) > 0 {
		d.log.Warn("restart the node to apply these changed keys", "keys", later)
	}
	if len(never) > 0 {
		d.log.Warn("these changed keys have no effect once the node is in a cluster, and with another node-id it would not start again", "keys", never)
	}
}

// settings returns the effective configuration: that with which the node began, and what has
// changed since.
func (d *daemon) settings() map[string]string {
	values := d.config.Values()
	for name, value := range d.latest.Load().Values() {
		if config.ChangeOf(name) == config.OnReload {
			values[name] = value
		}
	}
	values["log-level"] = strings.ToLower(d.log.level.Level().String())
	return values
}

// notifyTimeout limits the wait for a service manager that does not read.
const notifyTimeout = time.Second

// notify reports the state of the node to systemd, or to another service manager that has
// started the process and listens: sd_notify(3).
func (d *daemon) notify(state string) {
	path := os.Getenv("NOTIFY_SOCKET")
	if path == "" {
		return
	}
	c, err := net.Dial("unixgram", path)
	if err == nil {
		_ = c.SetWriteDeadline(time.Now().Add(notifyTimeout))
		_, err = c.Write([]byte(state))
		_ = c.Close()
	}
	if err != nil {
		d.log.Warn("cannot report this node's state to the service manager", "socket", path, "error", err)
	}
}
