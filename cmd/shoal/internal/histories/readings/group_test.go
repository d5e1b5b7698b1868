package readings

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// historyOf has messages such as "p/oven/temp 95 10m": a topic, a payload, and how long ago.
func historyOf(name, filter string, messages ...string) *testHistory {
	h := newHistory(name, filter)
	for _, m := range messages {
		words := append(strings.Fields(m), "0s")
		ago, _ := time.ParseDuration(words[2])
		h.add(words[0], words[1], ago)
	}
	return h
}

func TestGroupsAndAges(t *testing.T) {
	grouped := Query{GroupLevel: 2, Limits: upTo80("temp"), StaleAfter: 10 * time.Minute}
	with := func(q Query, change func(*Query)) Query { change(&q); return q }
	aged := Query{Limits: upTo80("temp"), StaleAfter: 10 * time.Minute, MaxAge: 5 * time.Minute}
	for _, c := range []struct {
		name     string
		q        Query
		messages []string
		want     string
	}{
		{"only temp is checked", grouped, []string{"p/a/rpm 1500", "p/a/temp 60", "p/b/rpm 70", "p/b/temp 95"}, "p/a rpm=1500(0s) temp=60(0s), p/b rpm=70(0s) temp=95!(0s)"},
		{"a status that was sent once", grouped, []string{"p/a/status online 100h", "p/a/temp 60"}, "p/a status=online(360000s) temp=60(0s)"},
		{"all topics are silent", grouped, []string{"p/a/status online 1h", "p/a/temp 60 11m"}, "p/a~ status=online(3600s) temp=60(660s)"},
		{"levels begin names", grouped, []string{`p/a {"x":1}`, `p/a/data {"y":2}`, `p/a/l [{"id":"k","v":3}]`, "p/a/m/r.1 4", "p 5"}, `p =5(0s), p/a x=1(0s) data.y=2(0s) l[k].v=3(0s) m/r\.1=4(0s)`},
		{"asked by such names", with(grouped, func(q *Query) { q.Fields = []string{"l[k].v", "l.0.v", `m/r\.1`, "data.y", "datay", "data."} }),
			[]string{`p/a/data {"y":2}`, `p/a/l [{"id":"k","v":3}]`, "p/a/m/r.1 4"}, `p/a data.y=2(0s) l[k].v=3(0s) l.0.v=3(0s) m/r\.1=4(0s)`},
		{"a topic that is no single value", grouped, []string{`p/a/temp {"value":95}`}, "p/a temp.value=95(0s) temp=(no single value)?(0s)"},
		{"one name in two topics", grouped, []string{`p/a {"temp":95}`, "p/a/temp 60", `p/b {"temp":60}`, "p/b/temp 95", `p/c {"temp":60}`, "p/c/temp 61", `p/d {"temp":60}`, "p/d/temp ERR"},
			"p/a temp=95!?(0s), p/b temp=95!?(0s), p/c temp=(in two topics)?(0s), p/d temp=ERR?(0s)"},
		{"names that sort alike", grouped, []string{"p/01/a 1", "p/1/b 2", "p/01/c 3"}, "p/01 a=1(0s) c=3(0s), p/1 b=2(0s)"},
		{"a search finds whole rows", with(grouped, func(q *Query) { q.Search = "T" }), []string{"p/t/rpm 1", "p/t/x 2", "p/b/temp 3"}, "p/t rpm=1(0s) x=2(0s)"},
		{"excluded", Query{StaleAfter: time.Minute, Exclude: []string{"p/+/status", "p/old/#"}}, []string{"p/old 1 9h", "p/old/temp 1 9h", "p/a/status online 9h", "p/a/temp 60"}, "p/a/temp =60"},
		{"a row by its name", with(grouped, func(q *Query) { q.Filter = "p/a" }), []string{"p/a/temp 60", "p/ab/temp 61"}, "p/a temp=60(0s)"},
		{"excluded by its name", with(grouped, func(q *Query) { q.Exclude = []string{"p/a", "p", "+/c"} }),
			[]string{"p/a 1", "p/a/temp 95", "p/ab/temp 60", "p 2", "p/c 3", "p/c/temp 61"}, "p/ab temp=60(0s), p/c temp=61(0s)"},
		{"a dead probe", aged, []string{`p/a {"temp":60,"x":1} 6m`, `p/b {"temp":95} 6m`, `p/c {"temp":60} 5m`, `p/a {"rpm":1}`, `p/b {"rpm":1}`},
			"p/a rpm=1 temp=60?(360s) x=1(360s), p/b rpm=1 temp=95!?(360s), p/c temp=60"},
		{"a dead probe with its own topic", with(aged, func(q *Query) { q.GroupLevel = 2 }), []string{"p/a/temp 60 1h", "p/a/rpm 1"}, "p/a rpm=1(0s) temp=60?(3600s)"},
		{"a silent row has one mark", aged, []string{`p/a {"temp":60} 11m`, `p/b {"temp":60} 9m`}, "p/a~ temp=60, p/b temp=60?"},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { expect(t, list(t, c.q, historyOf("h", "#", c.messages...)), c.want+" +0") })
		})
	}
}

