package histories

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories/definition"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file finds the times that an answer lacks. Commands and the console only print them.

// Gap is a time of which a history may lack messages that a query selects. It may reach beyond the query's range.
type Gap struct {
	// Since is absent if the gap has no beginning.
	Since time.Time `json:"since,omitzero"`
	// Until is absent if the gap has not ended.
	Until time.Time `json:"until,omitzero"`
	// Reason: retention has removed the messages, the history did not keep the topics, it was restored from a backup or
	// recovered, or no replica can read a file.
	Reason string `json:"reason" jsonschema:"enum=removed,enum=not_kept,enum=restored,enum=unreadable"`
	// Text is the reason in words.
	Text string `json:"text"`
}

// Coverage says which times an answer lacks. The first page has it, each page that has missed messages, and the start of a replay.
type Coverage struct {
	// Gaps: by their beginning. The answer is complete if there are none.
	Gaps []Gap `json:"gaps,omitempty"`
	// CompleteSince is the end of the last gap, if that lies within the range.
	CompleteSince time.Time `json:"complete_since,omitzero"`
}

const (
	forever  = definition.Forever
	minuteUs = uint64(time.Minute / time.Microsecond)
)

// period is the time since <= t < until, in microseconds.
type period struct{ since, until uint64 }

func periodOf(p *shoalpb.HistoryPeriod) period { return period{p.SinceUs, cmp.Or(p.UntilUs, forever)} }

func (p period) overlaps(o period) bool { return p.since < o.until && o.since < p.until }
func (p period) contains(o period) bool { return p.since <= o.since && o.until <= p.until }

// gap is a Gap in the making. filters are those that were not kept.
type gap struct {
	period
	reason  string
	filters []string
}

// coverageOf returns what a history lacks of a query in a range. Without a beginning, that begins with the history.
func coverageOf(i *shoalpb.HistoryInfo, q *Query, asked period) (c Coverage) {
	if q.Since.UnixMicro() <= 0 {
		asked.since = max(asked.since, i.State.Id) // the time at which it was added
	}
	var all []gap
	if us := i.State.RemovedWallUs; us != 0 {
		all = append(all, gap{period: period{0, us + 1}, reason: "removed"})
	}
	for _, p := range i.State.Interruptions {
		all = append(all, gap{period: periodOf(p), reason: "restored"})
	}
	for _, p := range i.Unreadable {
		all = append(all, gap{period: periodOf(p), reason: "unreadable"})
	}
	all = slices.DeleteFunc(append(all, unkept(i.State, q, asked)...), func(g gap) bool { return !g.overlaps(asked) })
	end := uint64(0)
	for _, g := range joined(all) {
		if q.Namespace != nil { // the exact times are those of others' messages, and the filters have the cluster's names
			g.since, g.filters = g.since-g.since%minuteUs, nil
			g.until += min((minuteUs-g.until%minuteUs)%minuteUs, forever-g.until)
		}
		c.Gaps, end = append(c.Gaps, g.describe(q.Name)), max(end, g.until)
	}
	if end < asked.until {
		c.CompleteSince = timeOf(end)
	}
	return c
}

// unkept returns the times in which a history did not keep some of its topics that a query selects.
func unkept(state *shoalpb.HistoryState, q *Query, asked period) (gaps []gap) {
	kept := definition.Kept(state, nil)
	filters := q.mount(q.Filters)
	if len(filters) == 0 {
		filters = []string{""} // all topics, also those with $
	}
	for _, wanted := range filters {
		isKnown := false
		for _, k := range kept {
			// Topics that were given up before the range are no part of the answer, like those that it never had.
			if k.UntilUs <= asked.since || wanted != "" && !topic.Intersects(wanted, k.Filter) {
				continue
			}
			isKnown = true
			if (period{k.SinceUs, k.UntilUs}).contains(asked) {
				continue
			}
			for _, p := range kept.Without(k.Filter, wanted) {
				gaps = append(gaps, gap{period{p.SinceUs, p.UntilUs}, "not_kept", []string{p.Filter}})
			}
		}
		if !isKnown && len(q.Filters) > 0 {
			gaps = append(gaps, gap{period{0, forever}, "not_kept", []string{wanted}})
		}
	}
	return gaps
}

// joined sorts gaps, makes one of those with the same time, and leaves out each that lies in a gap of all topics.
func joined(all []gap) (list []gap) {
	slices.SortStableFunc(all, func(a, b gap) int { return cmp.Or(cmp.Compare(a.since, b.since), cmp.Compare(b.until, a.until)) })
	for _, g := range all {
		switch last := len(list) - 1; {
		case slices.ContainsFunc(list, func(wide gap) bool { return wide.filters == nil && wide.contains(g.period) }):
		case last >= 0 && list[last].period == g.period:
			list[last].filters = append(list[last].filters, g.filters...)
		default:
			list = append(list, g)
		}
	}
	return list
}

func (g *gap) describe(name string) Gap {
	x := Gap{Since: timeOf(g.since), Reason: g.reason}
	if g.until < forever {
		x.Until = timeOf(g.until)
	}
	switch g.reason {
	case "removed":
		x.Text = "no longer has its oldest messages"
	case "restored":
		x.Text = "was restored or recovered, and may have lost messages"
	case "unreadable":
		x.Text = "has a file that no replica can read"
	default:
		x.Text = "did not keep " + filtersText(g.filters)
	}
	x.Text = "history " + name + " " + x.Text
	return x
}

func filtersText(filters []string) string {
	const most = 3
	if len(filters) == 0 {
		return "all of these topics"
	}
	filters = slices.Compact(slices.Sorted(slices.Values(filters)))
	text := value.Visible(strings.Join(filters[:min(len(filters), most)], ", "))
	if len(filters) > most {
		text += fmt.Sprintf(" and %d more", len(filters)-most)
	}
	return text
}
