package server

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/filewatch"
	"github.com/shoalmq/shoal/broker/listener"
	"github.com/shoalmq/shoal/cluster/trust"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/system"
	"github.com/shoalmq/shoal/storage"
)

// Check examines one part of a configuration with the code that serve runs for it. It opens no
// port, contacts nobody and changes no file. It returns all errors that it finds, joined, and logs
// warnings as serve does. The configuration may be incomplete: see config.LoadPartly.
type Check func(c *config.Config, log *slog.Logger, w *filewatch.Watcher) error

// FileChecks read the files that the configuration names, for config check and nextStart. A new part of the
// node that reads files adds its check here, and its warnings to warningChecks.
var FileChecks = []Check{checkListeners, checkHTTP, checkAccessControl, checkTrust, checkKeyring, checkTracing}

// DiskChecks look at what the node writes to. Their result depends on the user who runs them.
var DiskChecks = []Check{checkDataDir, checkOutputs}

func checkListeners(c *config.Config, _ *slog.Logger, w *filewatch.Watcher) error {
	var errs []error
	for i := range c.AllListeners {
		if l := &c.AllListeners[i]; l.TLS == nil || l.TLS.Cert != "" && l.TLS.Key != "" { // config reports a missing one
			errs = append(errs, listener.Check(listenerConfig(l, w)))
		}
	}
	return errors.Join(errs...)
}

func checkHTTP(c *config.Config, log *slog.Logger, w *filewatch.Watcher) error {
	if c.HTTPAddr == "" {
		return nil
	}
	l := new(httpListener)
	defer l.closeJWT()
	return l.readFiles(c, log, w, new(Env))
}

func checkAccessControl(c *config.Config, log *slog.Logger, w *filewatch.Watcher) error {
	g, err := openAccessControl(c, log, w, new(Env), new(broker.Config))
	if err == nil {
		g.close()
	}
	return err
}

func checkTrust(c *config.Config, log *slog.Logger, w *filewatch.Watcher) error {
	t := trustConfig(c, w)
	if slices.Contains([]string{t.CAFile, t.CertFile, t.KeyFile, t.GossipKeyFile}, "") {
		return nil // TLS between nodes is off, or config reports the missing file
	}
	t.Host, t.Log = c.AdvertiseHost, log
	_, err := trust.Open(t)
	return err
}

// checkTracing reads OpenTelemetry's variables and files. A tracer without spans sends nothing.
func checkTracing(c *config.Config, log *slog.Logger, _ *filewatch.Watcher) error {
	s := &Server{config: c}
	err := s.openTracer(&broker.Config{Log: log})
	if s.tracer != nil {
		s.tracer.Close()
	}
	return err
}

func checkDataDir(c *config.Config, _ *slog.Logger, _ *filewatch.Watcher) error {
	err := writableTree(c.DataDir)
	if err == nil && c.NodeID != "" {
		err = storage.Check(c.DataDir, storage.Options{NodeID: c.NodeID, MayRename: true})
	}
	if err != nil {
		return fmt.Errorf("data-dir: %w", err)
	}
	return nil
}

// checkOutputs checks the places of the audit log and of Unix sockets.
func checkOutputs(c *config.Config, _ *slog.Logger, _ *filewatch.Watcher) error {
	var errs []error
	checkPath := func(key, path string) {
		if err := writable(path); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", key, err))
		}
	}
	checkSocketDir := func(key, path string) {
		dir := filepath.Dir(path)
		if path != "" && path[0] != '@' && dir != filepath.Clean(c.DataDir) { // @ begins the name of an abstract socket
			checkPath(key, dir)
		}
	}
	if _, err := os.Stat(c.HTTPAuditFile); c.HTTPAddr != "" && err == nil {
		checkPath("http-audit-file", c.HTTPAuditFile)
	} else if c.HTTPAddr != "" && c.HTTPAuditFile != "" {
		checkPath("http-audit-file", filepath.Dir(c.HTTPAuditFile))
	}
	checkSocketDir("fencing-socket", c.FencingSocket)
	for i := range c.AllListeners {
		if network, path := c.AllListeners[i].Endpoint(); network == "unix" {
			checkSocketDir("listener "+c.AllListeners[i].Name, path)
		}
	}
	return errors.Join(errs...)
}

// writableTree checks a directory and its contents. If it does not exist, it checks the nearest parent that does.
func writableTree(dir string) error {
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		for errors.Is(err, fs.ErrNotExist) && dir != filepath.Dir(dir) {
			dir = filepath.Dir(dir)
			_, err = os.Stat(dir)
		}
		return writable(dir)
	}
	return filepath.WalkDir(dir+string(filepath.Separator), func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Name() == "lost+found" {
			return fs.SkipDir
		}
		if err == nil && (entry.IsDir() || entry.Type().IsRegular()) {
			err = writable(path)
		}
		if errors.Is(err, fs.ErrNotExist) { // a running node has removed it
			return nil
		}
		return err
	})
}

func writable(path string) error {
	err := system.MayWrite(path)
	switch {
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("user %d cannot write to %s: %w; change its owner, or check as the user of the node", os.Getuid(), path, err)
	case err != nil:
		return fmt.Errorf("cannot write to %s: %w", path, err)
	}
	return nil
}
