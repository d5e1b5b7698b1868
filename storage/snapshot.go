package storage

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/hashicorp/raft"
	bolt "go.etcd.io/bbolt"

	shoalpb "github.com/shoalmq/shoal/proto"
	"github.com/shoalmq/shoal/storage/durable"
)

// snapshotStore shows the state file to raft as a store with one snapshot, the last
// checkpoint.
type snapshotStore struct{ s *StateFile }

// CheckpointSink lets a state machine answer raft's request for a snapshot with a checkpoint, which writes only the rows
// that have changed. The sinks that Create returns implement it besides raft.SnapshotSink.
type CheckpointSink interface {
	// Checkpoint does what StateFile.Checkpoint does, with the marker that was given to
	// Create. After it Close has nothing left to do.
	Checkpoint(write func(Rows) error) error
}

// Snapshot is a group's state as a leader sends it to a replica that is too far behind. The readers that Open returns
// implement it.
type Snapshot interface {
	io.ReadCloser
	// Parts returns the files of long queues and histories to which the state refers. The receiver needs them before the
	// state. They are not removed until Close.
	Parts() []Part
}

func snapshotID(m Marker) string { return fmt.Sprintf("%d-%d", m.Index, m.Term) }

func (m Marker) meta(size int64) *raft.SnapshotMeta {
	return &raft.SnapshotMeta{
		Version: raft.SnapshotVersionMax, ID: snapshotID(m), Index: m.Index, Term: m.Term,
		Configuration: m.Configuration, ConfigurationIndex: m.ConfigurationIndex, Size: size,
	}
}

// Create refuses a configuration without servers. Raft asks for such a snapshot when it
// does not know its own configuration. A server that starts from it would belong to no
// group, because the log entries with the configuration are truncated.
func (p snapshotStore) Create(_ raft.SnapshotVersion, index, term uint64, configuration raft.Configuration,
	configurationIndex uint64, _ raft.Transport) (raft.SnapshotSink, error) {
	if len(configuration.Servers) == 0 {
		return nil, fmt.Errorf("create snapshot at %d: %w", index, ErrNoServers)
	}
	m := Marker{Index: index, Term: term, Configuration: configuration.Clone(), ConfigurationIndex: configurationIndex}
	return &sink{s: p.s, marker: m}, nil
}

func (p snapshotStore) List() ([]*raft.SnapshotMeta, error) {
	var list []*raft.SnapshotMeta
	err := p.s.view(func(tx *bolt.Tx) error {
		m, err := p.s.markerIn(tx)
		if err == nil && m != nil {
			list = append(list, m.meta(tx.Size()))
		}
		return err
	})
	return list, err
}

func (p snapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	var index, term uint64
	if _, err := fmt.Sscanf(id, "%d-%d", &index, &term); err != nil {
		return nil, nil, fmt.Errorf("open snapshot %q: %w", id, err)
	}
	c := &snapshotReader{s: p.s, transfer: p.s.transfers.begin(index)}
	var err error
	c.parts, err = p.s.viewHolding(func(tx *bolt.Tx) error {
		m, err := p.s.markerIn(tx)
		if err != nil {
			return err
		}
		if m == nil || m.Index < index {
			return errors.New("no such snapshot")
		}
		c.meta = m.meta(tx.Size())
		return nil
	})
	if err != nil {
		_ = c.Close()
		return nil, nil, fmt.Errorf("open snapshot %s: %w", id, err)
	}
	return c.meta, c, nil
}

