// Record builds this program with the code of a release. It reads a Job, and writes an Outcome.
package main

import (
	"encoding/gob"
	"log"
	"os"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/test/recordtest"
)

func newShard() *shard.Machine { return shard.New(shard.Config{Group: 1, Life: 1}) }

func main() {
	var job recordtest.Job
	if err := gob.NewDecoder(os.Stdin).Decode(&job); err != nil {
		log.Fatal(err)
	}
	out := recordtest.Outcome{Fields: recordtest.FieldsOf(newShard(), job.Ignored)}
	if job.Machine == "directory" {
		out.Fields = recordtest.FieldsOf(directory.New(), job.Ignored)
	}
	for _, l := range job.Logs {
		var observed []recordtest.Observation
		keep := func(_ int, o recordtest.Observation) bool {
			observed = append(observed, o)
			return true
		}
		if job.Machine == "directory" {
			recordtest.Observe(directory.New(), l.Entries, out.Fields, keep)
		} else {
			recordtest.Observe(newShard(), l.Entries, out.Fields, keep)
		}
		out.Logs = append(out.Logs, observed)
	}
	if err := gob.NewEncoder(os.Stdout).Encode(out); err != nil {
		log.Fatal(err)
	}
}
