package directory

import (
	"flag"
	"fmt"
	"os"
	"runtime/debug"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"

	"github.com/shoalmq/shoal/broker/test/heaptest"
	shoalpb "github.com/shoalmq/shoal/proto"
	"github.com/shoalmq/shoal/storage"
)

var scaleRoutes = flag.Int("routes", 100_000, "how many routes BenchmarkScale makes")

// BenchmarkScale gives a directory many exact routes, as a node does it: it decodes log entries,
// applies them, and writes a checkpoint now and then. Then it restores the directory from its state
// file. docs/performance.md#scaling has the results of
//
//	GOMEMLIMIT=2400MiB go test ./cluster/directory -run '^$' -bench Scale -benchtime 1x -routes 10000000
func BenchmarkScale(b *testing.B) {
	const (
		nodes   = 9
		shards  = 24
		batch   = 1024 // routes of an entry
		entries = 1500 // between two checkpoints: about 64 MiB of the log, see package raftgroup
	)
	for b.Loop() {
		path := b.TempDir()
		dir, state := openState(b, path)
		m := born(b, shards, "n1")
		sources := make([]Source, 0, nodes+shards)
		for i := range nodes {
			sources = append(sources, Source{Node: fmt.Sprintf("n%d", i+1), Boot: 1})
			apply(b, m, up(sources[i].Node, 1))
		}
		for i := range shards {
			sources = append(sources, Source{Group: uint32(i + 1)})
		}
		var applying, longest, writing time.Duration
		var most float64 // RssAnon while a checkpoint is written
		checkpoint := func() {
			look := func() { most = max(most, status(b, "RssAnon")) }
			begin := time.Now()
			c := m.Freeze()
			err := state.Checkpoint(storage.Marker{Index: m.Applied(), Term: 1, Configuration: raft.Configuration{}}, func(rows storage.Rows) error {
				return c.Write(rows, func(f func()) { f(); look() })
			})
			look()
			c.Done(err)
			if err != nil {
				b.Fatal(err)
			}
			writing += time.Since(begin)
		}
		wrote := written(b)
		var decoder shoalpb.Decoder
		for i := 0; i < *scaleRoutes; i += batch {
			n := i / batch
			filters := make([]string, 0, batch)
			for j := i; j < min(i+batch, *scaleRoutes); j++ {
				// Devices connect in no order.
				filters = append(filters, fmt.Sprintf("fleet/%08x/commands", uint32(j)*2654435761))
			}
			entry := shoalpb.Entry{Format: 1, Proposals: []*shoalpb.Proposal{present(sources[n%len(sources)], uint64(n/len(sources)*batch+1), 1, filters...)}}
			data, err := entry.MarshalVT()
			if err != nil {
				b.Fatal(err)
			}
			begin := time.Now()
			decoded, err := decoder.Entry(data)
			if err != nil {
				b.Fatal(err)
			}
			if _, err := m.Apply(m.Applied()+1, decoded, nil); err != nil {
				b.Fatal(err)
			}
			decoder.Reset()
			took := time.Since(begin)
			applying, longest = applying+took, max(longest, took)
			if n%entries == entries-1 {
				checkpoint()
			}
		}
		checkpoint()
		per := func(v float64, unit string) { b.ReportMetric(v/float64(*scaleRoutes), unit) }
		per(float64(applying.Nanoseconds()), "apply-ns/route")
		b.ReportMetric(float64(longest.Microseconds())/1000, "longest-apply-ms")
		per(float64(writing.Nanoseconds()), "checkpoint-ns/route")
		b.ReportMetric(most/(1<<20), "checkpoint-rss-MiB")
		per(written(b)-wrote, "written-B/route")
		size, free := state.Usage()
		per(float64(size-free), "file-B/route")
		per(float64(heaptest.Live()), "heap-B/route")
		debug.FreeOSMemory()
		b.ReportMetric(status(b, "RssAnon")/(1<<20), "rss-MiB")
		last := m.Applied()
		m = nil
		close := func() {
			if err := state.Close(); err != nil {
				b.Fatal(err)
			}
			if err := dir.Close(); err != nil {
				b.Fatal(err)
			}
		}
		close()
		debug.FreeOSMemory()

		begin, used := time.Now(), cpu(b)
		dir, state = openState(b, path)
		opened := time.Since(begin)
		m = New()
		if err := m.Restore(state.Scan); err != nil {
			b.Fatal(err)
		}
		b.ReportMetric(opened.Seconds(), "open-s")
		b.ReportMetric(time.Since(begin).Seconds(), "restore-s")
		b.ReportMetric((cpu(b) - used).Seconds(), "restore-cpu-s")
		b.ReportMetric(status(b, "RssAnon")/(1<<20), "restored-rss-MiB")
		b.ReportMetric(status(b, "VmHWM")/(1<<20), "peak-MiB") // with pages of the mapped file
		if n := int(m.routes.filters.count); n != *scaleRoutes || m.Applied() != last {
			b.Fatalf("restored %d routes at entry %d, want %d at %d", n, m.Applied(), *scaleRoutes, last)
		}
		close()
	}
}

func openState(b *testing.B, path string) (*storage.Dir, *storage.StateFile) {
	b.Helper()
	dir, err := storage.Open(path, storage.Options{NodeID: "n1"})
	if err != nil {
		b.Fatal(err)
	}
	state, err := dir.OpenState(Group)
	if err != nil {
		b.Fatal(err)
	}
	return dir, state
}

// cpu is the processor time of this process.
func cpu(b *testing.B) time.Duration {
	b.Helper()
	var u unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// status returns a size from /proc/self/status in bytes, 0 if there is none.
func status(b *testing.B, key string) float64 { return 1024 * procField(b, "/proc/self/status", key) }

// written is how many bytes this process has written to disks.
func written(b *testing.B) float64 { return procField(b, "/proc/self/io", "write_bytes") }

func procField(b *testing.B, path, key string) float64 {
	b.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		return 0
	}
	for line := range strings.Lines(string(text)) {
		if value, ok := strings.CutPrefix(line, key+":"); ok {
			n, err := strconv.ParseFloat(strings.Fields(value)[0], 64)
			if err != nil {
				b.Fatal(err)
			}
			return n
		}
	}
	return 0
}
