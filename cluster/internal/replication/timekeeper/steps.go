package timekeeper

import (
	"context"
	"fmt"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/cluster/task"
)

// Store keeps values on this node's disk. Get returns nil for a key that was never set.
type Store interface {
	Get(key []byte) ([]byte, error)
	Set(key, value []byte) error
}

var stepsKey = []byte("ClockSteps")

// Steps records on this node's own disk how its wall clock was set. Anchors cannot do that for a group that has
// no leader, or does not exist yet. Safe for concurrent use.
type Steps struct {
	store Store

	mu sync.Mutex
	// last is the reading after the last step, or the first one since the machine has started. It is replaced,
	// never changed. nil: there is none.
	last *reading
	// running: last was read by this process, or compared with one that was.
	running bool
}

// OpenSteps reads what earlier processes have recorded.
func OpenSteps(store Store) (*Steps, error) {
	s := &Steps{store: store}
	data, err := store.Get(stepsKey)
	if err == nil && data != nil {
		s.last = &reading{}
		err = s.last.UnmarshalVT(data)
	}
	if err != nil {
		return nil, fmt.Errorf("read the recorded steps of the wall clock: %w", err)
	}
	return s, nil
}

// Read returns what read returns, with the steps that the wall clock has made until then.
func (s *Steps) Read(read func() *reading) *reading {
	s.mu.Lock()
	defer s.mu.Unlock()
	r, last := read(), s.last // under the lock, so that readings come in order
	r.SetForwardMs = last.GetSetForwardMs()
	changed := true
	if s.running || r.Machine != 0 && r.Machine == last.GetMachine() && r.UptimeMs >= last.UptimeMs {
		passed := between(last.UptimeMs, r.UptimeMs)
		step := between(last.WallMs, r.WallMs) - passed
		if changed = isOff(step); changed && step > 0 {
			r.SetForwardMs += uint64(step)
		}
		carrySetBack(last, passed, r)
	}
	if s.running = true; changed {
		s.last = proto.CloneOf(r)
	}
	return r
}

// Run calls look, which has to call Read, every second, and saves what is new. It returns when ctx ends.
func (s *Steps) Run(ctx context.Context, look func()) {
	var saved *reading
	task.Every(ctx, watchEvery, func() {
		look()
		s.mu.Lock()
		last := s.last
		s.mu.Unlock()
		if last == saved {
			return
		}
		if data, err := last.MarshalVT(); err == nil && s.store.Set(stepsKey, data) == nil { // a disk that fails stops the node
			saved = last
		}
	})
}
