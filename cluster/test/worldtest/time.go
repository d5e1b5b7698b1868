package worldtest

import (
	"context"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

const newGo = "this Go release has changed runtime.isIdleInSynctest or its wait reasons: " +
	"adapt cluster/test/worldtest/runtime.go to src/runtime/runtime2.go"

var (
	// setLocksIdle says whether virtual time advances while a goroutine waits for a lock. It is nil
	// in a binary without runtime.go.
	setLocksIdle   func(bool)
	runtimeChecked sync.Once
	// Some packages read the real clock when the process begins, and count from there. So virtual time begins later.
	firstDay = time.Date(time.Now().Year()+2, 1, 1, 0, 0, 0, 0, time.UTC)
)

// Run runs f in virtual time: in a bubble of testing/synctest, whose clock advances when all its goroutines
// wait. All of them must have ended an hour after f and its cleanups. f cannot call t.Run, and must not
// wait for real sockets.
//
// The test must not be parallel: time would jump while another test holds a lock that both share.
func Run(t *testing.T, f func(t *testing.T)) {
	t.Helper()
	if setLocksIdle == nil {
		t.Fatal("the package's TestMain must call worldtest.Main")
	}
	t.Setenv("WORLDTEST", "1") // panics in a parallel test
	awaitCleanups()
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // more threads would only wake each other
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	setLocksIdle(true)
	defer setLocksIdle(false)
	runtimeChecked.Do(func() { checkRuntime(t) })
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(firstDay))
		t.Cleanup(func() { time.Sleep(time.Hour) }) // lets the last timers of closed nodes run out
		f(t)
	})
}

// awaitCleanups lets the queued functions of runtime.AddCleanup finish. They run outside the bubble, and changing
// GOMAXPROCS interrupts them anywhere, also with the lock of crypto's key cache. The bubble would take that for a deadlock.
func awaitCleanups() {
	counts := []metrics.Sample{{Name: "/gc/cleanups/executed:cleanups"}, {Name: "/gc/cleanups/queued:cleanups"}}
	for range 1000 { // the counts are approximate, and may never meet
		if metrics.Read(counts); counts[0].Value.Uint64() >= counts[1].Value.Uint64() {
			return
		}
		time.Sleep(time.Millisecond)
	}
}

// checkRuntime fails if a bubble's clock stands while a goroutine waits for a lock.
func checkRuntime(t *testing.T) {
	watchdog := time.AfterFunc(time.Minute, func() { panic(newGo) })
	defer watchdog.Stop()
	synctest.Test(t, func(t *testing.T) {
		var plain sync.Mutex
		var rw sync.RWMutex
		for _, locks := range [][2]sync.Locker{{&plain, &plain}, {&rw, rw.RLocker()}, {rw.RLocker(), &rw}} {
			began := time.Now()
			locks[0].Lock()
			time.AfterFunc(time.Hour, locks[0].Unlock)
			locks[1].Lock()
			if waited := time.Since(began); waited != time.Hour {
				t.Errorf("waited for %v, not an hour: %s", waited, newGo)
			}
			locks[1].Unlock()
		}
	})
}

// Pause sleeps, and returns false if ctx has ended.
func Pause(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
