package readings

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/broker/test/heaptest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/sparkplug/sparkplugtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// awaitList asks until nothing is being read.
func awaitList(t *testing.T, q Query, h *testHistory) List {
	t.Helper()
	for range 1000 {
		if l := list(t, q, h); l.SearchingBefore.IsZero() {
			return l
		}
		time.Sleep(100 * time.Millisecond)
	}
	t.Fatal("the answer does not become complete")
	return List{}
}

// verdicts has ok, or the worst number with !, and the reason with ?, for each value with a window.
func verdicts(l List) string {
	var all []string
	for _, r := range l.Items {
		for _, v := range r.Values {
			text := ""
			if v.Outside {
				text = fmt.Sprint(v.Window.Worst.Number, "!")
			}
			if v.Unchecked {
				text += cmp.Or(string(v.Unknown), string(v.Window.Gap), string(v.Doubt)) + "?"
			}
			all = append(all, cmp.Or(text, "ok"))
		}
	}
	return strings.Join(all, " ")
}

// inWindow checks a field with the upper limit 80 for five minutes, at leaders that have been asked after each message with and
// without a window, and never. A payload may begin with its topic and a space.
func inWindow(t *testing.T, keys *shoalpb.HistoryKeys, field, want string, payloads ...string) {
	t.Helper()
	q := Query{Limits: upTo80(field), Fields: []string{field}, Window: 5 * time.Minute}
	if field == "grouped" {
		q.GroupLevel = 1
	}
	for i, before := range []*Query{&q, {}, nil} {
		synctest.Test(t, func(t *testing.T) {
			afterKeysAreValid()
			h := newHistory("h", "#")
			h.keys, h.fileRecords = keys, 1
			for _, p := range payloads {
				topic, payload, _ := strings.Cut(p, " ")
				if !strings.Contains(topic, "/") {
					topic, payload = "t", p
				}
				if pause, err := time.ParseDuration(p); err == nil {
					time.Sleep(pause)
				} else if h.send(topic, payload); before != nil {
					list(t, *before, h)
				}
			}
			l := awaitList(t, q, h)
			if got := verdicts(l); got != want || l.Outside != strings.Count(want, "!") || l.Unchecked != strings.Count(want, "?") {
				t.Errorf("%.300q, at leader %d: %s with %d outside and %d unchecked, want %s", payloads, i, got, l.Outside, l.Unchecked, want)
			}
		})
	}
}

func TestWindowHasEverySample(t *testing.T) {
	const cool, hot = `{"temp":60}`, `{"temp":95}`
	longList := "[" + strings.Repeat(cool+",", 100) + hot + "]"
	for _, payload := range []string{
		hot, `{"ofen":"a","temp":95}`, `{"deviceId":"o","ch":1,"temp":95}`, `{"zeit":@3600,"temp":95}`, `[{"ts":@2,"temp":95},{"ts":@1,"temp":60}]`,
		"[" + hot + "," + cool + "]", hot + cool, longList, `[{"name":"a","temp":95}]`, `[{"name":"` + strings.Repeat("a", 300) + `","temp":95}]`,
		`{"temp":[60,95]}`, `[[{"temp":95}]]`, `{"temp":"95,0 °C"}`,
	} {
		inWindow(t, nil, "temp", "95!", payload, "4m58s", cool)
		inWindow(t, nil, "temp", "ok", payload, "6m", cool)
	}
	inWindow(t, nil, "temp", "95!", hot, "1h")
	inWindow(t, byTime, "temp", "95!", `{"ts":@0,"temp":60}`, `{"ts":@400000,"temp":95}`, `{"ts":@0,"temp":60}`)
	inWindow(t, byDevice, "temp", "95! ok", `{"id":"a","temp":95}`, `[{"id":"a","temp":60},{"id":"b","temp":60}]`)
	inWindow(t, nil, "l.0.v", "95!", `{"l":[{"id":"a","v":95}]}`, `{"l":[{"id":"a","v":60}]}`)
	inWindow(t, nil, "l[b].v", "ok", `{"l":[{"id":"a","v":95},{"id":"b","v":60}]}`)
	inWindow(t, nil, "temp", "ok", `{"temp":60,"tempo":95,"m":{"temp":95},"l":[{"temp":95}],"wave":[`+strings.Repeat("95,", 100)+`95]}`)
	inWindow(t, nil, "grouped", "95!", "t/grouped 95", "t/grouped 60")
	inWindow(t, nil, "grouped", "95!ambiguous?", `{"grouped":60}`, "t/grouped 95", "t/grouped 60")
}

