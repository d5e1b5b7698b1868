//test:package slow

package readings

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/payload"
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
	// fileRecords is 100 if it is 0.
	fileRecords uint64
	keys        *shoalpb.HistoryKeys
}

type testRecord struct {
	topic, payload, publisher string
	at                        time.Time
}

func newHistory(name, filter string) *testHistory {
	return &testHistory{name: name, filter: filter, index: newIndex(&memory{limit: 1 << 30})}
}

func (h *testHistory) add(topic, payload string, ago time.Duration) {
	h.records = append(h.records, testRecord{topic, payload, "", time.Now().Add(-ago)})
}

func (h *testHistory) info() *shoalpb.HistoryInfo {
	removedUs := uint64(0)
	if h.first > 0 {
		removedUs = uint64(h.records[h.first-1].at.UnixMicro())
	}
	return &shoalpb.HistoryInfo{
		State: &shoalpb.HistoryState{Id: 1, RemovedWallUs: removedUs, Definition: &shoalpb.HistoryDefinition{Name: h.name, Filters: []string{h.filter}, Keys: h.keys}}, Leader: h.name,
		First: h.first, End: uint64(len(h.records)), FirstWallUs: uint64(h.records[h.first].at.UnixMicro()), NowUs: uint64(time.Now().UnixMicro()),
	}
}

func (h *testHistory) scan(from, to uint64, visit func(record)) (uint64, error) {
	time.Sleep(h.fileTime)
	rest := max(from, to-1-(to-1)%cmp.Or(h.fileRecords, 100))
	for i, r := range slices.Backward(h.records[rest:to]) {
		h.read++
		visit(record{r.topic, cmp.Or(r.publisher, "client of "+r.topic), rest + uint64(i), uint64(r.at.UnixMicro()), []byte(r.payload)})
	}
	return rest, nil
}

type testCluster []*testHistory

func (c testCluster) Histories(context.Context) (page report.Page[*shoalpb.HistoryInfo], err error) {
	for _, h := range c {
		page.Items = append(page.Items, h.info())
	}
	return page, nil
}

