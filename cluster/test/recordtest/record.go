package recordtest

import (
	"bytes"
	"encoding/gob"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// Release is a commit whose code makes a recording.
type Release struct {
	Version, Commit string
	Format          uint32
}

// ParseRelease reads a text such as "0.4.0,96a677c5,14".
func ParseRelease(t testing.TB, text string) (r Release) {
	t.Helper()
	if _, err := fmt.Sscan(strings.ReplaceAll(text, ",", " "), &r.Version, &r.Commit, &r.Format); err != nil {
		t.Fatalf("%q is not VERSION,COMMIT,FORMAT: %v", text, err)
	}
	return r
}

// Job is the input of the program in testdata.
type Job struct {
	// Machine is "shard" or "directory".
	Machine string
	// Ignored are the effects that are not recorded.
	Ignored []string
	Logs    []Log
}

// Outcome is the output of that program.
type Outcome struct {
	Fields Fields
	Logs   [][]Observation
}

// Record lets the code of a release apply logs, and writes the recording.
func Record(t testing.TB, release Release, job Job) {
	t.Helper()
	const here = "cluster/test/recordtest"
	root := strings.TrimSpace(string(run(t, "", nil, "git", "rev-parse", "--show-toplevel")))
	source := t.TempDir()
	run(t, source, run(t, root, nil, "git", "archive", release.Commit), "tar", "-x")
	if err := os.RemoveAll(filepath.Join(source, here)); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(filepath.Join(source, here), os.DirFS(filepath.Join(root, here))); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(filepath.Join(source, here, "flip.go")); err != nil { // it needs today's package stream
		t.Fatal(err)
	}
	importShard(t, source, filepath.Join(source, here, "testdata", "main.go"))
	var input bytes.Buffer
	if err := gob.NewEncoder(&input).Encode(job); err != nil {
		t.Fatal(err)
	}
	var out Outcome
	if err := gob.NewDecoder(bytes.NewReader(run(t, source, input.Bytes(), "go", "run", "-trimpath", "./"+here+"/testdata"))).Decode(&out); err != nil {
		t.Fatal(err)
	}
	r := &Recording{Version: release.Version, Format: release.Format, Fields: out.Fields, Logs: job.Logs}
	for i, observed := range out.Logs {
		l := &r.Logs[i]
		for n, o := range observed {
			l.Sums = append(l.Sums, o.Sums())
			if testing.Verbose() { // a recording has only checksums
				t.Logf("%s: entry %d: %+v", l.Name, l.Entries[n].Index, o)
			}
		}
	}
	r.Write(t)
}

// importShard lets the program import the package shard from where a release has it. Up to 0.8.0 that is cluster/shard.
func importShard(t testing.TB, source, program string) {
	t.Helper()
	const former, present = "cluster/shard", "cluster/internal/state/shard"
	if _, err := os.Stat(filepath.Join(source, former)); err != nil {
		return
	}
	text, err := os.ReadFile(program)
	if err == nil {
		err = os.WriteFile(program, bytes.ReplaceAll(text, []byte(present), []byte(former)), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func run(t testing.TB, dir string, input []byte, name string, args ...string) []byte {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.Command(name, args...)
	cmd.Dir, cmd.Stdin, cmd.Stderr = dir, bytes.NewReader(input), &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s", name, args[0], err, &stderr)
	}
	return out
}