func TestWindowHasSamplesWithoutNumbers(t *testing.T) {
	const cool = `{"m":{"temp":60}}`
	for payload, want := range map[string]string{
		`{"m":{"temp":"ERR"}}`: "no_number?", `{"m":{"temp":60,"quality":"BAD"}}`: "no_number?", `{"m":null}`: "no_number?",
		`{"m":{"temp":9`: "unreadable?", "\x01": "unreadable?", cool + " ok": "ok", `{"rpm":"ERR"}`: "ok",
	} {
		inWindow(t, nil, "m.temp", want, payload, cool)
		inWindow(t, nil, "m.temp", "ok", payload, "6m", cool)
	}
	inWindow(t, byDevice, "temp", "unreadable?", "\x01", `{"id":"a","temp":60}`)
	inWindow(t, nil, "temp", "95!no_number?", `{"temp":95}`, `{"temp":"ERR"}`)
}

// TestWindowAnswersDoubt: unless a number that the doubt is about is outside, however old that is.
func TestWindowAnswersDoubt(t *testing.T) {
	for _, member := range []string{"deviceId", "id"} {
		oven := func(n, temp int) string { return fmt.Sprintf(`{%q:"oven-%d","temp":%d}`, member, n, temp) }
		others := repeated(60, func(i int) string { return oven(2+i%30, 60) })
		inWindow(t, nil, "temp", "ok", others...)
		inWindow(t, nil, "temp", "95!", append([]string{oven(1, 95)}, others...)...)
		inWindow(t, nil, "temp", "devices?", append([]string{oven(1, 95), "3h"}, others...)...)
		inWindow(t, nil, "temp", "devices?", append([]string{oven(1, 95), fmt.Sprintf(`{%q:"oven-1","rpm":1}`, member), "10m"}, others...)...)
		inWindow(t, nil, "temp", "ok", append([]string{oven(1, 95), oven(1, 60), "3h"}, others...)...)
		inWindow(t, nil, "temp", "ok", append([]string{oven(1, 95), "25h"}, others...)...)
	}
	at := func(seconds, temp int) string { return fmt.Sprintf(`{"ts":@%d,"temp":%d}`, seconds, temp) }
	inWindow(t, nil, "temp", "ok", at(0, 61), "10m", at(3600, 60))
	inWindow(t, nil, "temp", "order?", at(0, 95), "10m", at(3600, 60))
	inWindow(t, byTime, "temp", "clock?", at(0, 60), at(3600, 95), "10m")
	const cool, hot = `[{"temp":61},{"temp":60}]`, `[{"temp":95},{"temp":60}]`
	inWindow(t, nil, "temp", "ok", cool)
	inWindow(t, nil, "temp", "95!", hot)
	inWindow(t, nil, "temp", "list?", hot, "10m")
	inWindow(t, nil, "temp", "list?", `{"temp":60}`, hot, "10m")
	inWindow(t, nil, "temp", "ok", `{"temp":60}`, hot, cool, "10m")
	inWindow(t, nil, "temp", "list?", `[{"temp":"ERR"},{"temp":60}]`, "10m")

	// The other doubts stay, also behind one that is answered.
	badTime := func(sensor string) string { return `{"sensor":"` + sensor + `","ts":"noon","temp":60}` }
	inWindow(t, byTime, "temp", "devices?", badTime("a"), badTime("b"), badTime("a"))
	inWindow(t, nil, "[o].v", "units?", `[{"bn":"o","u":"Cel","v":60},{"u":"%RH","v":40}]`)
	synctest.Test(t, func(t *testing.T) {
		h := newHistory("h", "#")
		h.add("t", cool, time.Hour)
		h.add("t", `{"rpm":1}`, 0)
		if v := awaitList(t, Query{Limits: upTo80("temp"), Fields: []string{"temp"}, Window: time.Minute, MaxAge: time.Minute}, h).Items[0].Values[0]; !v.TooOld || !v.Unchecked {
			t.Errorf("an old list passes: %+v", v)
		}
	})
}

