package task

import (
	"context"
	"sync"
)

// Set has the goroutines of one owner, which starts them and waits for them. Safe for
// concurrent use.
type Set struct {
	ctx     context.Context
	cancel  context.CancelFunc
	mu      sync.Mutex
	stopped bool
	wg      sync.WaitGroup
}

// NewSet returns an empty set. The context of its goroutines ends when parent ends.
func NewSet(parent context.Context) *Set {
	t := &Set{}
	t.ctx, t.cancel = context.WithCancel(parent)
	return t
}

// Context returns the context of the set. It ends when the set is stopped or its parent ends.
func (t *Set) Context() context.Context { return t.ctx }

// Run starts f in a goroutine of the set. If the set has been stopped, it starts nothing and
// returns false.
func (t *Set) Run(f func(ctx context.Context)) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.stopped {
		return false
	}
	t.wg.Add(1)
	go func() {
		defer t.wg.Done()
		f(t.ctx)
	}()
	return true
}

// Stop cancels the context of all goroutines and prevents new ones.
func (t *Set) Stop() {
	t.mu.Lock()
	t.stopped = true
	t.mu.Unlock()
	t.cancel()
}

// Wait stops the set and returns when all its goroutines have ended. A goroutine of the
// set must not call it.
func (t *Set) Wait() {
	t.Stop()
	t.wg.Wait()
}
