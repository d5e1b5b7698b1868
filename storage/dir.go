package storage

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/shoalmq/shoal/storage/durable"
	"github.com/shoalmq/shoal/storage/internal/partfile"
)

// Options of a data directory.
type Options struct {
	// NodeID is the node's stable name, required.
	NodeID string
	// MayRename lets NodeID replace the name of a directory that is unbound (Identity.IsUnbound).
	MayRename bool
	// Salvage opens a directory although a failed write or a node has marked it as bad, if Verify finds nothing else.
	// BeginRecovery removes the mark.
	Salvage bool
	// ReserveBytes is the minimum size of the log file. OpenLog reserves the space.
	ReserveBytes int64
	// SpareBytes is the disk space that must stay free while a copy of a state is sent or received.
	// All other writes need that space more.
	SpareBytes uint64
	// OnFatal is called once, with the error that all later writes get. The cause is the
	// first write or fsync that fails, or the first damaged row that is read. OnFatal must
	// not block and must not call this package. May be nil.
	OnFatal func(error)
	// Logger logs state changes; nil logs nothing.
	Logger *slog.Logger
	// OpenFile opens the files for writing; nil means os.OpenFile. Tests use it to get hold
	// of a file and break it.
	OpenFile func(name string, flag int, perm os.FileMode) (*os.File, error)
	// BeforeSync is called before each transaction of a file is made durable; may be nil.
	// Tests use it to simulate a slow or hanging disk.
	BeforeSync func(file string)

	// step is called between two steps that a crash may separate. Tests crash there.
	step func(name string)
	// segmentBytes lets tests replace the constants segmentBytes and logSlackBytes by one small value;
	// 0 keeps them.
	segmentBytes int64
}

// Dir is an open, locked data directory.
type Dir struct {
	path   string
	opt    Options
	log    *slog.Logger
	lock   *os.File
	place  *durable.Place
	health *durable.Health
	disk   string // the disk id, which never changes
	codec  func() *partfile.Codec
	// isRaised says that the identity has partsFormat. The committer reads it, and must not wait for mu.
	isRaised atomic.Bool

	mu        sync.Mutex
	id        Identity
	openFiles map[string]io.Closer // open files, by name
	closed    bool
}