func TestWindowNamesAliases(t *testing.T) {
	birth := func(temp, rpm uint64) string {
		return sparkplugtest.DeviceBirth + " " + sparkplugtest.Metrics(sparkplugtest.Metric{Name: "temp", Alias: temp, Type: sparkplugtest.Int32, Value: int32(60)}, sparkplugtest.Metric{Name: "rpm", Alias: rpm, Type: sparkplugtest.Int32, Value: int32(0)})
	}
	data := func(alias uint64, n int32) string {
		return sparkplugtest.DeviceData + " " + sparkplugtest.Metrics(sparkplugtest.Metric{Alias: alias, Value: n})
	}
	inWindow(t, nil, "temp", "ok", birth(1, 2), "1h", data(2, 1500), data(1, -5))
	inWindow(t, nil, "temp", "95!", birth(1, 2), "1h", data(1, 95), data(1, 60))
	inWindow(t, nil, "temp", "95!", birth(1, 2), "1h", data(1, 95), birth(1, 2), birth(1, 2))
	inWindow(t, nil, "temp", "no_birth?", data(1, 95), birth(1, 2))
	for _, between := range [][]string{{birth(2, 1)}, {birth(2, 1), birth(1, 2)}} {
		h := newHistory("h", "#")
		for _, m := range slices.Concat([]string{birth(1, 2), birth(2, 1), data(2, 95)}, between, []string{birth(1, 2)}) {
			topic, payload, _ := strings.Cut(m, " ")
			h.add(topic, payload, 0)
		}
		if got := verdicts(awaitList(t, Query{Limits: upTo80("temp"), Fields: []string{"temp"}, Window: time.Minute}, h)); got != "95!" {
			t.Errorf("an alias of other births gives %s", got)
		}
	}
	inWindow(t, nil, "temp", "ok", birth(1, 2), "1h", data(1, 21), data(2, 1500), birth(2, 1), data(2, 23), data(1, 1500))
	inWindow(t, nil, "temp", "95!", birth(1, 2), "1h", data(1, 95), birth(2, 1), data(2, 23))
	rebirths := repeated(20, func(i int) string { return birth(uint64(3+i), 1) })
	inWindow(t, nil, "temp", "ok", slices.Concat(rebirths, []string{data(22, 21), birth(1, 2)})...)
	h := newHistory("h", "#")
	for _, m := range slices.Concat(rebirths[:1], []string{data(3, 95)}, rebirths[1:]) {
		topic, payload, _ := strings.Cut(m, " ")
		h.add(topic, payload, 0)
	}
	if got := verdicts(awaitList(t, Query{Limits: upTo80("temp"), Fields: []string{"temp"}, Window: time.Minute}, h)); got != "no_birth?" {
		t.Errorf("an alias of a forgotten birth gives %s", got)
	}
}

// TestWindowReadsEachMessageOnce: and none from long before it. A query without a window reads for none.
func TestWindowReadsEachMessageOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, q := newHistory("h", "#"), Query{Limits: upTo80("temp"), Window: 5 * time.Minute}
		for i := range 5000 {
			h.add("t", `{"temp":60}`, time.Duration(5000-i)*time.Second)
		}
		awaitList(t, Query{}, h)
		h.read = 0
		if awaitList(t, q, h); h.read < 300 || h.read > 500 {
			t.Errorf("the first check reads %d records", h.read)
		}
		for want, q := range map[int]Query{1: {Limits: q.Limits}, 2: q} {
			list(t, Query{Limits: q.Limits, Window: 5 * time.Minute}, h)
			h.read = 0
			h.add("t", `{"temp":60}`, 0)
			if list(t, q, h); h.read != want {
				t.Errorf("%d records are read for one message, want %d", h.read, want)
			}
		}
		time.Sleep(q.Window + followTime + time.Second)
		if list(t, Query{}, h); len(h.index.windows) > 0 || h.index.memory.windows.Load() != 0 {
			t.Errorf("an idle window keeps %d bytes", h.index.memory.windows.Load())
		}
	})
}

