package shard

import (
	"flag"
	"slices"
	"testing"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/format"
	"github.com/shoalmq/shoal/cluster/logformat"
	"github.com/shoalmq/shoal/cluster/test/recordtest"
)

var (
	recordRelease = flag.String("record", "", "VERSION,COMMIT,FORMAT of a release: TestReleasesComputeTheSame first makes its recording")
	recordSeeds   = flag.Int("record-seeds", 60, "how many seeded logs a recording has")
)

// wakeUps are the effects that only make the leader read its hints again. A release may have more or fewer of them.
// checkHints checks that none is missing. The second line has the names that the first three had up to 0.9.0.
var wakeUps = []string{
	"PageWanted", "RetainedSent", "StopsMoved", "Stranded", "Reading",
	"ReplayMoved", "Replayed", "BlockingMoved",
}

// extendedLater are the effects that a release has in fewer cases than its successors. The recordings of these cover
// them, in all formats.
var extendedLater = map[string][]string{
	"0.1.0": {"OwnersChanged"},
	"0.2.0": {"Lost", "DeadlineMoved"},
	"0.3.0": {"DeadlineMoved"},
}

// TestReleasesComputeTheSame: during a rolling upgrade, replicas of an earlier release apply the same entries. For each of
// them, all must get the same state, answers and effects.
func TestReleasesComputeTheSame(t *testing.T) {
	if testing.Short() {
		t.Skip("applies the recordings")
	}
	if *recordRelease != "" {
		release := recordtest.ParseRelease(t, *recordRelease)
		ignored := slices.Concat(wakeUps, extendedLater[release.Version])
		recordtest.Record(t, release, recordtest.Job{Machine: "shard", Ignored: ignored, Logs: logsFor(t, release.Format)})
	}
	for _, r := range recordtest.Read(t) {
		t.Run(r.Version, func(t *testing.T) {
			for _, l := range r.Logs {
				if err := recordtest.Compare(New(testConfig()), l, r.Fields); err != nil {
					t.Error(err)
				}
			}
		})
	}
}

// TestEveryRuleMatters: the recordings show if a rule begins one release too early or too late.
func TestEveryRuleMatters(t *testing.T) {
	if testing.Short() {
		t.Skip("applies a recording many times")
	}
	open := func(rulesOf func(uint32) format.Rules) recordtest.Machine[Result, Effects] {
		return New(Config{Group: 1, Life: 1, rulesOf: rulesOf})
	}
	r := recordtest.Newest(t)
	for _, flip := range recordtest.Unnoticed(r, recordtest.Flips(formats, format.RulesOf), open) {
		t.Errorf("no recorded log depends on %v: add a scene, and record again", flip)
	}
	if *recordRelease != "" {
		r.Write(t)
	}
}

// logsFor returns the logs for the recording of a release with the format newest.
func logsFor(t *testing.T, newest uint32) (logs []recordtest.Log) {
	add := func(list []scene) {
		for _, s := range list {
			for _, f := range formats[:slices.Index(formats, newest)+1] {
				logs = append(logs, s.log(t, f, newest))
			}
		}
	}
	add(scenes)
	for seed := range *recordSeeds {
		logs = append(logs, seededLog(seed, newest))
	}
	if newest >= logformat.FormatRoom {
		for seed := range *recordSeeds / 3 {
			logs = append(logs, seededLog(*recordSeeds+seed, newest, roomSteps[seed%len(roomSteps)]...))
		}
	}
	if newest >= logformat.FormatLastWord {
		add(slices.Concat(lastWordScenes, qos0Exceptions))
		for _, s := range qos0Scenes() {
			logs = append(logs, s.log(t, newest, newest))
		}
		for seed := range *recordSeeds / 2 {
			logs = append(logs, seededLog(2**recordSeeds+seed, newest, qos0Steps...))
		}
	}
	if newest >= logformat.FormatLightQueues {
		add(lightScenes)
	}
	if newest >= logformat.FormatLoans {
		add(loanScenes)
	}
	if newest >= logformat.FormatShortages {
		add(shortageScenes)
	}
	add(largeScenes) // last, so that TestEveryRuleMatters seldom needs them
	return logs
}
