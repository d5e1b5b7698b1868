package server

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/filewatch"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
	"github.com/shoalmq/shoal/cmd/shoal/internal/system"
	"github.com/shoalmq/shoal/storage"
)

const (
	// retryTime is how often a check that has failed is repeated although no file has changed.
	retryTime = 10 * time.Second
	// replaceTime is how long files may be wrong without a report: a certificate and its key are copied one after the
	// other. With the intervals of this check and of health, a report still comes within a minute.
	replaceTime = 30 * time.Second
	// maxStartErrorBytes bounds the error, because all nodes ask for it every few seconds.
	maxStartErrorBytes = 1000
)

// nextStart finds out whether the node would start with its files as they are now. It runs the checks of
// "config check --offline" when a path of the configuration has changed, and until they pass again. mu guards
// the fields below it, except reported.
type nextStart struct {
	started *config.Config
	log     *slog.Logger
	// expiries returns when the certificates in use end, by file.
	expiries func() map[string]time.Time
	listen   func(hostport string) (net.Listener, error)

	mu        sync.Mutex
	isRunning bool
	// disk is the ID of the data directory that the node uses.
	disk string
	// good and goodFiles are the last configuration and files that have passed. latest is the last configuration
	// that could be read.
	good, latest *config.Config
	goodFiles    fileStates
	// failing is the result of the last check, failingFiles what it has seen, and checked its time.
	checked      time.Time
	failing      health.StartFailure
	failingFiles fileStates

	reported atomic.Pointer[health.StartFailure]
}

// newNextStart must be called before the node reads the files that c names.
func newNextStart(c *config.Config, log *slog.Logger, expiries func() map[string]time.Time, listen func(string) (net.Listener, error)) *nextStart {
	n := &nextStart{started: c, log: log, expiries: expiries, listen: listen, good: c, latest: c}
	n.goodFiles = n.look()
	delete(n.goodFiles, c.File()) // it may have changed since it was read
	return n
}

// failure returns why the node would not start, or the zero value.
func (n *nextStart) failure() (f health.StartFailure) {
	if reported := n.reported.Load(); reported != nil {
		return *reported
	}
	return f
}

// run must be called after the node has opened its data directory.
func (n *nextStart) run(ctx context.Context) {
	id, _ := storage.ReadIdentity(n.started.DataDir) // checkData reports the error
	n.mu.Lock()
	n.disk, n.isRunning = id.DiskID, true
	n.mu.Unlock()
	task.Every(ctx, filewatch.Every, n.update)
}

// checkNow returns why the node would not start, or "". It does not wait for replaceTime: whoever asks has just edited
// the files, and is about to restart the node.
func (n *nextStart) checkNow() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	if files := n.look(); n.isRunning && !files[n.started.File()].isPipe() {
		n.record(n.check(files), files)
	}
	if n.failing.Error == "" {
		if err := n.checkAddresses(); err != nil {
			return err.Error()
		}
	}
	return n.failing.Error
}

// checkAddresses listens for a moment at each TCP address that has changed. It runs only on request, because it could take
// a port from a program that is starting.
func (n *nextStart) checkAddresses() error {
	before, next := tcpAddresses(n.started), tcpAddresses(n.latest)
	ownPorts := map[string]bool{}
	for address := range before {
		_, port, _ := net.SplitHostPort(address)
		ownPorts[port] = true
	}
	for _, address := range slices.Sorted(maps.Keys(next)) {
		host, port, err := net.SplitHostPort(address)
		if err != nil || before[address] != "" {
			continue
		}
		if ownPorts[port] { // the node frees it when it stops, so only the host is in doubt
			port = "0"
		}
		l, err := n.listen(net.JoinHostPort(host, port))
		if op, ok := errors.AsType[*net.OpError](err); ok {
			err = op.Err
		}
		if err != nil {
			return fmt.Errorf("%s: cannot listen at %s: %w", next[address], address, err)
		}
		_ = l.Close()
	}
	return nil
}

// tcpAddresses returns what listens at each address. The empty address stands for what is turned off.
func tcpAddresses(c *config.Config) map[string]string {
	all := map[string]string{c.HTTPAddr: "http-addr", c.GossipAddr: "gossip-addr", c.RPCAddr: "rpc-addr"}
	for i := range c.AllListeners {
		l := &c.AllListeners[i]
		if network, address := l.Endpoint(); network == "tcp" {
			all[address] = "listener " + l.Name
		}
	}
	return all
}