func TestWindowSaysWhatItLacks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, q := newHistory("h", "#"), Query{Limits: upTo80("temp"), Window: 5 * time.Minute, Limit: 1000}
		h.add("t", `{"temp":95}`, time.Minute)
		for i := range 500 {
			h.add(fmt.Sprint("t", i), `{"temp":60}`, 0)
		}
		h.index.memory.limit = 200 << 10
		if l := awaitList(t, q, h); l.Topics != 501 || l.Unchecked < 100 || l.Unchecked > 400 || !strings.HasPrefix(verdicts(l), "95!left_out? left_out?") || h.index.memory.windows.Load() > 101<<10 {
			t.Errorf("without memory, %d of %d are unchecked: %.50s", l.Unchecked, l.Topics, verdicts(l))
		}
		h.first = 1
		if l := list(t, q, h); len(l.Problems) != 1 || !strings.Contains(l.Problems[0], "removed messages of the window") {
			t.Errorf("a short history: %q", l.Problems)
		}
		h.first = 0
		h.add("t", `{"temp":95}`, 0)
		q.Follow = true
		list(t, q, h)
		alarm := h.index.windowFor(&q)
		for i := range 2 * maxWindows {
			time.Sleep(time.Second)
			list(t, Query{Limits: q.Limits, Window: time.Duration(1+i) * time.Second}, h)
		}
		if len(h.index.windows) != maxWindows || !slices.Contains(h.index.windows, alarm) {
			t.Errorf("%d windows are open, and pages may have displaced that of an alarm", len(h.index.windows))
		}
	})
}

// drawnTopic is shared by some devices, whose members have names that Shoal may or may not know.
type drawnTopic struct {
	name, deviceMember, timeMember string
	// devices has the last number of each, and when it may send again.
	devices []drawnDevice
	// hasTime: the history has the key time for it.
	hasTime bool
}

type drawnDevice struct {
	number   int
	interval time.Duration
	next     time.Time
}

type drawnSample struct {
	topic          string
	number         float64
	arrival, taken time.Time
}

func drawName(r *rand.Rand, known ...string) string {
	if r.IntN(2) == 0 {
		return known[r.IntN(len(known))]
	}
	name := "x"
	for range 1 + r.IntN(8) {
		name += string(rune('a' + r.IntN(26)))
	}
	return name
}

// TestWindowEqualsFold draws names, shared topics, batches, lists, late samples, slow devices and elections.
func TestWindowEqualsFold(t *testing.T) {
	seen := map[string]int{}
	for seed := range uint64(150) {
		synctest.Test(t, func(t *testing.T) { checkWindow(t, seed, seen) })
	}
	for _, what := range []string{"incomplete", "ok", "hidden without a window", "answered", "slow and hot"} {
		if t.Log(what, seen[what]); seen[what] < 30 {
			t.Errorf("%s was drawn only %d times", what, seen[what])
		}
	}
}

func checkWindow(t *testing.T, seed uint64, seen map[string]int) {
	afterKeysAreValid()
	r, h := rand.New(rand.NewPCG(seed, 119)), newHistory("h", "#")
	h.fileRecords, h.fileTime = 8, time.Duration(r.IntN(3))*120*time.Millisecond
	plain := Query{Fields: []string{"temp"}, Limits: Limits{"temp": {Min: new(10.0), Max: new(80.0)}}, GroupLevel: r.IntN(2)}
	q := plain
	q.Window = time.Duration(1+r.IntN(90)) * time.Second
	var topics []*drawnTopic
	for i := range 3 {
		x := &drawnTopic{name: fmt.Sprint("t", i), deviceMember: drawName(r, "deviceId", "sensor", "id"), timeMember: drawName(r, "ts", "time")}
		for range 1 + r.IntN(5) {
			x.devices = append(x.devices, drawnDevice{interval: time.Duration(r.IntN(3)/2) * 4 * q.Window})
		}
		topics = append(topics, x)
	}
	if r.IntN(4) == 0 {
		h.keys = &shoalpb.HistoryKeys{ForTopics: []*shoalpb.TopicKeys{{Filter: "t0", Time: []string{topics[0].timeMember}}}}
		topics[0].hasTime = true
	}
	var sent []drawnSample
	for round := range 30 {
		for range 1 + r.IntN(8) {
			time.Sleep(time.Millisecond + time.Duration(r.Int64N(int64(q.Window/6))).Truncate(time.Millisecond))
			sent = append(sent, topics[r.IntN(len(topics))].send(r, h)...)
		}
		switch r.IntN(8) {
		case 0:
			h.index = newIndex(&memory{limit: 1 << 30})
		case 1:
			time.Sleep(2 * q.Window)
			continue
		case 2:
			continue
		}
		l := list(t, q, h)
		now := time.Now()
		if !l.IsComplete() {
			seen["incomplete"]++
		}
		if err := compareWindow(&l, list(t, plain, h), &q, now, sent, topics, seen); err != nil {
			t.Fatalf("seed %d, round %d, window %v: %v", seed, round, q.Window, err)
		}
	}
	awaitList(t, q, h)
	if h.index.clear(); h.index.memory.used() != 0 {
		t.Fatalf("seed %d: %d bytes are left", seed, h.index.memory.used())
	}
}