// TestGroupLacksNoTopicInSilence: a row does not pass while the topic with its threshold may still be unread, or was dropped.
func TestGroupLacksNoTopicInSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, q := historyOf("h", "#", "p/a/temp 95"), Query{GroupLevel: 2, Limits: upTo80("temp")}
		for range 1000 {
			h.add("p/a/rpm", "1", 0)
		}
		h.fileTime = roundTime
		expect(t, list(t, q, h), "p/a rpm=1(0s) temp=(still reading)? +0")

		h = historyOf("h", "#", "p/a/rpm 1", "p/b/rpm 1")
		expect(t, list(t, q, h), "p/a rpm=1(0s), p/b rpm=1(0s) +0")
		h.index.losses.add("p/a/te", 1)
		expect(t, list(t, q, h), "p/a rpm=1(0s) temp=(left out)?, p/b rpm=1(0s) +0")
	})
}

// TestEachRowIsExcludedByItsName: and no other row with it, whatever its topics and the grouping are.
func TestEachRowIsExcludedByItsName(t *testing.T) {
	h := historyOf("h", "#", `g/gw/data {"d":"o1","temp":1}`, `g/gw/data {"d":"o2","temp":2}`, `g/gw {"d":"o1","rpm":3}`, "p/9/temp 4", "p/9/zone/temp 5", "p/90 6")
	h.keys = &shoalpb.HistoryKeys{Device: []string{"d"}}
	names := func(q Query) (all []string) {
		for _, r := range list(t, q, h).Items {
			all = append(all, r.Name())
		}
		return all
	}
	for level := range 5 {
		all := names(Query{GroupLevel: level})
		for i, name := range all {
			got := names(Query{GroupLevel: level, Exclude: []string{name}})
			if err := CheckExclude(name); err != nil || !slices.Equal(got, slices.Delete(slices.Clone(all), i, i+1)) {
				t.Errorf("level %d: without %s, %q are left of %q (%v)", level, name, got, all, err)
			}
		}
	}
}

// TestSkippedRowsAreCounted: and the fields that may have been meant are named, until they have limits too.
func TestSkippedRowsAreCounted(t *testing.T) {
	h := historyOf("h", "#", `p/a {"temp":60,"case":{"temp":30}}`, `p/b/data {"temp":95}`, "p/c/zone1/temp 95", `p/d {"oiltemp":1}`, `p/e {"data":{"temp":95}}`)
	for _, c := range []struct {
		q    Query
		want string
	}{
		{Query{GroupLevel: 2, Limits: upTo80("temp"), Only: "marked"}, "1 [data.temp zone1/temp]"},
		{Query{GroupLevel: 2, Limits: Limits{"temp": {}, "data.temp": {}, "zone1/temp": {}}}, "1 []"},
		{Query{Limits: upTo80("temp")}, "2 [data.temp]"},
		{Query{GroupLevel: 2}, "0 []"},
	} {
		if l := list(t, c.q, h); fmt.Sprint(l.Skipped, l.Similar) != c.want {
			t.Errorf("%+v: %d are skipped, and %q similar; want %s", c.q, l.Skipped, l.Similar, c.want)
		}
	}
}

