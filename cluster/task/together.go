package task

import (
	"context"
	"errors"
	"sync"
	"time"
)

// errStopped means that the call was not started, because the set has been stopped.
var errStopped = errors.New("stopped")

// Together lets concurrent callers share one call and its result. The shared call starts after
// all of these callers have asked.
type Together struct {
	// Pace is the least time between the beginnings of two calls; 0 for none.
	Pace time.Duration
	// Gather, if not nil, runs before each call. Callers that come until it returns share that call.
	Gather func(context.Context)

	mu      sync.Mutex
	next    *sharedCall // not started yet
	running bool
}

type sharedCall struct {
	done chan struct{}
	err  error
}

// Do calls f in a goroutine of tasks, or shares a call that has not started yet, and returns
// its error. It returns earlier if ctx ends.
func (t *Together) Do(ctx context.Context, tasks *Set, f func(context.Context) error) error {
	t.mu.Lock()
	if t.next == nil {
		t.next = &sharedCall{done: make(chan struct{})}
	}
	mine := t.next
	if !t.running {
		t.running = tasks.Run(func(ctx context.Context) { t.run(ctx, f) })
	}
	started := t.running
	t.mu.Unlock()
	if !started {
		return errStopped
	}
	select {
	case <-mine.done:
		return mine.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// run calls f until no caller is waiting.
func (t *Together) run(ctx context.Context, f func(context.Context) error) {
	for {
		t.mu.Lock()
		now := t.next
		t.running = now != nil
		t.mu.Unlock()
		if now == nil {
			return
		}
		if t.Gather != nil {
			t.Gather(ctx)
		}
		t.mu.Lock()
		t.next = nil
		t.mu.Unlock()
		next := time.Now().Add(t.Pace)
		now.err = f(ctx)
		close(now.done)
		if pause := time.Until(next); pause > 0 {
			Pause(ctx, pause)
		}
	}
}