// send lets a device publish, unless it is a slow one that has done so lately.
func (x *drawnTopic) send(r *rand.Rand, h *testHistory) (sent []drawnSample) {
	n, now := r.IntN(len(x.devices)), time.Now()
	d := &x.devices[n]
	if now.Before(d.next) {
		return nil
	}
	d.next = now.Add(d.interval)
	late, count := []time.Duration{0, 0, 0, 0, time.Minute, 100 * time.Hour}[r.IntN(6)], 1+r.IntN(4)/3*r.IntN(4)
	isList := count > 1 && r.IntN(3) == 0 // all items have one time
	var items []string
	for i := range count {
		if d.number = 20 + r.IntN(60); r.IntN(12) == 0 || d.interval > 0 && r.IntN(3) == 0 {
			d.number = []int{r.IntN(10), 81 + r.IntN(20)}[r.IntN(2)]
		}
		at := now.Add(-late - time.Duration((count-i)*rankOf(!isList))*time.Millisecond)
		items = append(items, fmt.Sprintf(`{%q:"d%d",%q:%d,"temp":%d}`, x.deviceMember, n, x.timeMember, at.UnixMilli(), d.number))
		sent = append(sent, drawnSample{x.name, float64(d.number), now, at})
	}
	if count > 1 {
		items[0] = "[" + strings.Join(items, ",") + "]"
	}
	if isList || count > 1 && x.timeMember[0] == 'x' { // no doubt about devices is about this number
		d.number = 0x7fff
	}
	h.add(x.name, items[0], 0)
	return sent
}

func foldWindow(sent []drawnSample, topic string, since time.Time) extent {
	all := noExtent
	for _, s := range sent {
		if s.topic == topic && !s.arrival.Before(since) {
			all = all.with(s.number)
		}
	}
	return all
}

func compareWindow(l *List, plain List, q *Query, now time.Time, sent []drawnSample, topics []*drawnTopic, seen map[string]int) error {
	valueIn := func(l *List, topic string) *Value {
		if i := slices.IndexFunc(l.Items, func(r Row) bool { return r.Topic == topic && len(r.Values) > 0 }); i >= 0 {
			return &l.Items[i].Values[0]
		}
		return nil
	}
	b, step := q.Limits["temp"], time.Duration(math.Ceil(q.Window.Seconds()/windowSteps))*time.Second
	for _, x := range topics {
		v, today := valueIn(l, x.name), valueIn(&plain, x.name)
		least, most := foldWindow(sent, x.name, now.Add(-q.Window)), foldWindow(sent, x.name, now.Add(-q.Window-step))
		if v == nil {
			if l.IsComplete() && foldWindow(sent, x.name, time.Time{}) != noExtent {
				return fmt.Errorf("a complete answer lacks %s", x.name)
			}
			continue
		}
		passes := !v.Outside && !v.Unchecked
		if passes && b.excludesSome(least) {
			return fmt.Errorf("%s passes with %v in the window: %+v", x.name, least, v)
		}
		if !l.IsComplete() || !plain.IsComplete() {
			continue
		}
		got := noExtent
		if v.Number != nil {
			least, most = least.with(*v.Number), most.with(*v.Number)
		}
		for _, s := range []*Sample{v.Window.Min, v.Window.Max} {
			if s == nil {
				continue
			}
			if got = got.with(s.Number); !slices.ContainsFunc(sent, func(d drawnSample) bool {
				return d.topic == x.name && d.number == s.Number && (x.hasTime && d.taken.Equal(s.Time) || !x.hasTime && d.arrival.Equal(s.Time))
			}) {
				return fmt.Errorf("%s has not sent %+v", x.name, s)
			}
		}
		if got.join(least) != got || most.join(got) != most || v.Outside != b.excludesSome(got) || v.Outside != (v.Window.Worst != nil) || v.Window.Gap != "" {
			return fmt.Errorf("%s has %v, want from %v to %v: %+v", x.name, got, least, most, v)
		}
		isSlowAndHot := today.Doubt == Devices && slices.ContainsFunc(x.devices, func(d drawnDevice) bool {
			return d.number != 0x7fff && !d.next.IsZero() && b.excludes(float64(d.number))
		})
		switch {
		case today.Outside && !v.Outside, passes && (isSlowAndHot || today.Unchecked && !today.Doubt.isAboutLast()):
			return fmt.Errorf("%s loses a failure: %+v, and without a window %+v", x.name, v, today)
		case passes && today.Rivals != nil && b.excludesSome(extent{today.Rivals.Min, today.Rivals.Max}):
			return fmt.Errorf("%s passes with the rivals %+v", x.name, today.Rivals)
		case v.Unchecked && (!today.Unchecked || v.Unknown == "" && !b.excludesSome(foldWindow(sent, x.name, time.Time{}))):
			return fmt.Errorf("%s cannot be checked without a reason: %+v", x.name, v)
		case isSlowAndHot && !v.Outside:
			seen["slow and hot"]++
		case v.Outside && !today.Outside && !today.Unchecked:
			seen["hidden without a window"]++
		case passes && today.Unchecked:
			seen["answered"]++
		case passes:
			seen["ok"]++
		}
	}
	return nil
}