func (c testCluster) Ask(_ context.Context, node string, p Part) (Answer, error) {
	h := c[slices.IndexFunc(c, func(h *testHistory) bool { return h.name == node })]
	if h.index == nil {
		return Answer{}, errors.New("it is down")
	}
	h.index.turn <- struct{}{} // as a node does: a query may ask one history for several parts at once
	defer func() { <-h.index.turn }()
	err := h.index.catchUp(h.info(), &p, roundTime, h.scan)
	return h.index.list(&p, time.Now(), true), err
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

// text marks what is stale with ~, what is outside with !, and what cannot be checked with ?.
func text(l List) string {
	var rows []string
	for _, r := range l.Items {
		row := r.Name() + map[bool]string{true: "~"}[r.Stale]
		for _, v := range r.Values {
			if row += " " + v.Field + "=" + v.Text; v.Text == "" && v.Number != nil {
				row += fmt.Sprint(*v.Number)
			}
			if row += map[bool]string{true: "!"}[v.Outside] + map[bool]string{true: "?"}[v.Unchecked]; v.AgeSeconds != nil {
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
			"Q/1 t=5!, p/1 t=broken?, p/2~ t=90!, p/9 u=1, p/10 t=20 +0": {},
			"p/10 t=20 +4":                                    {Order: Order{IsDescending: true}, Limit: 1},
			"p/2~ t=90!, p/10 t=20 +3":                        {Order: Order{ByField: true, Field: "t", IsDescending: true}, Limit: 2},
			"p/10 t=20, p/2~ t=90!, p/1 t=broken? +1":         {Order: Order{ByField: true, Field: "t"}, Filter: "p/+", Limit: 3},
			"Q/1 t=5!, p/9 u=1 +3":                            {Order: Order{ByAge: true}, Limit: 2},
			"p/2~ t=90! +0":                                   {Only: "stale"},
			"p/1 t=broken? +0":                                {Only: "unchecked"},
			"Q/1 t=5!, p/2~ t=90!, p/1 t=broken?, p/9 u=1 +1": {Order: Order{ProblemsFirst: true}, Limit: 4},
			"p/9 u=1 +1":                                      {After: "p/2", Limit: 1},
			"p/9 +0":                                          {Filter: "p/9", Fields: []string{"x"}},
			"Q/1 t=5!, p/1 t=broken?, p/2~ t=90! +0":          {Only: "marked"},
			"Q/1 t=5! +0":                                     {Search: "q/"},
			"p/9 u=1 +0":                                      {Client: "client of p/9"},
		} {
			q.Limits, q.StaleAfter = limits, time.Hour
			l := list(t, q, young, old)
			if expect(t, l, want); q.Filter+q.Search+q.Client == "" && (l.Topics != 5 || l.Stale != 1 || l.Outside != 2 || l.Unchecked != 1) {
				t.Errorf("%+v counts %d, %d stale, %d outside", q, l.Topics, l.Stale, l.Outside)
			}
		}
		old.index = nil
		l := list(t, Query{}, young, old)
		if expect(t, l, "Q/1 t=5 +0"); fmt.Sprint(l.Problems) != "[history old: its leader, node old, does not answer]" {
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
		expect(t, list(t, Query{}, h), "s0 =-1, s1 =19999 +0")
		for ; !l.SearchingBefore.IsZero(); l = list(t, Query{}, h) {
			time.Sleep(200 * time.Millisecond)
		}
		expect(t, l, "s0 =-1, s1 =19999, stopped =7 +0")
		if busy := records / 100 * h.fileTime; h.read != len(h.records) || time.Since(began) < 2*(busy-roundTime-h.fileTime) {
			t.Errorf("in %v, %d records were read", time.Since(began), h.read)
		}
		if c := l.Items[1].Values[0].Trend; c.Seconds < 3600 || c.Seconds > 4200 || c.Max != 19999 || !slices.IsSorted(c.Heights) || len(c.Heights) < maxSamples {
			t.Errorf("the chart is %+v, want the last hour", c)
		}

		h.first = 100
		expect(t, list(t, Query{}, h), "s0 =-1, s1 =19999 +0")
		if h.index.clear(); h.index.memory.used() != 0 {
			t.Errorf("%d bytes are left", h.index.memory.used())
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

func (c *movingCluster) Histories(ctx context.Context) (report.Page[*shoalpb.HistoryInfo], error) {
	page, err := c.testCluster.Histories(ctx)
	page.Items[0].Leader = c.leader
	return page, err
}

func (c *movingCluster) Ask(ctx context.Context, node string, p Part) (Answer, error) {
	if node != c.leader {
		return Answer{}, errors.New("this node no longer leads its shard")
	}
	return c.testCluster.Ask(ctx, p.History, p)
}

func (m *memory) used() int64 { return m.values.Load() + m.charts.Load() + m.windows.Load() }

// TestPagesMissNoRow: also if the rows of one history are too large for one answer.
func TestPagesMissNoRow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		wide, narrow := newHistory("wide", "+/wide"), newHistory("narrow", "+/narrow")
		for i := range 15 {
			wide.add(fmt.Sprint(i, "/wide"), manyFields(0, 4000), 0)
			narrow.add(fmt.Sprint(i, "/narrow"), "1", 0)
		}
		rows, pages := 0, 0
		for q := (Query{}); pages == 0 || q.After != ""; pages++ {
			l := list(t, q, wide, narrow)
			if rows, q.After = rows+len(l.Items), l.Next; rows+l.More != 30 {
				t.Fatalf("%d rows and %d more", rows, l.More)
			}
		}
		if rows != 30 || pages < 2 {
			t.Errorf("%d rows in %d pages", rows, pages)
		}
	})
}

// TestCostlyRoundsAreFurtherApart: but values never get older than maxRoundPause, and a few messages are read at once.
func TestCostlyRoundsAreFurtherApart(t *testing.T) {
	for _, c := range []struct {
		fileTime        time.Duration
		records, rounds int
	}{{time.Millisecond, 2000, 12}, {80 * time.Millisecond, 2000, 6}, {400 * time.Millisecond, 2000, 3}, {400 * time.Millisecond, 1, 12}} {
		synctest.Test(t, func(t *testing.T) {
			h := newHistory("h", "#")
			h.add("a", "1", 0)
			list(t, Query{}, h)
			h.fileTime, h.fileRecords = c.fileTime, 1<<20
			rounds := map[time.Time]bool{}
			for tick, i := time.Tick(time.Second), 0; i < 12; i++ {
				<-tick
				for range c.records {
					h.add("a", "1", 0)
				}
				list(t, Query{}, h)
				rounds[h.index.roundAt] = true
			}
			if len(rounds) != c.rounds {
				t.Errorf("%+v: %d rounds in 12 s", c, len(rounds))
			}
		})
	}
}

// TestAnswerAfterBurst: during the pause after a costly round, a monitor gets all messages, and others learn that they do not.
func TestAnswerAfterBurst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, q := historyOf("h", "#", "a 1"), Query{Limits: upTo80("")}
		list(t, q, h)
		h.fileTime, h.fileRecords = 200*time.Millisecond, 1<<20
		burst := func(value string) {
			for range 2 * fewRecords {
				h.add("a", value, 0)
			}
		}
		burst("2")
		read := time.Now()
		expect(t, list(t, q, h), "a =2 +0")
		burst("95")
		if l := list(t, q, h); text(l) != "a =2 +0" || l.IsComplete() || !l.AsOf.Equal(read) {
			t.Errorf("during the pause, the answer is %s as of %v, and complete: %v", text(l), l.AsOf, l.IsComplete())
		}
		q.Follow = true
		if l := list(t, q, h); text(l) != "a =95! +0" || !l.IsComplete() || !l.AsOf.IsZero() {
			t.Errorf("a monitor gets %s as of %v", text(l), l.AsOf)
		}
	})
}

