package worldtest

import (
	"runtime"
	"sync"
	"testing"
	"time"
)

// TestRunAwaitsCleanups: the clock does not jump because a cleanup of earlier garbage holds a lock.
func TestRunAwaitsCleanups(t *testing.T) {
	var cache sync.Mutex
	locked := make(chan struct{})
	runtime.AddCleanup(new([64]byte), func(d time.Duration) {
		cache.Lock()
		defer cache.Unlock()
		close(locked)
		time.Sleep(d)
	}, 100*time.Millisecond)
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