// fleet has topics with six fields, and two messages on each.
func fleet(topics int) *testHistory {
	h := newHistory("h", "#")
	h.fileRecords = 10_000
	for i := range 2 * topics {
		h.add(fmt.Sprintf("devices/press-%06d/data", i%topics), fmt.Sprintf(`{"seq":%d,"temp":21.5,"humidity":40,"rpm":900,"bar":2.1,"state":"running"}`, i), 0)
	}
	return h
}

// TestWindowOfFleetFits: one field of 100,000 topics fits beside an index of 64 MiB, and takes no more than is counted.
//
//test:norace
func TestWindowOfFleetFits(t *testing.T) {
	if testing.Short() {
		t.Skip("takes two seconds")
	}
	if heaptest.RanInChild(t) {
		return
	}
	synctest.Test(t, func(t *testing.T) {
		const topics = 100_000
		h := fleet(topics)
		h.index.memory.limit = 64 << 20
		awaitList(t, Query{}, h)
		before := heaptest.Live()
		l := awaitList(t, Query{Limits: upTo80("temp"), Window: 5 * time.Minute}, h)
		heap, counted := int64(heaptest.Live())-int64(before), h.index.memory.windows.Load()
		if t.Logf("%d bytes on the heap, %d counted", heap, counted); l.Topics != topics || l.Unchecked != 0 || heap > counted+counted/10 {
			t.Errorf("%d of %d topics cannot be checked", l.Unchecked, l.Topics)
		}
		runtime.KeepAlive(h)
	})
}

// BenchmarkWindow measures a check of 100,000 topics, and what the window costs for each message.
func BenchmarkWindow(b *testing.B) {
	h := fleet(100_000)
	for _, length := range []time.Duration{0, time.Hour} {
		p := Part{Query: Query{Limits: upTo80("temp"), Window: length, Limit: 50}, Topics: []string{"#"}}
		for a := (Answer{}); a.Topics == 0 || !a.IsComplete(); a, _ = (testCluster{h}).Ask(b.Context(), "h", p) {
			h.index.credit = roundTime
		}
		b.Run(fmt.Sprint("check/", length), func(b *testing.B) {
			for b.Loop() {
				h.index.list(&p, time.Now(), true)
			}
		})
	}
	b.Run("message", func(b *testing.B) {
		w, reader, i := h.index.windows[0], h.index.reader, 0
		for ; b.Loop(); i++ {
			r := h.records[i%len(h.records)]
			w.offer(h.index, &reader, &record{r.topic, "", uint64(i), uint64(r.at.UnixMicro()), []byte(r.payload)}, 0)
		}
	})
}