// Open opens the data directory at path for the node, and creates it if it does not exist. It
// fails without changing anything if another process uses the directory (ErrLocked), if it
// belongs to another node (ErrOtherNode), if a newer program wrote it (ErrNewerFormat), or if
// it cannot be trusted (*BadDiskError).
func Open(path string, o Options) (*Dir, error) {
	if o.NodeID == "" {
		return nil, errors.New("open data directory: no node id")
	}
	if o.OpenFile == nil {
		o.OpenFile = os.OpenFile
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.step == nil {
		o.step = func(string) {}
	}
	if err := durable.MakeDir(path); err != nil {
		return nil, fmt.Errorf("make data directory: %w", err)
	}
	lock, err := durable.Lock(path, true)
	if err != nil {
		return nil, err
	}
	at, err := durable.OpenPlace(path)
	if err != nil {
		_ = lock.Close()
		return nil, fmt.Errorf("open data directory: %w", err)
	}
	d := &Dir{
		path: path, opt: o, log: o.Logger.With("component", "storage"), lock: lock, place: at,
		health:    durable.NewHealth(path, o.OnFatal, o.BeforeSync),
		codec:     sync.OnceValue(partfile.NewCodec),
		openFiles: make(map[string]io.Closer),
	}
	d.opt.OpenFile = d.inPlace(o.OpenFile)
	if err := d.load(); err != nil {
		_, _ = at.Close(), lock.Close()
		return nil, fmt.Errorf("open data directory: %w", err)
	}
	at.Require(identityName)
	durable.WritePid(lock)
	return d, nil
}

// load reads the identity. For an empty directory it creates one.
func (d *Dir) load() error {
	id, err := readIdentity(d.path)
	if errors.Is(err, fs.ErrNotExist) {
		if err := removeLeftovers(d.path, nil); err != nil {
			return fmt.Errorf("remove leftovers: %w", err)
		}
		id = newIdentity(d.opt.NodeID)
		d.disk = id.DiskID
		d.log.Info("new data directory", "path", d.path, "disk", id.DiskID)
		return d.saveIdentity(id)
	}
	if err != nil {
		return err
	}
	if err := checkIdentity(d.path, id, d.opt); err != nil {
		return err
	}
	if d.opt.Salvage {
		if err := checkSalvageable(d.path); err != nil {
			return err
		}
	}
	d.id, d.disk = id, id.DiskID
	d.isRaised.Store(id.Format >= partsFormat)
	if err := removeLeftovers(d.path, &id); err != nil || id.NodeID == d.opt.NodeID {
		return err
	}
	d.log.Info("the node id has changed, which is allowed because the node is in no cluster yet", "former", id.NodeID)
	id.NodeID = d.opt.NodeID
	return d.saveIdentity(id)
}

// Check returns the error for which Open would refuse the directory, apart from its lock. It changes
// nothing, and another process may be using the directory.
func Check(path string, o Options) error {
	id, err := readIdentity(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return checkIdentity(path, id, o)
}

func checkIdentity(path string, id Identity, o Options) error {
	if id.NodeID != o.NodeID && !(o.MayRename && id.IsUnbound()) {
		return fmt.Errorf("%s %w: %q, not %q. If that node has only got another address, keep its node-id, as `shoal init --move` does. "+
			"A new node needs a data directory of its own", path, ErrOtherNode, id.NodeID, o.NodeID)
	}
	if reason := durable.ReadTaint(path); reason != "" && !o.Salvage {
		return durable.BadDisk(filepath.Join(path, durable.TaintName), "%s", reason)
	}
	for _, name := range id.Files {
		if _, err := os.Stat(filepath.Join(path, name)); err != nil {
			return durable.BadDisk(filepath.Join(path, name), "missing: %v", err)
		}
	}
	return nil
}

// readIdentity returns fs.ErrNotExist if the directory has never been used.
func readIdentity(dir string) (Identity, error) {
	file := filepath.Join(dir, identityName)
	b, err := os.ReadFile(file)
	if err == nil {
		return decodeIdentity(file, b)
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return Identity{}, err
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return Identity{}, err
	}
	for _, e := range entries {
		_, isParts := stateOfParts(e.Name())
		if base := e.Name(); isParts || base == logName || base == segmentsName || base == durable.TaintName || isStateName(base) {
			return Identity{}, durable.BadDisk(file, "missing, although %s exists", base)
		}
	}
	return Identity{}, fs.ErrNotExist
}

// saveIdentity makes an identity durable and then current. The caller holds d.mu, or nobody else can
// reach d yet.
func (d *Dir) saveIdentity(id Identity) error {
	if err := d.health.Check(); err != nil {
		return err
	}
	switch {
	case id.Format == partsFormat:
	case engineOf(id) == EngineSegments:
		id.Format = segmentsFormat // an older program would create another log
	default:
		id.Format = boltFormat
	}
	b, err := id.encode()
	if err != nil {
		return fmt.Errorf("encode identity: %w", err)
	}
	d.opt.step("identity before")
	if err := d.health.ReplaceFile(d.opt.OpenFile, filepath.Join(d.path, identityName), b); err != nil {
		return d.health.Fail(fmt.Errorf("write identity: %w", err))
	}
	d.opt.step("identity after")
	d.id = id
	d.isRaised.Store(id.Format >= partsFormat)
	return nil
}

// RaiseFormat gives the directory the newest format, in which the log writes less. Earlier releases refuse it from then
// on, so call it when no node can go back any more.
func (d *Dir) RaiseFormat() error {
	if d.isRaised.Load() {
		return nil
	}
	return d.updateIdentity(func(id *Identity) { id.Format = partsFormat })
}

// updateIdentity applies edit to a copy of the identity and saves the result.
func (d *Dir) updateIdentity(edit func(*Identity)) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return ErrClosed
	}
	id := d.id.clone()
	edit(&id)
	return d.saveIdentity(id)
}

