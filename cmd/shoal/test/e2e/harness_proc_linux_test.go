package e2e

import (
	"fmt"
	"os"
	"testing"
)

// rssBytes returns the resident memory of a process.
func rssBytes(t testing.TB, pid int) int64 {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	must(t, err)
	var size, resident int64
	if _, err := fmt.Sscan(string(b), &size, &resident); err != nil {
		t.Fatal(err)
	}
	return resident * int64(os.Getpagesize())
}

// commandRSS is rssBytes for a process that may have ended. The peak in its resource usage would be that of the test, which forked it.
func commandRSS(pid int) int64 {
	var size, resident int64
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	fmt.Sscan(string(b), &size, &resident)
	return resident * int64(os.Getpagesize())
}
