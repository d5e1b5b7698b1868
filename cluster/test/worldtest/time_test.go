package worldtest

import (
	"bytes"
	"runtime"
	"sync"
	"testing"
	"time"
)

// TestRunAwaitsCleanups: the clock does not jump because a cleanup of earlier garbage holds a lock.
func TestRunAwaitsCleanups(t *testing.T) {
	var cache sync.Mutex
	locked := make(chan struct{})
	runtime.AddCleanup(new([64]byte), func(stacks []byte) {
		cache.Lock()
		defer cache.Unlock()
		close(locked)
		for t.Context().Err() == nil && !bytes.Contains(stacks[:runtime.Stack(stacks, true)], []byte("worldtest.awaitCleanups(")) {
			runtime.Gosched()
		}
	}, make([]byte, 1<<20))
	runtime.GC()
	<-locked
	Run(t, func(t *testing.T) {
		began := time.Now()
		defer time.AfterFunc(time.Minute, func() {}).Stop()
		cache.Lock()
		defer cache.Unlock()
		if waited := time.Since(began); waited != 0 {
			t.Errorf("the clock has advanced by %v", waited)
		}
	})
}