func (n *nextStart) update() {
	n.mu.Lock()
	defer n.mu.Unlock()
	files := n.look()
	isDue := !files.equal(n.goodFiles) || n.checkData() != nil
	if n.failing.Error != "" {
		isDue = !files.equal(n.failingFiles) || time.Since(n.checked) >= retryTime
	}
	if isDue && !files[n.started.File()].isPipe() {
		n.record(n.check(files), files)
	}
	switch failure := n.failing; {
	case failure.Error == "":
		if n.reported.Swap(nil) != nil {
			n.log.Info("this node would start again")
		}
	case time.Since(failure.Since) >= replaceTime:
		if n.reported.Swap(&failure) == nil {
			n.log.Warn("this node would not start again: correct the file before it restarts", "error", failure.Error)
		}
	}
}

// record keeps the result of a check. While somebody writes a file and its error changes, replaceTime begins anew.
func (n *nextStart) record(err error, files fileStates) {
	if n.checked = time.Now(); err == nil {
		n.failing = health.StartFailure{}
		return
	}
	text := strings.ReplaceAll(cli.Plain(err), "\n", "; ")
	if len(text) > maxStartErrorBytes {
		text = strings.ToValidUTF8(text[:maxStartErrorBytes], "") + "…"
	}
	isBeingWritten := text != n.failing.Error && !files.equal(n.failingFiles)
	if n.failing.Error == "" || isBeingWritten && n.reported.Load() == nil {
		n.failing.Since = n.checked
	}
	n.failing.Error, n.failingFiles = text, files
}

// check returns the first error that a start would find. files are the states from before the call, so that a change
// meanwhile causes another check.
func (n *nextStart) check(files fileStates) error {
	c, err := n.started.Again()
	if err != nil {
		return err
	}
	if n.latest = c; slices.ContainsFunc(slices.Collect(maps.Values(n.look())), fileState.isPipe) {
		return nil
	}
	isSame := len(c.Differs(n.good)) == 0 // otherwise a file may have another purpose now
	w := filewatch.NewChecker(func(paths []string) bool {
		return isSame && !slices.ContainsFunc(paths, func(path string) bool {
			state, isKnown := files[path]
			return !isKnown || !state.equal(n.goodFiles[path])
		})
	})
	for _, check := range slices.Concat(FileChecks, DiskChecks) {
		if err := check(c, slog.New(slog.DiscardHandler), w); err != nil {
			return err
		}
	}
	if err := n.checkData(); err != nil {
		return err
	}
	n.good, n.goodFiles = c, files
	return nil
}

// checkData returns an error if a start would not find the node's data. The key may name another directory
// by now, and a start takes an empty one for that of a new node.
func (n *nextStart) checkData() error {
	dir := n.latest.DataDir
	id, err := storage.ReadIdentity(dir)
	if errors.Is(err, fs.ErrNotExist) || err == nil && id.DiskID != n.disk {
		return fmt.Errorf("data-dir: %s does not have this node's data, so a node without them would start: correct the key", dir)
	}
	if err == nil {
		err = storage.Check(dir, storage.Options{NodeID: id.NodeID})
	}
	if err != nil {
		return fmt.Errorf("data-dir: %w", err)
	}
	return nil
}

// fileState is what can be known about a path without reading it.
type fileState struct {
	info       fs.FileInfo // nil if it is missing, or if the node writes there
	mode       fs.FileMode
	isAllowed  bool // the node may read it, or write there
	hasExpired bool
}

type fileStates map[string]fileState

// look returns the states of the latest configuration's paths.
func (n *nextStart) look() fileStates {
	read, written := config.Paths(n.latest)
	all, expiries := fileStates{}, n.expiries()
	for _, place := range written {
		for _, path := range []string{place, filepath.Dir(place)} {
			if info, err := os.Stat(path); err == nil {
				all[path] = fileState{mode: info.Mode(), isAllowed: system.MayWrite(path) == nil}
			}
		}
	}
	for _, path := range read {
		var state fileState
		if info, err := os.Stat(path); err == nil {
			end, hasCertificate := expiries[path]
			state = fileState{info, info.Mode(), system.MayRead(path) == nil, hasCertificate && time.Now().After(end)}
		}
		all[path] = state
	}
	return all
}

func (a fileState) equal(b fileState) bool {
	if a.info != nil && b.info != nil && os.SameFile(a.info, b.info) && a.info.Size() == b.info.Size() && a.info.ModTime().Equal(b.info.ModTime()) {
		a.info, b.info = nil, nil
	}
	return a == b
}

func (all fileStates) equal(other fileStates) bool {
	return maps.EqualFunc(all, other, fileState.equal)
}

// isPipe reports whether the file can be read only once, so that nothing is known about the next start.
func (a fileState) isPipe() bool { return a.info != nil && a.mode&fs.ModeNamedPipe != 0 }