// TestDeadProbeOutlastsItsMessages: its row does not pass when the history drops its topic. It is forgotten with the row.
func TestDeadProbeOutlastsItsMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := historyOf("h", "#", "p/a/temp 60 1h", "p/b/temp ERR 1h", "p/c/temp 60 1h", "p/gone/temp 60 1h", "p/a/job/1 7", "p/a/rpm 1")
		q := Query{GroupLevel: 2, Limits: upTo80("temp"), MaxAge: time.Minute}
		list(t, q, h)
		h.first = uint64(len(h.records))
		h.add("p/a/rpm", "1", 0)
		h.add("p/b/rpm", "2", 0)
		h.add("p/c", `{"temp":61}`, 0)
		expect(t, list(t, q, h), "p/a rpm=1(0s) temp=(no longer kept)?(3600s), p/b rpm=2(0s) temp=(no longer kept)?(3600s), p/c temp=61(0s) +0")
		for _, ungrouped := range []Query{{}, {MaxAge: time.Minute}} {
			expect(t, list(t, ungrouped, h), "p/a/rpm =1, p/b/rpm =2, p/c temp=61 +0")
		}
		if n := len(h.index.entries); n != 6 {
			t.Errorf("the index has %d topics, want the three probes beside those with messages", n)
		}

		h.first = uint64(len(h.records))
		h.add("p/a/temp", "62", 0)
		if expect(t, list(t, q, h), "p/a temp=62(0s) +0"); len(h.index.entries) != 1 {
			t.Errorf("the index has %d topics", len(h.index.entries))
		}
		if h.index.clear(); h.index.memory.used() != 0 {
			t.Errorf("%d bytes are left", h.index.memory.used())
		}
	})
}

// plainRow is what a fold over all messages knows of a row.
type plainRow struct {
	age    time.Duration
	values map[string]plainValue
}

type plainValue struct {
	number int
	age    time.Duration
}

func (r *plainRow) marks(q *Query) marks {
	m := marks{isStale: r.age > q.StaleAfter, isSkipped: true}
	for field := range q.Limits {
		v, has := r.values[field]
		m.isSkipped = m.isSkipped && !has
		if !has && r.hasSimilar(field) {
			m.isUnchecked, m.isSkipped = true, false
		}
		m.isOutside, m.isUnchecked = m.isOutside || v.number > 80, m.isUnchecked || has && !m.isStale && q.MaxAge > 0 && v.age > q.MaxAge
	}
	return m
}

// hasSimilar reports whether the row has a field under a longer name.
func (r *plainRow) hasSimilar(field string) bool {
	has := false
	for name := range r.values {
		has = has || field != "" && (strings.HasSuffix(name, "/"+field) || strings.HasSuffix(name, "."+field))
	}
	return has
}

// TestOptionsEqualFold draws the options, and how histories share the topics of a row. Pages, counts and orders are those
// of a plain fold, also from a new leader's index.
func TestOptionsEqualFold(t *testing.T) {
	for seed := range uint64(300) {
		synctest.Test(t, func(t *testing.T) { checkOptions(t, seed) })
	}
}

