package readings

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/report"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// during is a period from so many minutes ago until so many. With 0 it has not ended.
func during(filter string, since, until time.Duration) *shoalpb.HistoryPeriod {
	p := &shoalpb.HistoryPeriod{Filter: filter, SinceUs: uint64(time.Now().Add(-since * time.Minute).UnixMicro())}
	if until != 0 {
		p.UntilUs = uint64(time.Now().Add(-until * time.Minute).UnixMicro())
	}
	return p
}

// periods has those of each history. One without a filter is an interruption.
type periods map[string][]*shoalpb.HistoryPeriod

type editedCluster struct {
	testCluster
	periods periods
}

func (c editedCluster) Histories(ctx context.Context) (report.Page[*shoalpb.HistoryInfo], error) {
	page, err := c.testCluster.Histories(ctx)
	for _, h := range page.Items {
		s := h.State
		s.Definition.Filters = nil
		for _, p := range c.periods[s.Definition.Name] {
			if p.Filter == "" {
				s.Interruptions = append(s.Interruptions, p)
			} else if s.Kept = append(s.Kept, p); p.UntilUs == 0 {
				s.Definition.Filters = append(s.Definition.Filters, p.Filter)
			}
		}
	}
	return page, err
}

func (c editedCluster) list(t *testing.T, q Query) List {
	q.Limit = 100
	l, err := New(c).List(t.Context(), q)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// TestTopicComesFromWhereItWasKeptLongest: each of two histories has had one of the topics first.
func TestTopicComesFromWhereItWasKeptLongest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old, young := newHistory("old", ""), newHistory("young", "")
		old.add("p/1", "21", 50*time.Minute)
		young.add("p/2", "95", 20*time.Minute)
		old.add("p/3", "23", 0)
		young.add("p/3", "23", 0)
		for _, own := range [][]*shoalpb.HistoryPeriod{
			{during("p/1", 60, 0), during("p/#", 10, 0)},
			{during("p/1", 60, 10), during("p/#", 10, 0)},
			{during("p/#", 60, 25), during("p/1", 25, 0), during("p/#", 2, 0)},
		} {
			c := editedCluster{testCluster{old, young}, periods{"old": own, "young": {during("p/#", 30, 0)}}}
			l := c.list(t, Query{Filter: "p/+", Limits: upTo80(""), Window: DefaultWindow})
			if expect(t, l, "p/1 =21, p/2 =95!, p/3 =23 +0"); l.Topics != 3 || !l.IsComplete() || fmt.Sprint(l.Histories) != "[old young]" {
				t.Errorf("%v: %d topics of %s, with %q", own, l.Topics, l.Histories, l.Problems)
			}
		}
	})
}

func TestGapInWindowIsIncomplete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type all = []*shoalpb.HistoryPeriod
		const notKept = "[history h: it did not keep p/# during a part of the window]"
		paused, tenant := all{during("p/#", 60, 3), during("p/1", 3, 2), during("p/#", 2, 0)}, &topic.Namespace{Tenant: "acme", Mountpoint: "p/"}
		for _, c := range []struct {
			name    string
			periods all
			query   Query
			want    string
		}{
			{"a new history", all{during("p/#", 1, 0)}, Query{}, "[]"},
			{"a wider filter", all{during("p/1", 60, 1), during("p/#", 1, 0)}, Query{}, "[]"},
			{"a filter that came back", paused, Query{}, notKept},
			{"a topic that it always had", paused, Query{Filter: "p/1"}, "[]"},
			{"excluded topics", paused, Query{Exclude: []string{"p/#"}}, "[]"},
			{"a tenant", paused, Query{Namespace: tenant}, "[history h: it did not keep # during a part of the window]"},
			{"another tenant", append(all{during("q/#", 60, 0)}, paused...), Query{Namespace: &topic.Namespace{Tenant: "q", Mountpoint: "q/"}}, "[]"},
			{"a gap before the window", all{during("p/#", 60, 9), during("p/#", 7, 0)}, Query{}, "[]"},
			{"a long gap", all{during("p/#", 60, 50), during("#", 1, 0)}, Query{}, notKept},
			{"a filter that has just gone", all{during("p/#", 60, 1), during("p/1", 1, 0)}, Query{}, notKept},
			{"a filter that is long gone", all{during("p/#", 60, 9), during("p/1", 9, 0)}, Query{}, "[]"},
			{"a restore", all{during("p/#", 60, 0), during("", 30, 1)}, Query{}, "[history h: it was restored or recovered, and may lack messages of the window]"},
			{"an old restore", all{during("p/#", 60, 0), during("", 30, 9)}, Query{}, "[]"},
		} {
			h, q := historyOf("h", "", "p/1 20"), c.query
			cluster := editedCluster{testCluster{h}, periods{"h": c.periods}}
			if q.Limits = upTo80(""); len(cluster.list(t, q).Problems) > 0 {
				t.Errorf("%s: the latest values are incomplete", c.name)
			}
			for _, q.IsWindowAuto = range []bool{true, false} {
				q.Window = DefaultWindow
				if got := fmt.Sprint(cluster.list(t, q).Problems); got != c.want {
					t.Errorf("%s: got %s, want %s", c.name, got, c.want)
				}
			}
		}
	})
}

// TestShortWindowSaysSinceWhen: unless another history answers for the topics.
func TestShortWindowSaysSinceWhen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		short, long := newHistory("short", "#"), newHistory("long", "#")
		for _, h := range []*testHistory{short, long} {
			h.add("a", "1", time.Hour)
			h.add("a", "2", time.Minute)
			h.add("a", "3", 0)
		}
		q := Query{Limits: upTo80(""), Window: DefaultWindow, IsWindowAuto: true}
		short.first, long.first = 2, 1
		if l := list(t, q, short); !l.IsComplete() || time.Since(l.CheckedSince) != time.Minute {
			t.Errorf("checked since %v, with %q", l.CheckedSince, l.Problems)
		}
		if l := list(t, q, short, long); !l.CheckedSince.IsZero() {
			t.Errorf("a whole window is checked since %v", l.CheckedSince)
		}
	})
}
