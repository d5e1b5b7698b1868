package heaptest

import (
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"
)

func TestChildHasItsOwnHeap(t *testing.T) {
	const size = 8 << 20
	var ofParent []byte
	if os.Getenv(variable) == "" {
		ofParent = make([]byte, size)
	}
	defer runtime.KeepAlive(ofParent)
	t.Run("a name with (signs)+", func(t *testing.T) {
		if RanInChild(t) {
			return
		}
		if os.Getenv("HEAPTEST_FAIL") != "" {
			t.Fatal("told to fail")
		}
		before := Live()
		var kept []byte
		allocated := Allocated(func() { kept = make([]byte, size) })
		if after := Live(); before >= size || after < size || allocated < size {
			t.Errorf("%d bytes before, %d allocated, %d after", before, allocated, after)
		}
		runtime.KeepAlive(kept)
	})
}

func TestFailureOfChildFailsParent(t *testing.T) {
	t.Setenv("HEAPTEST_FAIL", "1")
	out, err := exec.Command(os.Args[0], "-test.run=TestChildHasItsOwnHeap").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "told to fail") {
		t.Errorf("%v:\n%s", err, out)
	}
}
