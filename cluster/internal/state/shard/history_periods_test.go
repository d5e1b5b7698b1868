package shard

import (
	"fmt"
	"slices"
	"testing"

	shoalpb "github.com/shoalmq/shoal/proto"
)

const hourUs = 3600_000_000

// periodsInHours returns periods with their times in whole hours after start. A time of 0 is left out.
func periodsInHours(list []*shoalpb.HistoryPeriod, start uint64) (texts []string) {
	hours := func(us uint64) any {
		if us == 0 {
			return ""
		}
		return (us - start) / hourUs
	}
	for _, p := range list {
		texts = append(texts, fmt.Sprintf("%s:%v-%v", p.Filter, hours(p.SinceUs), hours(p.UntilUs)))
	}
	return texts
}

func TestHistoryRemembersWhenItHadEachFilter(t *testing.T) {
	f := newHistoryFixture(t)
	f.wallUs += hourUs
	start := f.wallUs
	f.do(historyCommand(shoalpb.HistoryCommand_ACTION_ADD, definition("h", 0, 1<<20, "a", "b")))
	change := func(filters ...string) {
		f.wallUs += hourUs
		f.do(historyCommand(shoalpb.HistoryCommand_ACTION_CHANGE, definition("h", 0, 1<<20, filters...)))
	}
	change("a", "c")
	change("a", "b", "c")
	f.restart()
	if got, want := periodsInHours(f.info("h").State.Kept, start), []string{"a:0-", "b:0-1", "c:1-", "b:2-"}; !slices.Equal(got, want) {
		t.Errorf("it has kept %q, want %q", got, want)
	}
}

func TestHistoryRemembersItsInterruptions(t *testing.T) {
	f := newHistoryFixture(t)
	start := f.wallUs + hourUs
	f.wallUs = start + 3*hourUs
	state := &shoalpb.HistoryState{Definition: definition("h", 0, 1<<20, "t"), Id: 7, LastWallUs: start}
	for _, l := range []*shoalpb.Load{{}, {Source: 1, Histories: []*shoalpb.LoadHistory{{State: state}}}, {End: true, Done: true}} {
		if l.Backup = "b"; l.End {
			if all := f.info("h").State.Interruptions; len(all) != 1 || all[0].SinceUs != 0 || all[0].UntilUs < f.wallUs {
				t.Errorf("during the restore it may lack %v, want all the past", all)
			}
		}
		f.propose(&shoalpb.Proposal{Load: l})
	}
	f.wallUs += hourUs
	f.publish("t", 1)
	f.wallUs += hourUs
	f.propose(&shoalpb.Proposal{Recover: &shoalpb.Recover{Server: &shoalpb.NodeDisk{}, Shards: 1}})
	f.restart()
	state = f.info("h").State
	if got, want := periodsInHours(slices.Concat(state.Kept, state.Interruptions), start), []string{"t:-", ":0-3", ":4-5"}; !slices.Equal(got, want) {
		t.Errorf("its periods are %q, want %q", got, want)
	}
}
