package readings

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/cluster"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// testHistory has files of 100 records, each of which takes fileTime to read.
type testHistory struct {
	name, filter string
	records      []testRecord
	first        uint64
	fileTime     time.Duration
	index        *index
	read         int
	decoded      int
}

type testRecord struct {
	topic, payload string
	at             time.Time
}

func newHistory(name, filter string) *testHistory {
	return &testHistory{name: name, filter: filter, index: newIndex(&memory{limit: 1 << 30})}
}

func (h *testHistory) add(topic, payload string, ago time.Duration) {
	h.records = append(h.records, testRecord{topic, payload, time.Now().Add(-ago)})
}

func (h *testHistory) info() *shoalpb.HistoryInfo {
	return &shoalpb.HistoryInfo{
		State: &shoalpb.HistoryState{Id: 1, Definition: &shoalpb.HistoryDefinition{Name: h.name, Filters: []string{h.filter}}}, Leader: h.name,
		First: h.first, End: uint64(len(h.records)), FirstWallUs: uint64(h.records[h.first].at.UnixMicro()), NowUs: uint64(time.Now().UnixMicro()),
	}
}

func (h *testHistory) scan(from, to uint64) (uint64, error) {
	time.Sleep(h.fileTime)
	rest := max(from, (to-1)/100*100)
	for i, r := range slices.Backward(h.records[rest:to]) {
		h.read++
		h.index.offer(r.topic, rest+uint64(i), uint64(r.at.UnixMicro()), func() (string, []byte) {
			h.decoded++
			return "client of " + r.topic, []byte(r.payload)
		})
	}
	return rest, nil
}

type testCluster []*testHistory

func (c testCluster) Histories(context.Context) (page cluster.Page[*shoalpb.HistoryInfo], err error) {
	for _, h := range c {
		page.Items = append(page.Items, h.info())
	}
	return page, nil
}

func (c testCluster) Readings(_ context.Context, node string, p Part) (List, error) {
	h := c[slices.IndexFunc(c, func(h *testHistory) bool { return h.name == node })]
	if h.index == nil {
		return List{}, errors.New("it is down")
	}
	if h.index.isDue() {
		if err := h.index.round(h.info(), h.scan); err != nil {
			return List{}, err
		}
	}
	return h.index.list(&p, time.Now()), nil
}