// TestPagesWithoutCountsLookAtEachRowOnce: so all pages together cost as much as the first one.
func TestPagesWithoutCountsLookAtEachRowOnce(t *testing.T) {
	const rows, limit = 500, 10
	temp, rpm := newHistory("temp", "p/+/temp"), newHistory("rpm", "p/+/rpm")
	for i := range rows {
		temp.add(fmt.Sprintf("p/%d/temp", i), "1", 0)
		rpm.add(fmt.Sprintf("p/%d/rpm", i), "1", 0)
	}
	for _, c := range []struct {
		level int
		all   testCluster
	}{{0, testCluster{temp}}, {2, testCluster{temp}}, {2, testCluster{temp, rpm}}} {
		counter, listed := &countingCluster{testCluster: c.all}, 0
		for q := (Query{GroupLevel: c.level, Limit: limit, NoCount: true}); listed == 0 || q.After != ""; {
			l, err := New(counter).List(t.Context(), q)
			if err != nil || len(l.Items) == 0 {
				t.Fatalf("%+v, %v", l, err)
			}
			listed, q.After = listed+len(l.Items), l.Next
		}
		if listed != rows || counter.rows > 2*rows*len(c.all) {
			t.Errorf("level %d in %d histories: for %d rows, the leaders have looked at %d", c.level, len(c.all), listed, counter.rows)
		}
	}
}

type countingCluster struct {
	testCluster
	mu   sync.Mutex
	rows int
}

func (c *countingCluster) Ask(ctx context.Context, node string, p Part) (Answer, error) {
	a, err := c.testCluster.Ask(ctx, node, p)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.rows += a.Topics
	return a, err
}

// TestNewHistoryIsChecked: a check does not rely on a list of histories that is a second old.
func TestNewHistoryIsChecked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var all testCluster
		s := New(&all)
		for i, name := range []string{"a", "b"} {
			all = append(all, newHistory(name, name))
			all[i].add(name, "1", 0)
			if l, err := s.List(t.Context(), Query{Limit: 9, Follow: true}); err != nil || l.Topics != i+1 {
				t.Errorf("%+v, %v", l, err)
			}
			time.Sleep(time.Second)
		}
	})
}

func TestLongNamesAreRefused(t *testing.T) {
	long := strings.Repeat("0.", 100_000) + "v"
	_, inLimits := ParseLimits(`{"` + long + `":{"max":1}}`)
	_, inOrder := ParseOrder("field:" + long)
	_, inField := payload.ParseField(long)
	_, inKeys := payload.ParseKeys(&shoalpb.HistoryKeys{Device: []string{long}})
	for i, err := range []error{inLimits, inOrder, inField, inKeys} {
		if err == nil || !strings.Contains(err.Error(), " bytes") {
			t.Errorf("%d: %.200v", i, err)
		}
	}
}
