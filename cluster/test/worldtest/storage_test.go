package worldtest

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/storage"
)

// The power fails during each flush in the life of a data directory, and after the last. The directory must open
// again with all that it has acknowledged. A new kind of file gets a step in store.live, and a check in store.holds.
func TestStorageSurvivesEveryPowerCut(t *testing.T) {
	if testing.Short() {
		t.Skip("cuts the power more than a hundred times")
	}
	Run(t, func(t *testing.T) {
		r := rand.New(rand.NewPCG(1, 1))
		for at, over := FlushTime/2, false; !over && !t.Failed(); at += FlushTime {
			for range 3 {
				over = cutPowerAt(t, r, at)
			}
		}
	})
}

func cutPowerAt(t *testing.T, r *rand.Rand, at time.Duration) (over bool) {
	root := t.TempDir()
	defer os.RemoveAll(root)
	disk := NewDisk(root)
	alive, die := context.WithCancel(t.Context())
	disk.Mount(alive)
	disk.Track(true)
	var acked atomic.Pointer[promises]
	acked.Store(new(promises))
	before, ended := &store{path: disk.Dir()}, make(chan error, 1)
	go func() { ended <- before.live(alive, &acked) }()

	time.Sleep(at)
	want, over := *acked.Load(), len(ended) > 0
	lost, err := disk.PowerOff(r)
	die()
	must(t, <-ended)
	must(t, err)

	after := &store{path: disk.Dir()}
	defer after.close()
	if got, err := after.holds(); err != nil || got.boot < want.boot || got.entry < want.entry || got.state < want.state {
		t.Errorf("a cut after %v loses %q: the directory holds %+v, want at least %+v; error: %v", at, lost, got, want, err)
	}
	return over
}

// promises are the numbers of the last boot, log entry and checkpoint.
type promises struct{ boot, entry, state uint64 }

// store is a data directory with one group.
type store struct {
	path  string
	dir   *storage.Dir
	log   *storage.Log
	state *storage.StateFile
	last  promises
}

// live writes in each of the ways that storage has, until alive ends.
func (s *store) live(alive context.Context, acked *atomic.Pointer[promises]) error {
	defer s.close()
	for _, step := range []func() error{
		func() error { return s.open(storage.EngineBolt) },
		s.boot, s.append, s.checkpoint,
		func() error { return s.state.Compact(context.Background()) },
		s.checkpoint, s.install, s.append, s.addAndRemoveGroup,
		func() error { return s.open(storage.EngineSegments) }, // converts the log
		s.append, s.append, s.boot,
		s.appendSmall, s.appendSmall, s.appendSmall, s.appendSmall, // every other one goes through the log's head
	} {
		if err := step(); err != nil || alive.Err() != nil {
			return err
		}
		acked.Store(new(s.last))
	}
	return nil
}

// holds opens the directory, which checks all its files.
func (s *store) holds() (promises, error) {
	if err := s.open(""); err != nil {
		return promises{}, err
	}
	entry, err := s.log.Group(1).LastIndex()
	marker, _ := s.state.Marker()
	if err == nil && marker.Index > 0 {
		_, err = s.state.ReadBlock(1, marker.Index)
	}
	return promises{s.dir.Identity().Boot, entry, marker.Index}, err
}

func (s *store) open(engine storage.LogEngine) (err error) {
	s.close()
	if s.dir, err = storage.Open(s.path, storage.Options{NodeID: "n1"}); err != nil {
		return err
	}
	if s.log, err = s.dir.OpenLog(storage.LogOptions{Engine: engine}); err != nil {
		return err
	}
	s.state, err = s.dir.OpenState(1)
	return err
}

func (s *store) close() {
	if s.dir != nil {
		_ = s.dir.Close()
	}
}

func (s *store) boot() (err error) {
	s.last.boot, err = s.dir.NextBoot()
	return err
}

var (
	manySectors = bytes.Repeat([]byte("x"), 10*sectorBytes)
	oneVoter    = raft.Configuration{Servers: []raft.Server{{ID: "n1", Address: "n1"}}}
)

func (s *store) append() error {
	s.last.entry++
	return s.log.Group(1).StoreLog(&raft.Log{Index: s.last.entry, Term: 1, Data: manySectors})
}

func (s *store) appendSmall() error {
	s.last.entry++
	return s.log.Group(1).StoreLog(&raft.Log{Index: s.last.entry, Term: 1, Data: manySectors[:2*sectorBytes]})
}

func (s *store) checkpoint() error {
	s.last.state++
	m := storage.Marker{Index: s.last.state, Term: 1, Configuration: oneVoter, ConfigurationIndex: 1}
	return s.state.Checkpoint(m, func(rows storage.Rows) error {
		spool := rows.(storage.SpoolRows) // each checkpoint has one part, in place of the one before
		return errors.Join(rows.Put("b", []byte{byte(m.Index)}, manySectors), spool.DropBlocks(1, 0, m.Index),
			spool.PutBlock(1, m.Index, m.Index+1, manySectors), spool.SealPart(1, m.Index, m.Index+1))
	})
}

// install receives the next checkpoint from another directory.
func (s *store) install() error {
	leader := &store{path: s.path + "-leader", last: s.last}
	defer leader.close()
	if err := leader.open(storage.EngineBolt); err != nil {
		return err
	}
	if err := leader.checkpoint(); err != nil {
		return err
	}
	s.last = leader.last
	if err := s.state.CopyPartsFrom(leader.state); err != nil {
		return err
	}
	sink, err := s.state.SnapshotStore().Create(raft.SnapshotVersionMax, s.last.state, 1, oneVoter, 1, nil)
	if err != nil {
		return err
	}
	if _, err := leader.state.WriteTo(sink); err != nil {
		return err
	}
	return sink.Close()
}

func (s *store) addAndRemoveGroup() error {
	state, err := s.dir.OpenState(2)
	if err != nil {
		return err
	}
	if err := state.Close(); err != nil {
		return err
	}
	return s.dir.RemoveState(2)
}
