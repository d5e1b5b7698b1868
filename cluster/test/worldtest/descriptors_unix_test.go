//go:build unix

package worldtest

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// TestMoreFilesThanDescriptors: a disk may have more files than the process may open, and leaves none of them behind.
func TestMoreFilesThanDescriptors(t *testing.T) {
	const descriptors, files = 64, 200
	var limit syscall.Rlimit
	must(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit))
	must(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: descriptors, Max: limit.Max}))
	defer func() { must(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit)) }()
	Run(t, func(t *testing.T) {
		root := t.TempDir()
		d := NewDisk(root)
		d.Mount(t.Context())
		for i := range files {
			runStep(t, d, []string{"write", fmt.Sprint(i), "1"})
			runStep(t, d, []string{"flush", fmt.Sprint(i)})
		}
		runStep(t, d, []string{"flush", "."})
		runStep(t, d, []string{"kill"})
		_, err := d.PowerOff(rand.New(rand.NewPCG(1, 0)))
		must(t, err)
		if left, err := os.ReadDir(d.Dir()); len(left) != files {
			t.Errorf("%d of %d files are left: %v", len(left), files, err)
		}
		if links, _ := filepath.Glob(filepath.Join(root, "*.*")); len(links) > 0 {
			t.Errorf("%d links are left", len(links))
		}
	})
}
