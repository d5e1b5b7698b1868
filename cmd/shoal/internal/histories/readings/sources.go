package readings

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/histories/definition"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file decides which history answers for a topic, and finds what that lacks of a window.

var errInterrupted = errors.New("it was restored or recovered, and may lack messages of the window")

// keeper is a history as a query sees it.
type keeper struct {
	*shoalpb.HistoryInfo
	kept definition.Periods
}

func (k *keeper) name() string { return k.State.Definition.Name }

// source says that a history has the messages of a filter from sinceUs until now.
type source struct {
	*keeper
	filter  string
	sinceUs uint64
}

// sources are sorted, so that the first one with a topic has had it longest.
type sources []source

// sourcesOf returns those that can have a topic of the query. A former filter counts if a wider one has taken over.
func sourcesOf(keepers []*keeper, q *Query) (all sources) {
	for _, k := range keepers {
		seen := map[string]bool{}
		for _, p := range k.kept {
			if seen[p.Filter] || q.Filter != "" && !definition.Intersects(p.Filter, q.Filter) {
				continue
			}
			seen[p.Filter] = true
			sinceUs := uint64(0)
			for _, gap := range k.kept.Without(p.Filter, "") {
				sinceUs = gap.UntilUs
			}
			if sinceUs != definition.Forever { // an empty history has the time 0, and comes last
				all = append(all, source{k, p.Filter, max(sinceUs, cmp.Or(k.FirstWallUs, definition.Forever))})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b source) int {
		return cmp.Or(cmp.Compare(a.sinceUs, b.sinceUs), strings.Compare(a.name(), b.name()))
	})
	return all
}

// share has filters of one history. It answers for their topics, except for those of earlier shares.
type share struct {
	*keeper
	filters []string
}

// shares returns one for each history, or more if two have each had some of their common topics first.
func (all sources) shares() (shares []share) {
	for _, s := range all {
		i := len(shares) - 1
		for i >= 0 && shares[i].keeper != s.keeper && !slices.ContainsFunc(shares[i].filters, func(f string) bool { return definition.Intersects(f, s.filter) }) {
			i--
		}
		if i < 0 || shares[i].keeper != s.keeper {
			i, shares = len(shares), append(shares, share{keeper: s.keeper})
		}
		shares[i].filters = append(shares[i].filters, s.filter)
	}
	return shares
}

// dependsOn reports whether the answer about some topics of a filter is up to a history: the query does not exclude them
// all, and no other history answers for them all.
func (all sources) dependsOn(k *keeper, filter string, q *Query) bool {
	covers := func(f string) bool {
		return definition.Covers(f, filter) || q.Filter != "" && definition.Covers(f, q.Filter)
	}
	i := slices.IndexFunc(all, func(s source) bool { return covers(s.filter) })
	return (i < 0 || all[i].keeper == k) && !slices.ContainsFunc(q.Exclude, covers)
}

// noteWindow says in l what a history lacks of the window. The time before it first had a topic is no gap, or each new
// history would raise an alarm.
func (all sources) noteWindow(l *List, k *keeper, q *Query) {
	startUs := k.NowUs - min(k.NowUs, uint64(q.Window.Microseconds()))
	if q.Namespace != nil {
		startUs = max(startUs, q.Namespace.CreatedUs)
	}
	if filter, ok := all.firstUnkept(k, q, startUs); ok {
		l.Problems = append(l.Problems, problem(k.name(), fmt.Errorf("it did not keep %s during a part of the window", value.Visible(filter))))
	}
	if !slices.ContainsFunc(all, func(s source) bool { return s.keeper == k && all.dependsOn(k, s.filter, q) }) {
		return
	}
	keptUs := max(startUs, k.State.RemovedWallUs) // retention would have removed what is missing before that
	if slices.ContainsFunc(k.State.Interruptions, func(p *shoalpb.HistoryPeriod) bool { return p.UntilUs > keptUs }) {
		l.Problems = append(l.Problems, problem(k.name(), errInterrupted))
	}
	if us := k.State.RemovedWallUs; us > startUs {
		since := time.UnixMicro(int64(us)).UTC()
		if q.Namespace != nil { // the exact time may be that of another's message
			since = since.Truncate(time.Minute).Add(time.Minute)
		}
		if since.After(l.CheckedSince) {
			l.CheckedSince = since
		}
	}
}

// firstUnkept returns a filter that a history has given up or got back after startUs.
func (all sources) firstUnkept(k *keeper, q *Query, startUs uint64) (filter string, ok bool) {
	for _, p := range k.kept {
		if q.Filter != "" && !definition.Intersects(p.Filter, q.Filter) {
			continue
		}
		for _, gap := range k.kept.Without(p.Filter, q.Filter) {
			changeUs := gap.UntilUs
			if changeUs == definition.Forever {
				changeUs = gap.SinceUs
			}
			if gap.SinceUs != 0 && changeUs > startUs && all.dependsOn(k, gap.Filter, q) {
				return gap.Filter, true
			}
		}
	}
	return "", false
}