func list(t *testing.T, q Query, all ...*testHistory) List {
	if q.Limit == 0 {
		q.Limit = 100
	}
	l, err := New(testCluster(all)).List(t.Context(), q)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// text marks what is stale with ~, and what is outside with !.
func text(l List) string {
	var rows []string
	for _, r := range l.Items {
		row := r.Topic + map[bool]string{true: "~"}[r.Stale]
		for _, v := range r.Values {
			if row += " " + v.Field + "=" + v.Text; v.Text == "" && v.Number != nil {
				row += fmt.Sprint(*v.Number)
			}
			if row += map[bool]string{true: "!"}[v.Outside]; v.AgeSeconds != nil {
				row += fmt.Sprintf("(%ds)", *v.AgeSeconds)
			}
		}
		rows = append(rows, row)
	}
	return fmt.Sprintf("%s +%d", strings.Join(rows, ", "), l.More)
}

func expect(t *testing.T, l List, want string) {
	t.Helper()
	if got := text(l); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestFields(t *testing.T) {
	for payload, want := range map[string]string{
		"\ufeff 21.5\n": "=21.5", "on": "=on", `"7"`: "=7", "true": "=true", "NaN": "=NaN", "1e999": "=1e999",
		"": "", "null": "=null", `"1.10"`: "=1.10", "\xff": "", "\x08\x01": "", `{"a":`: `={"a":`,
		`{"t":"-4","m":{"rpm":9,"on":false},"x.y":[1,"b"],"":3,"n":null}`: `t=-4 m.rpm=9 m.on=false x\.y.0=1 x\.y.1=b n=null`,
		`{"w":[1,2,3,4,5,6,7,8,9],"t":1}`:                                 "w.0=1 w.1=2 w.2=3 w.3=4 w.4=5 w.5=6 w.6=7 w.7=8 t=1",
		strings.Repeat("€", 30):                                           "=" + strings.Repeat("€", 21) + "…",
		strings.Repeat("[", 9000) + strings.Repeat("]", 9000):             "",
		`{"t":95,"image":"` + strings.Repeat("x", 1<<20) + `"}`:           "t=95 image=" + strings.Repeat("x", 64) + "…",
	} {
		var got []string
		for _, f := range appendFields(nil, []byte(payload)) {
			if f.text == "" && !math.IsNaN(f.number) {
				f.text = fmt.Sprint(f.number)
			}
			got = append(got, f.name+"="+f.text)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%.80q: %q, want %q", payload, got, want)
		}
	}
}

// TestSelection: sorting and counting cover all topics of all histories, and a topic that two of them keep counts once.
func TestSelection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old, young := newHistory("old", "p/#"), newHistory("young", "#")
		old.add("p/2", `{"t":90}`, 24*time.Hour)
		old.add("p/10", `{"t":1}`, time.Minute)
		for _, h := range []*testHistory{old, young} {
			h.add("p/10", `{"t":20}`, 3*time.Second)
			h.add("p/1", `{"t":"broken"}`, 2*time.Second)
			h.add("p/9", `{"u":1}`, time.Second)
		}
		young.add("Q/1", `{"t":5}`, 0)
		limits, err := ParseLimits(`{"t":{"min":10,"max":80}}`)
		if err != nil {
			t.Fatal(err)
		}
		for want, q := range map[string]Query{
			"Q/1 t=5!, p/1 t=broken, p/2~ t=90!, p/9 u=1, p/10 t=20 +0": {},
			"p/10 t=20 +4":                           {Order: Order{IsDescending: true}, Limit: 1},
			"p/2~ t=90!, p/10 t=20 +3":               {Order: Order{ByField: true, Field: "t", IsDescending: true}, Limit: 2},
			"p/10 t=20, p/2~ t=90!, p/1 t=broken +1": {Order: Order{ByField: true, Field: "t"}, Filter: "p/+", Limit: 3},
			"Q/1 t=5!, p/9 u=1 +3":                   {Order: Order{ByAge: true}, Limit: 2},
			"p/2~ t=90! +0":                          {Only: "stale"},
			"Q/1 t=5!, p/2~ t=90! +0":                {Only: "marked"},
			"Q/1 t=5! +0":                            {Search: "q/"},
			"p/9 u=1 +0":                             {Client: "client of p/9"},
		} {
			q.Limits, q.StaleAfter = limits, time.Hour
			l := list(t, q, young, old)
			if expect(t, l, want); q.Filter+q.Search+q.Client == "" && (l.Topics != 5 || l.Stale != 1 || l.Outside != 2) {
				t.Errorf("%+v counts %d, %d stale, %d outside", q, l.Topics, l.Stale, l.Outside)
			}
		}
		old.index = nil
		l := list(t, Query{}, young, old)
		if expect(t, l, "Q/1 t=5 +0"); fmt.Sprint(l.Problems) != "[history old: it is down]" {
			t.Error(l.Problems)
		}
	})
}

// TestPastComesLater: the first answer has the active topics, whatever the length of the history. Ten pages that ask all
// the time read each record once and within their share, see new messages meanwhile, and find the topic that has stopped.
func TestPastComesLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const records = 20_000
		h := newHistory("h", "#")
		h.add("stopped", "7", 24*time.Hour)
		for i := range records {
			h.add(fmt.Sprint("s", i%2), fmt.Sprint(i), time.Duration(records-i)*time.Second)
		}
		h.fileTime = 50 * time.Millisecond
		began := time.Now()
		l := list(t, Query{}, h)
		if expect(t, l, "s0 =19998, s1 =19999 +0"); time.Since(began) > roundTime || time.Since(l.SearchingBefore) > time.Hour {
			t.Errorf("the first answer took %v, and is searching before %v", time.Since(began), l.SearchingBefore)
		}
		h.add("s0", "-1", 0)
		time.Sleep(roundPause)
		expect(t, list(t, Query{}, h), "s0 =-1, s1 =19999 +0")
		for ; !l.SearchingBefore.IsZero(); l = list(t, Query{}, h) {
			time.Sleep(200 * time.Millisecond)
		}
		expect(t, l, "s0 =-1, s1 =19999, stopped =7 +0")
		if busy := records / 100 * h.fileTime; h.read != len(h.records) || h.decoded > 400 || time.Since(began) < 2*(busy-roundTime-h.fileTime) {
			t.Errorf("in %v, %d records were read and %d decoded", time.Since(began), h.read, h.decoded)
		}
		if c := l.Items[1].Values[0].Trend; c.Seconds < 3600 || c.Seconds > 4200 || c.Max != 19999 || !slices.IsSorted(c.Heights) || len(c.Heights) < maxSamples {
			t.Errorf("the chart is %+v, want the last hour", c)
		}

		h.first = 100
		time.Sleep(roundPause)
		expect(t, list(t, Query{}, h), "s0 =-1, s1 =19999 +0")
		if h.index.clear(); h.index.memory.used.Load() != 0 {
			t.Errorf("%d bytes are left", h.index.memory.used.Load())
		}
	})
}

