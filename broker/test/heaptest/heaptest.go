// Package heaptest measures the heap for a test. It runs the test again in a child process, where no other test
// allocates or frees memory:
//
//	if heaptest.RanInChild(t) {
//		return
//	}
//	before := heaptest.Live()
//
// Tests of broker, cluster and cmd use it.
package heaptest

import (
	"flag"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"
)

// variable holds the name of the test for which a child was started.
const variable = "HEAPTEST"

// execVariable names a program that runs the child, as the flag -exec of go test does.
const execVariable = "HEAPTEST_EXEC"

// RanInChild runs the calling test or subtest again, alone in a child process, gives t the child's result, and
// returns true. In the child it returns false. Call it first, and outside virtual time.
func RanInChild(t *testing.T) bool {
	t.Helper()
	if os.Getenv(variable) != "" {
		return false
	}
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	only := "^" + strings.ReplaceAll(regexp.QuoteMeta(t.Name()), "/", "$/^") + "$"
	args := append(strings.Fields(os.Getenv(execVariable)), program, "-test.v", "-test.run="+only)
	child := exec.Command(args[0], args[1:]...)
	for _, name := range []string{"test.short", "test.gocoverdir"} {
		child.Args = append(child.Args, "-"+name+"="+flag.Lookup(name).Value.String())
	}
	if deadline, ok := t.Deadline(); ok { // the child ends first, so that its stacks are shown
		child.Args = append(child.Args, "-test.timeout="+(time.Until(deadline)*9/10).String())
	}
	// By default the race detector sleeps for a second at the end of a process.
	child.Env = append(os.Environ(), variable+"="+t.Name(), "GORACE=atexit_sleep_ms=0 "+os.Getenv("GORACE"))
	out, err := child.CombinedOutput()
	says := func(result string) bool { return strings.Contains(string(out), "--- "+result+": "+t.Name()+" (") }
	// The prefix keeps tools from taking the child's lines for results of this process.
	quoted := "| " + strings.ReplaceAll(strings.TrimSpace(string(out)), "\n", "\n| ")
	switch {
	case err != nil:
		t.Errorf("the child process ended with %v:\n%s", err, quoted)
	case says("SKIP"):
		t.Skip(quoted)
	case !says("PASS"):
		t.Errorf("the child process did not run the test:\n%s", quoted)
	default:
		t.Log(quoted)
	}
	return true
}

// Live returns the bytes of all reachable objects, without those that lie in pools.
func Live() int {
	heap, _ := LiveAndStacks()
	return heap
}

// LiveAndStacks is Live, and also returns the bytes of all goroutines' stacks.
func LiveAndStacks() (heap, stacks int) {
	runtime.GC()
	runtime.GC() // a pool gives up its items with the second collection
	var s runtime.MemStats
	runtime.ReadMemStats(&s)
	return int(s.HeapAlloc), int(s.StackInuse)
}

// Allocated returns the bytes that the process allocates while f runs, garbage included.
func Allocated(f func()) int {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return int(after.TotalAlloc - before.TotalAlloc)
}
