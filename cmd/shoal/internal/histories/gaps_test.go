//test:package slow

package histories

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

func TestCoverage(t *testing.T) {
	const s = 1e6
	during := func(filter string, since, until uint64) *shoalpb.HistoryPeriod {
		return &shoalpb.HistoryPeriod{Filter: filter, SinceUs: since * s, UntilUs: until * s}
	}
	state := func(kept ...*shoalpb.HistoryPeriod) *shoalpb.HistoryInfo {
		return &shoalpb.HistoryInfo{State: &shoalpb.HistoryState{Id: 100 * s, Kept: kept, Definition: &shoalpb.HistoryDefinition{Filters: []string{"a/#"}}}}
	}
	released := state()
	edited := state(during("a/1", 0, 200), during("b", 100, 300), during("a/#", 200, 0), during("c", 200, 0), during("b", 400, 500))
	damaged := state(during("a/#", 100, 0))
	damaged.State.RemovedWallUs, damaged.State.Interruptions = 150*s-1, []*shoalpb.HistoryPeriod{during("", 110, 120), during("", 200, 250)}
	damaged.Unreadable = []*shoalpb.HistoryPeriod{during("", 310, 320)}
	tenant := &topic.Namespace{Tenant: "acme", Mountpoint: "a/"}

	for _, c := range []struct {
		name         string
		history      *shoalpb.HistoryInfo
		filters      string
		since, until uint64
		tenant       *topic.Namespace
		want         string
	}{
		{name: "all that it ever had", history: released},
		{name: "before it was added", history: released, since: 50, want: "from 100; -100 did not keep a/#"},
		{name: "a wider filter", history: released, filters: "#", since: 100},
		{name: "a topic that it never had", history: released, filters: "a/1 x", want: "- did not keep x"},
		{name: "a topic that a wider filter has taken over", history: edited, filters: "a/1", since: 100},
		{name: "a topic that came with that filter", history: edited, filters: "a/2", since: 150, want: "from 200; -200 did not keep a/2"},
		{name: "a range before that", history: edited, filters: "a/2", until: 150, want: "-200 did not keep a/2"},
		{name: "filters that came together", history: edited, until: 250, want: "from 200; -200 did not keep a/#, c"},
		{name: "a pause", history: edited, filters: "b", since: 100, until: 450, want: "from 400; 300-400 did not keep b"},
		{name: "a topic that ends in the range", history: edited, since: 450, want: "500- did not keep b"},
		{name: "a topic that has ended before", history: edited, since: 500},
		{name: "that topic by its name", history: edited, filters: "b", since: 500, want: "- did not keep b"},
		{name: "all losses", history: damaged, since: 50, want: "from 320; -150 no longer has; 200-250 was restored; 310-320 has a file"},
		{name: "between losses", history: damaged, since: 150, until: 200},
		{name: "after them", history: damaged, since: 320},
		{name: "a tenant gets whole minutes", history: damaged, tenant: tenant, want: "from 360; -180 no longer has; 180-300 was restored; 300-360 has a file"},
		{name: "and none of the cluster's names", history: edited, tenant: tenant, want: "from 240; -240 did not keep all of these topics"},
	} {
		q := &Query{Name: "h", Filters: strings.Fields(c.filters), Since: timeOf(c.since * s), Namespace: c.tenant}
		asked := periodOf(during("", c.since, c.until))
		if got := coverageText(coverageOf(c.history, q, asked)); got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

// coverageText has times in seconds, and only the beginning of a fixed text.
func coverageText(c Coverage) string {
	seconds := func(t time.Time) any {
		if t.IsZero() {
			return ""
		}
		return t.Unix()
	}
	var parts []string
	if !c.CompleteSince.IsZero() {
		parts = append(parts, fmt.Sprint("from ", seconds(c.CompleteSince)))
	}
	for _, g := range c.Gaps {
		text := strings.TrimPrefix(g.Text, "history h ")
		for _, rest := range []string{" its oldest", " or recovered", " that no"} {
			text, _, _ = strings.Cut(text, rest)
		}
		parts = append(parts, fmt.Sprintf("%v-%v %s", seconds(g.Since), seconds(g.Until), text))
	}
	return strings.Join(parts, "; ")
}
