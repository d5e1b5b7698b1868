package definition

import (
	"cmp"
	"math"
	"slices"

	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Forever is the end of a Period that has not ended.
const Forever = math.MaxUint64

// Period is the time SinceUs <= t < UntilUs, in which a history had or lacked a filter.
type Period struct {
	Filter           string
	SinceUs, UntilUs uint64
}

// Periods are sorted by their beginning.
type Periods []Period

// Kept returns when a history had each filter, by the names of a tenant unless ns is nil. The state must not come from InTenant.
// A filter from before release 0.9.0 counts as being as old as the history.
func Kept(state *shoalpb.HistoryState, ns *topic.Namespace) (kept Periods) {
	add := func(filter string, sinceUs, untilUs uint64) {
		filters := []string{filter}
		if ns != nil {
			filters = ownFilters(filter, ns)
		}
		for _, f := range filters {
			kept = append(kept, Period{f, cmp.Or(sinceUs, state.Id), cmp.Or(untilUs, Forever)})
		}
	}
	for _, p := range state.Kept {
		add(p.Filter, p.SinceUs, p.UntilUs)
	}
	if len(state.Kept) == 0 {
		for _, f := range state.Definition.Filters {
			add(f, 0, 0)
		}
	}
	slices.SortStableFunc(kept, func(a, b Period) int { return cmp.Compare(a.SinceUs, b.SinceUs) })
	return kept
}

// Without returns the times in which no kept filter had all topics that match both filter and wanted, which may be "". Their
// Filter is the narrower one of these. The time before they were first kept begins with 0.
func (kept Periods) Without(filter, wanted string) (gaps Periods) {
	name, end := filter, uint64(0)
	if wanted != "" && Covers(filter, wanted) {
		name = wanted
	}
	for _, k := range kept {
		if Covers(k.Filter, filter) || wanted != "" && Covers(k.Filter, wanted) {
			if end < k.SinceUs {
				gaps = append(gaps, Period{name, end, k.SinceUs})
			}
			end = max(end, k.UntilUs)
		}
	}
	if end < Forever {
		gaps = append(gaps, Period{name, end, Forever})
	}
	return gaps
}
