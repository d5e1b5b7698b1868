//go:build linux

//test:package slow

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/test/skiptest"
)

// TestMeasure measures Shoal alone, very briefly, and looks at the page.
//
//test:long
func TestMeasure(t *testing.T) {
	skiptest.Slow(t)
	runtime.LockOSThread() // until the test ends: then the kernel ends brokers that are left
	dir := t.TempDir()
	program := filepath.Join(dir, "shoal")
	if out, err := exec.Command("go", "build", "-o", program, "github.com/shoalmq/shoal/cmd/shoal").CombinedOutput(); err != nil {
		t.Fatalf("build shoal: %v\n%s", err, out)
	}
	const tooMany = 100 // rounds for the time
	err := command(t.Context(), []string{"-shoal", program, "-brokers", shoal, "-only", "^qos1$", "-rounds", fmt.Sprint(tooMany), "-within", "2s", "-for", "100ms", "-docs", dir})
	if err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile(filepath.Join(dir, pageFile))
	if row := regexp.MustCompile(`\*\*QoS 1\*\* \| CPU-µs per message \| \*\*[\d.,]+\*\*`); !row.Match(page) {
		t.Errorf("the page has no row for QoS 1, %v:\n%s", err, page)
	}
	if r, err := readResults(filepath.Join(dir, resultsFile)); err != nil || len(r.Runs) == 0 || len(r.Runs) == tooMany {
		t.Errorf("%d runs in 2 s, %v", len(r.Runs), err)
	}
}

// TestFailure: if Shoal fails, so does the command, and the page says why.
func TestFailure(t *testing.T) {
	runtime.LockOSThread()
	dir := t.TempDir()
	err := command(t.Context(), []string{"-shoal", "/bin/false", "-brokers", shoal, "-only", "^qos1$", "-docs", dir})
	if err == nil || !strings.Contains(err.Error(), "qos1: Shoal does not work") {
		t.Error(err)
	}
	if page, err := os.ReadFile(filepath.Join(dir, pageFile)); !strings.Contains(string(page), "* Shoal, QoS 1: Shoal does not work") {
		t.Errorf("the page does not tell, %v:\n%s", err, page)
	}
}