// Path returns the directory's path.
func (d *Dir) Path() string { return d.path }

// Identity returns a copy of the identity.
func (d *Dir) Identity() Identity {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.id.clone()
}

// NextBoot durably raises the boot number by one, and returns it. A boot is one process of
// the node.
func (d *Dir) NextBoot() (uint64, error) {
	var boot uint64
	err := d.updateIdentity(func(id *Identity) {
		id.Boot++
		boot = id.Boot
	})
	if err != nil {
		return 0, err
	}
	return boot, nil
}

// RaiseBoot durably raises the boot number to lowest, unless it is higher already, and
// returns it. It is needed when the node used the lower numbers before, for example on
// another disk.
func (d *Dir) RaiseBoot(lowest uint64) (uint64, error) {
	var boot uint64
	err := d.updateIdentity(func(id *Identity) {
		id.Boot = max(id.Boot, lowest)
		boot = id.Boot
	})
	if err != nil {
		return 0, err
	}
	return boot, nil
}

// Condemn marks the directory as bad for ever: the next Open returns a *BadDiskError. Condemn
// returns the error that all later writes get.
func (d *Dir) Condemn(reason string) error {
	return d.health.Fail(durable.BadDisk(d.path, "%s", reason))
}

// SetPromise durably records the promise to found a cluster with exactly these servers. nil
// withdraws the promise.
func (d *Dir) SetPromise(members []string) error {
	return d.updateIdentity(func(id *Identity) { id.Promise = slices.Clone(members) })
}

// SetBirth durably records the cluster that the disk belongs to, and its number of shards.
func (d *Dir) SetBirth(clusterID string, shards int) error {
	return d.updateIdentity(func(id *Identity) {
		if id.ClusterID != clusterID {
			id.Former = strings.TrimSpace(id.Former + " " + id.ClusterID)
		}
		id.ClusterID, id.Shards = clusterID, shards
	})
}

// BeginRecovery is like SetBirth, but no node may use the disk until EndRecovery. It forgets what the former cluster
// has said of the disk, and withdraws the promise.
func (d *Dir) BeginRecovery(clusterID string, shards int) error {
	err := d.updateIdentity(func(id *Identity) {
		if id.ClusterID != clusterID {
			id.Former = strings.TrimSpace(id.Former + " " + id.ClusterID)
		}
		id.ClusterID, id.Shards, id.Promise, id.Recovering = clusterID, shards, nil, true
		id.Site, id.Outdated, id.Copied = Site{}, "", ""
	})
	if err != nil {
		return err
	}
	if err := os.Remove(filepath.Join(d.path, durable.TaintName)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return durable.SyncDir(d.path)
}

// EndRecovery durably records that the recovery is complete.
func (d *Dir) EndRecovery() error {
	return d.updateIdentity(func(id *Identity) { id.Recovering = false })
}

// Failed returns the error that marked the disk as failed, or nil.
func (d *Dir) Failed() error { return d.health.Check() }

// Close closes all open files and releases the lock of the directory.
func (d *Dir) Close() error {
	d.mu.Lock()
	if d.closed {
		d.mu.Unlock()
		return nil
	}
	d.closed = true
	parts := make([]io.Closer, 0, len(d.openFiles))
	for _, p := range d.openFiles {
		parts = append(parts, p)
	}
	d.mu.Unlock()

	var errs []error
	for _, p := range parts {
		errs = append(errs, p.Close())
	}
	errs = append(errs, d.place.Close(), d.lock.Close())
	return errors.Join(errs...)
}

// FreeBytes returns how many bytes an unprivileged process may still write to the file system
// that holds path.
func FreeBytes(path string) (uint64, error) { return durable.FreeBytes(path) }
