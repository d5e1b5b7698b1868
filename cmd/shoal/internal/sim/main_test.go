//test:package norace

package sim

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/storage/storagetest"
)

// isLinked reports whether this binary has runtime_test.go.
var isLinked bool

const newGo = "this Go release has changed runtime.isIdleInSynctest or its wait reasons: " +
	"adapt cmd/shoal/internal/sim/runtime_test.go to src/runtime/runtime2.go"

func TestMain(m *testing.M) {
	if flag.Parse(); testing.Short() { // every simulation takes seconds
		return
	}
	if !isLinked {
		os.Exit(rebuild())
	}
	runtime.GOMAXPROCS(1) // more threads would only wake each other
	debug.SetGCPercent(400)
	storagetest.InMemory()
	m.Run()
}

// rebuild builds the tests again with the flags that they need, runs them, and returns their exit
// code. So plain go test works.
func rebuild() int {
	dir, err := os.MkdirTemp("", "sim")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	binary := filepath.Join(dir, "sim.test")
	args := []string{"test", "-c", "-o", binary, "-vet=off", "-tags=simulator", "-ldflags=-checklinkname=0"}
	if info, ok := debug.ReadBuildInfo(); ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		args = append(args, "-race")
	}
	if mode := testing.CoverMode(); mode != "" {
		args = append(args, "-covermode="+mode)
	}
	if out, err := exec.Command("go", args...).CombinedOutput(); err != nil {
		fmt.Fprintf(os.Stderr, "build the simulator: %v\n%sIf the linker has failed, %s\n", err, out, newGo)
		return 1
	}
	tests := exec.Command(binary, os.Args[1:]...)
	tests.Stdout, tests.Stderr = os.Stdout, os.Stderr
	if err := tests.Run(); err != nil {
		return 1
	}
	return 0
}

// TestRuntime fails if a bubble's clock stands while a goroutine waits for a lock.
func TestRuntime(t *testing.T) {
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

// bubble runs f in virtual time.
func bubble(t *testing.T, f func(t *testing.T)) {
	runtimeChecked.Do(func() { TestRuntime(t) })
	synctest.Test(t, func(t *testing.T) {
		// Some packages have read the real clock when the process began, and count from there.
		time.Sleep(time.Until(firstDay))
		defer time.Sleep(time.Hour) // lets the last timers of closed nodes run out
		f(t)
	})
}

var (
	runtimeChecked sync.Once
	firstDay       = time.Date(time.Now().Year()+2, 1, 1, 0, 0, 0, 0, time.UTC)
)
