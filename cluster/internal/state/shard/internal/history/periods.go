package history

import (
	"slices"

	names "github.com/shoalmq/shoal/broker/history"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file notes when a history has stored what, so that a query can tell a time without messages from one that it lacks.

const (
	// maxKeptPeriods bounds HistoryState.Kept. Beyond it, a history forgets the oldest filters that it no longer has.
	maxKeptPeriods = 2 * names.MaxFilters
	// maxInterruptions bounds HistoryState.Interruptions. Beyond it, the oldest two become one.
	maxInterruptions = 32
)

// noteFilters must be called when h has got a definition. was has the filters of the former one.
func (t *Table) noteFilters(h *History, was []string) {
	if !t.rules.HistoryPeriods {
		return
	}
	kept, filters := h.state.Kept, h.state.Definition.Filters
	if len(kept) == 0 { // an earlier format has noted nothing
		for _, f := range was {
			kept = append(kept, &shoalpb.HistoryPeriod{Filter: f})
		}
	}
	for _, p := range kept {
		if p.UntilUs == 0 && !slices.Contains(filters, p.Filter) {
			p.UntilUs = max(t.now.WallUs, p.SinceUs+1)
		}
	}
	for _, f := range filters {
		if !slices.ContainsFunc(kept, func(p *shoalpb.HistoryPeriod) bool { return p.Filter == f && p.UntilUs == 0 }) {
			kept = append(kept, &shoalpb.HistoryPeriod{Filter: f, SinceUs: t.now.WallUs})
		}
	}
	excess := len(kept) - maxKeptPeriods
	h.state.Kept = slices.DeleteFunc(kept, func(p *shoalpb.HistoryPeriod) bool {
		if p.UntilUs == 0 {
			return false
		}
		excess--
		return excess >= 0
	})
}

// noteInterruption notes that h may lack what came between its newest record and now.
func (t *Table) noteInterruption(h *History) {
	if !t.rules.HistoryPeriods {
		return
	}
	since := h.state.LastWallUs + 1
	list := append(h.state.Interruptions, &shoalpb.HistoryPeriod{SinceUs: since, UntilUs: max(t.now.WallUs, since+1)})
	for len(list) > maxInterruptions {
		list[1].SinceUs, list[1].UntilUs = min(list[0].SinceUs, list[1].SinceUs), max(list[0].UntilUs, list[1].UntilUs)
		list = list[1:]
	}
	h.state.Interruptions = list
}
