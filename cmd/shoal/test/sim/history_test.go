package sim

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/shoalmq/shoal/broker/test/skiptest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// The promises that the simulator checks beside those of servertest, as violations name them.
const (
	visible   = "a subscription holds from its SUBACK"
	oneOwner  = "one connection for each client"
	minority  = "a minority serves nobody"
	accounts  = "every loss is counted"
	available = "a majority serves"
	healing   = "the cluster heals"
	backups   = "backup and restore"
	nodeRuns  = "a node does not fail"
)

const (
	// failuresDir is bin/sim in the repository.
	failuresDir = "../../../../bin/sim"

	// A search finds these in the output of its processes.
	historyLabel = "all packets and logs: "
	summaryLabel = "simulated: "
)

// simulate runs f in virtual time, and fails with a report if it has found a violation. The file of the history is
// written as the run goes and removed when it has passed, so it also stays after a panic, a hang or a kill.
func simulate(t *testing.T, name string, f func(*testing.T, *servertest.History)) {
	skiptest.Slow(t)
	simulateAlways(t, name, f)
}

// simulateAlways is simulate for a run that is brief enough for -short.
func simulateAlways(t *testing.T, name string, f func(*testing.T, *servertest.History)) {
	file, err := createHistory(cmp.Or(*historyFlag, failuresDir), name)
	if err != nil && *historyFlag == "" { // the repository may be read-only
		file, err = createHistory(os.TempDir(), name)
	}
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	t.Log(historyLabel + file.Name())
	worldtest.Run(t, func(t *testing.T) {
		h := servertest.NewHistory(file)
		defer func() {
			if t.Log(summaryLabel + h.Summary()); h.HasFailed() {
				t.Errorf("%s\n%s", name, h.Report())
			}
		}()
		f(t, h)
	})
	if file.Close(); !t.Failed() && *historyFlag == "" {
		os.Remove(file.Name())
	}
}

// createHistory creates a file that no other run has.
func createHistory(dir, name string) (*os.File, error) {
	dir, err := filepath.Abs(dir)
	if err == nil {
		err = os.MkdirAll(dir, 0o755)
	}
	if err != nil {
		return nil, err
	}
	return os.Create(filepath.Join(dir, fmt.Sprintf("%s-%08x.txt", name, rand.Uint32())))
}

// logWriter adds the log of a process to the history, while the process lives.
type logWriter struct {
	h     *servertest.History
	alive context.Context
}

func (w logWriter) Write(b []byte) (int, error) {
	if w.alive.Err() == nil {
		_, b, _ := bytes.Cut(b, []byte(" ")) // without the time
		w.h.Log(b)
	}
	return len(b), nil
}