// copyTo writes a copy of the file to w. It returns ErrMovedOn if the last checkpoint is not
// the one of meta, and ErrInTheWay if others had to wait for the copy, as Copy does. After
// ErrInTheWay the next copy does not yield, because the other node needs its replica.
func copyTo(w io.Writer, s *StateFile, meta *raft.SnapshotMeta) error {
	s.copies.RLock()
	defer s.copies.RUnlock()
	yielding := s.runYielding
	if s.lastCopyYielded.Swap(false) {
		yielding = func(ctx context.Context, fn func(context.Context) error) error { return fn(ctx) }
	}
	err := yielding(context.Background(), func(ctx context.Context) error {
		return s.view(func(tx *bolt.Tx) error {
			m, err := s.markerIn(tx)
			if err != nil {
				return err
			}
			if m == nil || m.Index != meta.Index || m.Term != meta.Term || tx.Size() != meta.Size {
				return ErrMovedOn
			}
			_, err = tx.WriteTo(contextWriter{ctx, w})
			return err
		})
	})
	s.lastCopyYielded.Store(errors.Is(err, ErrInTheWay))
	return err
}

// contextWriter writes until ctx ends.
type contextWriter struct {
	ctx context.Context
	w   io.Writer
}

func (w contextWriter) Write(b []byte) (int, error) {
	if err := w.ctx.Err(); err != nil {
		return 0, err
	}
	return w.w.Write(b)
}

// markerIn returns the marker that the transaction sees, or nil if there is none.
func (s *stateReader) markerIn(tx *bolt.Tx) (*Marker, error) {
	h, err := s.headIn(tx)
	if err != nil {
		return nil, err
	}
	return decodeMarker(h.Marker)
}

// headIn returns the head that the transaction sees.
func (s *stateReader) headIn(tx *bolt.Tx) (*shoalpb.StateHead, error) {
	problem := durable.FirstProblem{Path: s.path}
	c := stateCheck{report: problem.Report}
	if b := tx.Bucket(headKey); b != nil {
		c.row([]string{string(headKey)}, headKey, b.Get(headKey))
	}
	if problem.Err != nil {
		return nil, problem.Err
	}
	if c.head == nil {
		return nil, durable.BadDisk(s.path, "the head is missing")
	}
	return c.head, nil
}

// snapshotReader is a snapshot that is being sent or restored. The first Read copies the state
// file, so no copy is made for a peer that cannot be reached, or for an FSM that has the
// state already. A slow receiver reads from the copy, so it keeps no pages of the state file
// in use. Raft uses it from one goroutine.
type snapshotReader struct {
	s        *StateFile
	meta     *raft.SnapshotMeta
	transfer *transfer
	parts    []Part
	copy     *os.File // nil before the first Read
	err      error    // error from making the copy
}

var _ Snapshot = (*snapshotReader)(nil)

func (c *snapshotReader) Parts() []Part { return c.parts }

func (c *snapshotReader) Read(b []byte) (int, error) {
	if c.copy == nil && c.err == nil {
		c.err = c.makeCopy()
	}
	if c.err != nil {
		return 0, c.err
	}
	return c.copy.Read(b)
}

func (c *snapshotReader) makeCopy() error {
	space := spaceGuard{dir: c.s.dir}
	if err := space.checkSpace(int(c.meta.Size)); err != nil {
		return fmt.Errorf("copy state: %w", err)
	}
	f, err := c.s.dir.inPlace(os.OpenFile)(durable.TempName(c.s.path, durable.SendInfix), os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o600)
	if err != nil {
		return fmt.Errorf("copy state: %w", err)
	}
	c.copy = f
	if err := copyTo(spaceGuardWriter{f, &space}, c.s, c.meta); err != nil {
		return fmt.Errorf("copy state: %w", err)
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return fmt.Errorf("copy state: %w", err)
	}
	return nil
}

// Close may be called twice, because an FSM's Restore and raft both call it.
func (c *snapshotReader) Close() error {
	if c.err == os.ErrClosed {
		return nil
	}
	c.s.transfers.end(c.transfer, c.copy == nil || c.err != nil)
	c.s.parts.release(c.parts)
	c.err = os.ErrClosed
	if c.copy == nil {
		return nil
	}
	err := os.Remove(c.copy.Name())
	return errors.Join(c.copy.Close(), err)
}