func checkOptions(t *testing.T, seed uint64) {
	r := rand.New(rand.NewPCG(seed, 107))
	pick := func(all ...string) string { return all[r.IntN(len(all))] }
	q := Query{
		GroupLevel: r.IntN(4), MaxAge: time.Duration(r.IntN(3)) * 20 * time.Second, StaleAfter: time.Duration(10+r.IntN(60)) * time.Second, Limit: 1 + r.IntN(6),
		Exclude: []string{pick("p/+/rpm", "p/2/#", "x"), pick("p/01/data", "x")}, Only: pick("", "", "marked", "stale", "unchecked"),
		Limits: Limits{pick("temp", "data.temp", "1/temp", ""): {Max: new(80.0)}, "data.bar": {Max: new(80.0)}},
	}
	var all []*testHistory
	for _, filter := range strings.Fields(pick("p/#", "p/1/# p/01/# p/2/# p/10/#", "p/+/temp p/+/rpm p/+/data", "p/+/temp p/#")) {
		all = append(all, newHistory(filter, filter))
	}
	fold := map[string]*plainRow{}
	for age := 100 * time.Second; age > 0; age -= time.Duration(1+r.IntN(6)) * time.Second {
		levels, field, number := []string{"p", pick("1", "01", "2", "10"), pick("temp", "rpm", "data")}, "", r.IntN(100)
		name, payload := strings.Join(levels, "/"), fmt.Sprint(number)
		if levels[2] == "data" {
			field = pick("temp", "bar")
			payload = fmt.Sprintf(`{%q:%d}`, field, number)
		}
		for _, h := range all {
			if topic.MatchOne(h.filter, name) {
				h.add(name, payload, age)
			}
		}
		if topic.MatchOne(q.Exclude[0], name) || topic.MatchOne(q.Exclude[1], name) {
			continue
		}
		if q.GroupLevel > 0 {
			name, field = strings.Join(levels[:q.GroupLevel], "/"), strings.Trim(strings.Join(levels[q.GroupLevel:], "/")+"."+field, ".")
		}
		if fold[name] == nil {
			fold[name] = &plainRow{values: map[string]plainValue{}}
		}
		fold[name].age, fold[name].values[field] = age, plainValue{number, age}
	}
	all = slices.DeleteFunc(all, func(h *testHistory) bool { return len(h.records) == 0 })

	var counts List
	var want []string
	for _, name := range slices.SortedFunc(maps.Keys(fold), compareTopics) {
		if counts.count(fold[name].marks(&q), q.Only, true) {
			want = append(want, name)
		}
	}
	first := list(t, q, all...)
	if got := [...]int{first.Topics, first.Stale, first.Outside, first.Unchecked, first.Skipped, first.More + len(first.Items)}; got != [...]int{counts.Topics, counts.Stale, counts.Outside, counts.Unchecked, counts.Skipped, len(want)} {
		t.Fatalf("seed %d: the counts are %v, want %+v", seed, got, counts)
	}
	var got []string
	for page, next := first, q; ; page = list(t, next, all...) {
		for _, row := range page.Items {
			values := map[string]plainValue{}
			for _, v := range row.Values {
				if v.Unknown == Missing {
					continue
				}
				if v.AgeSeconds == nil {
					v.AgeSeconds = &row.AgeSeconds
				}
				values[v.Field] = plainValue{int(*v.Number), time.Duration(*v.AgeSeconds) * time.Second}
			}
			if plain := fold[row.Topic]; plain == nil || !maps.Equal(values, plain.values) || q.marksOfRow(&row) != plain.marks(&q) {
				t.Fatalf("seed %d: %+v gives %s, want %+v", seed, q, text(List{Items: []Row{row}}), plain)
			}
			got = append(got, row.Topic)
		}
		if next.After = page.Next; page.More == 0 {
			break
		}
		next.NoCount = r.IntN(2) == 0
		all[r.IntN(len(all))].index = newIndex(&memory{limit: 1 << 30})
	}
	if !slices.Equal(got, want) {
		t.Fatalf("seed %d: the pages have %q, want %q", seed, got, want)
	}

	q.Order, got = Order{ByAge: true, ProblemsFirst: true}, nil
	slices.SortFunc(want, func(a, b string) int {
		return (fold[a].marks(&q).rank()-fold[b].marks(&q).rank())*1000 + int((fold[a].age - fold[b].age).Seconds())
	})
	for _, row := range list(t, q, all...).Items {
		got = append(got, row.Topic)
	}
	if !slices.Equal(got, want[:min(len(want), q.Limit)]) {
		t.Fatalf("seed %d: the first problems are %q, want %q", seed, got, want)
	}
}