// TestFieldsInSeveralMessages: a field that the last message lacks stays for an hour, with its own age.
func TestFieldsInSeveralMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHistory("h", "#")
		h.add("s", `{"retired":1}`, 2*time.Hour)
		h.add("s", `{"b":1}`, time.Minute)
		h.add("s", `{"a":1}`, 0)
		expect(t, list(t, Query{}, h), "s a=1 b=1(60s) +0")
		time.Sleep(roundPause)
		for _, payload := range []string{`{"b":2}`, `{"b":3}`, `{"a":2}`} {
			h.add("s", payload, 0)
		}
		expect(t, list(t, Query{}, h), "s a=2 b=3(0s) +0")
		time.Sleep(time.Hour)
		h.add("s", `{"a":3}`, 0)
		expect(t, list(t, Query{}, h), "s a=3 +0")
	})
}

// TestMemoryIsBounded: charts go first, and then topics.
func TestMemoryIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHistory("h", "#")
		h.index.memory.limit = 100 << 10
		for i := range 1000 {
			h.add(fmt.Sprint(i), "1", time.Second)
			h.add(fmt.Sprint(i), "2", 0)
		}
		l := list(t, Query{Limit: 1000}, h)
		charts := len(slices.DeleteFunc(slices.Clone(l.Items), func(r Row) bool { return r.Values[0].Trend == nil }))
		if used := h.index.memory.used.Load(); !l.Full || used > 101<<10 || charts < 50 || l.Topics < 2*charts {
			t.Errorf("%d topics with %d charts take %d bytes; full: %v", l.Topics, charts, used, l.Full)
		}
	})
}

// TestNoValueMisleads: null takes the place of a number, and a row says that it lacks fields.
func TestNoValueMisleads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHistory("h", "#")
		h.add("dead", `{"t":20}`, time.Minute)
		h.add("dead", `{"t":null}`, time.Second)
		fields := ""
		for i := range maxFields {
			fields += fmt.Sprintf(`"f%d":1,`, i)
		}
		h.add("full", "{"+strings.TrimSuffix(fields, ",")+"}", time.Second)
		h.add("wide", "{"+fields+`"t":96}`, time.Second)
		rows := list(t, Query{}, h).Items
		if v := rows[0].Values[0]; v.Number != nil || v.Text != "null" || rows[1].Cut || !rows[2].Cut || len(rows[2].Values) != maxFields {
			t.Errorf("%+v", rows)
		}
	})
}

// TestLeaderMoves: a list of histories that is a second old causes no failure.
func TestLeaderMoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHistory("h", "#")
		h.add("a", "1", time.Second)
		c := &movingCluster{testCluster{h}, "n1"}
		s := New(c)
		for _, c.leader = range []string{"n1", "n2"} {
			if l, err := s.List(t.Context(), Query{Limit: 1}); err != nil || len(l.Items) != 1 || l.Problems != nil {
				t.Errorf("at %s: %+v, %v", c.leader, l, err)
			}
			time.Sleep(time.Second)
		}
	})
}

type movingCluster struct {
	testCluster
	leader string
}

func (c *movingCluster) Histories(ctx context.Context) (cluster.Page[*shoalpb.HistoryInfo], error) {
	page, err := c.testCluster.Histories(ctx)
	page.Items[0].Leader = c.leader
	return page, err
}

func (c *movingCluster) Readings(ctx context.Context, node string, p Part) (List, error) {
	if node != c.leader {
		return List{}, errors.New("this node no longer leads its shard")
	}
	return c.testCluster.Readings(ctx, p.History, p)
}

// TestCostlyRoundsAreFurtherApart: but values never get older than maxRoundPause.
func TestCostlyRoundsAreFurtherApart(t *testing.T) {
	for fileTime, want := range map[time.Duration]int{time.Millisecond: 12, 80 * time.Millisecond: 6, 400 * time.Millisecond: 3} {
		synctest.Test(t, func(t *testing.T) {
			h := newHistory("h", "#")
			h.add("a", "1", 0)
			list(t, Query{}, h)
			h.fileTime = fileTime
			rounds := map[time.Time]bool{}
			for tick, i := time.Tick(time.Second), 0; i < 12; i++ {
				<-tick
				h.add("a", "1", 0)
				list(t, Query{}, h)
				rounds[h.index.roundAt] = true
			}
			if len(rounds) != want {
				t.Errorf("%d rounds of %v in 12 s, want %d", len(rounds), fileTime, want)
			}
		})
	}
}
