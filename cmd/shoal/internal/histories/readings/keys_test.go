package readings

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	shoalpb "github.com/shoalmq/shoal/proto"
)

var (
	byDevice = &shoalpb.HistoryKeys{Device: []string{"deviceId", "id"}}
	byTime   = &shoalpb.HistoryKeys{Time: []string{"ts"}}
	// ago matches @60 in a payload, which stands for the time 60 s before its arrival.
	ago = regexp.MustCompile(`@-?\d+`)
)

// afterKeysAreValid lets the clock of synctest, which begins in 2000, reach a plausible time.
func afterKeysAreValid() { time.Sleep(time.Until(time.Date(2027, 1, 4, 0, 0, 0, 0, time.UTC))) }

func (h *testHistory) send(topic, payload string) {
	time.Sleep(time.Second)
	h.add(topic, ago.ReplaceAllStringFunc(payload, func(text string) string {
		d, _ := time.ParseDuration(text[1:] + "s")
		return fmt.Sprint(time.Now().Add(-d).UnixMilli())
	}), 0)
}

// atEachLeader checks a field with the upper limit 80, at leaders that were asked after each message, each second one, and never.
func atEachLeader(t *testing.T, keys *shoalpb.HistoryKeys, field, want, advice string, payloads ...string) {
	t.Helper()
	for _, every := range []int{1, 2, len(payloads)} {
		synctest.Test(t, func(t *testing.T) {
			afterKeysAreValid()
			h, q := newHistory("h", "#"), Query{Limits: upTo80(field), Fields: []string{field}}
			h.keys = keys
			for i, p := range payloads {
				if pause, err := time.ParseDuration(p); err == nil {
					time.Sleep(pause)
				} else if h.send("t", p); i%every == 0 && every < len(payloads) {
					list(t, q, h)
				}
			}
			l := list(t, q, h)
			got := strings.ReplaceAll(ownAge.ReplaceAllString(text(l), ""), " "+field+"=", " ")
			if got != want || l.Outside != strings.Count(want, "!") || l.Unchecked != strings.Count(want, "?") {
				t.Fatalf("%.300q, asked after each %d:\ngot  %s\nwant %s", payloads, every, got, want)
			}
			if values := l.Items[0].Values; len(values) > 0 && (!strings.HasSuffix(values[0].Advice, advice) || advice == "" && values[0].Doubt != "") {
				t.Errorf("%.300q: the advice is %q, want %q", payloads, values[0].Advice, advice)
			}
		})
	}
}

func repeated(n int, payload func(i int) string) (all []string) {
	for i := range n {
		all = append(all, payload(i))
	}
	return all
}

func TestDevicesOnOneTopic(t *testing.T) {
	for _, member := range []string{"deviceId", "sensor", "name", "id"} {
		oven := func(n, temp int) string { return fmt.Sprintf(`{"temp":%d,%q:"oven-%d"}`, temp, member, n) }
		command := "shoal history change h --for t --device " + member
		atEachLeader(t, nil, "temp", "t 60?", command, oven(1, 95), oven(2, 60), oven(1, 95), oven(2, 60))
		atEachLeader(t, nil, "temp", "t 61?", command, oven(1, 61), oven(2, 60), oven(1, 61))
		atEachLeader(t, nil, "temp", "t 95!", command, oven(1, 95), oven(2, 60), oven(1, 95))
		atEachLeader(t, nil, "temp", "t 60?", command, repeated(100, func(i int) string { return oven(i%40, 60) })...)
		// Constant, replaced once, and alone for a day.
		atEachLeader(t, nil, "temp", "t 60", "", oven(1, 95), oven(1, 60))
		atEachLeader(t, nil, "temp", "t 60", "", oven(1, 95), oven(1, 61), oven(2, 60), oven(2, 60))
		atEachLeader(t, nil, "temp", "t 60", "", oven(1, 95), "11m", oven(2, 60))
		atEachLeader(t, nil, "temp", "t 60", "", oven(2, 60), oven(1, 95), oven(2, 60), "25h", oven(2, 60))
		if member != "id" {
			atEachLeader(t, nil, "temp", "t 60?", command, oven(1, 95), oven(2, 60))
			atEachLeader(t, nil, "temp", "t 60?", command, oven(1, 95), oven(2, 60), oven(3, 60))
		}
		atEachLeader(t, &shoalpb.HistoryKeys{Device: []string{"x", member}}, "temp", "t#oven-1 95!, t#oven-2 60", "", oven(1, 95), oven(2, 60))
	}
	for _, counter := range []string{`"id":%d`, `"id":"a81f-%d"`, `"seq":%d`, `"n":%d`, `"deviceId":"a","id":%d`} {
		atEachLeader(t, nil, "temp", "t 60", "", repeated(600, func(i int) string { return fmt.Sprintf(`{"temp":%d,`+counter+`}`, 659-i, i%256) })...)
	}
	// Behind many messages of one device, a new leader still finds the other.
	steady := repeated(300, func(i int) string { return fmt.Sprintf(`{"id":%d,"deviceId":"b","temp":60}`, i) })
	atEachLeader(t, nil, "temp", "t 60?", "--device deviceId", slices.Concat(steady[:1], []string{`{"id":999,"deviceId":"a","temp":61}`}, steady[1:])...)
	atEachLeader(t, nil, "temp", "t 60?", "--device info.devEui", `{"info":{"devEui":"a"},"temp":95}`, `{"info":{"devEui":"b"},"temp":60}`)
	atEachLeader(t, nil, "temp", "t 60?", "--device deviceId", `[{"deviceId":"a","ts":@2,"temp":61},{"deviceId":"b","ts":@1,"temp":60}]`)
	atEachLeader(t, byDevice, "temp", "t 60?", "--device deviceId --device id --device sensor", `{"sensor":"a","temp":95}`, `{"sensor":"b","temp":60}`)
	atEachLeader(t, nil, "temp", "t 60", "", `{"sensor":"t","temp":61}`, `{"sensor":"h","hum":4}`, `{"sensor":"t","temp":60}`)
	atEachLeader(t, byDevice, "temp", "t#a 61, t#b (unreadable payload)?", "", `{"id":"a","temp":60}`, `{"id":"b","temp":60}`, "\x01", `{"id":"a","temp":61}`)
}

func TestBatches(t *testing.T) {
	const single, batch = `{"temp":60}`, `[{"ts":@2,"temp":94},{"ts":@1,"temp":95}]`
	long := "[" + strings.Join(repeated(9000, func(i int) string { return fmt.Sprintf(`{"ts":%d,"temp":%d}`, i, i) }), ",") + "]"
	for _, keys := range []*shoalpb.HistoryKeys{nil, byTime} {
		atEachLeader(t, keys, "temp", "t 95!", "", single, "1m", batch)
		atEachLeader(t, keys, "0.temp", "t 94!", "", batch)
		atEachLeader(t, keys, "temp", "t 60", "", batch, "1m", `[{"ts":@1,"temp":60},{"ts":@2,"temp":94},{"ts":@3,"temp":94}]`)
		atEachLeader(t, keys, "d.temp", "t 95!", "", `{"d":`+batch+`}`)
		atEachLeader(t, keys, "temp", "t 8999!", "", long)
		atEachLeader(t, keys, "temp", "t 95!", "", single, "1m", `[{"id":"a1","ts":@2,"temp":94},{"id":"a2","ts":@1,"temp":95}]`)
		for _, other := range []string{`[{"ts":@1,"temp":94},{"ts":@1,"temp":95}]`, `[{"ts":@1,"temp":94},{"temp":95}]`, `[{"t":21,"temp":94},{"t":22,"temp":95}]`} {
			atEachLeader(t, keys, "temp", "t 60?", "--device PATH", single, other)
		}
	}
}

func TestBufferedSamples(t *testing.T) {
	at := func(seconds, temp int) string { return fmt.Sprintf(`{"ts":@%d,"temp":%d}`, seconds, temp) }
	const command, clock, days4 = "shoal history change h --for t --time ts", "check the device's clock", 4 * 86400
	atEachLeader(t, nil, "temp", "t 60?", command, at(0, 95), at(3600, 60))
	atEachLeader(t, nil, "temp", "t 60?", command, slices.Concat([]string{at(0, 95)}, repeated(300, func(i int) string { return at(3600-i, 60) }), []string{`{"ts":@0,"rpm":1}`})...)
	atEachLeader(t, nil, "temp", "t 95!", command, at(0, 60), at(3600, 95))
	atEachLeader(t, nil, "temp", "t 61", "", at(0, 95), at(3600, 60), at(0, 61))
	atEachLeader(t, nil, "temp", "t 61", "", at(-86400, 60), at(0, 61))
	atEachLeader(t, nil, "l[a].v", "t 60?", "--time l.t", `{"l":[{"id":"a","v":95,"t":@0}]}`, `{"l":[{"id":"a","v":60,"t":@60}]}`)

	atEachLeader(t, byTime, "temp", "t 95!", "", at(0, 95), at(3600, 60))
	atEachLeader(t, byTime, "temp", "t 95!", "", at(0, 95), at(days4, 60))
	atEachLeader(t, byTime, "temp", "t (came too late)?", "", at(days4, 60))
	atEachLeader(t, byTime, "temp", "t 60", "", at(0, 60), at(3600, 61))
	atEachLeader(t, byTime, "temp", "t 60?", clock, at(0, 60), at(3600, 95), at(3500, 61))
	atEachLeader(t, byTime, "temp", "t 60?", clock, at(0, 60), at(days4, 95))
	atEachLeader(t, byTime, "temp", "t 61", "", at(0, 60), at(3600, 95), at(0, 61))
	atEachLeader(t, byTime, "temp", "t 95!", "", at(-86400, 60), at(0, 95))
	atEachLeader(t, byTime, "temp", "t 95!", "", at(0, 60), `{"ts":17,"temp":95}`)
	atEachLeader(t, byTime, "m.temp", "t (no single value)?", "", `{"ts":@0,"m":null}`, `{"ts":@60,"m":{"temp":60}}`)

	synctest.Test(t, func(t *testing.T) {
		afterKeysAreValid()
		h := newHistory("h", "#")
		h.send("t", at(0, 95))
		for i := range 30 {
			h.send("t", at(3000-100*i, 30+i))
		}
		expect(t, list(t, Query{Fields: []string{"temp"}}, h), "t temp=59 +0")
		h.keys = byTime // for old messages too
		l := list(t, Query{Fields: []string{"temp"}}, h)
		if expect(t, l, "t temp=95(30s) +0"); l.Items[0].Values[0].Trend.Seconds < 2800 {
			t.Errorf("the chart is %+v", l.Items[0].Values[0].Trend)
		}
	})
}

func TestQualities(t *testing.T) {
	const good, bad = `{"T":{"Value":60,"ServerTimestamp":"x"}}`, "t 60 (bad quality)?"
	dataSet := func(writer, status int, values string) string {
		return fmt.Sprintf(`{"DataSetWriterId":%d,"Status":%d,"Payload":{%s}}`, writer, status, values)
	}
	inList := func(dataSets ...string) string { return `{"Messages":[` + strings.Join(dataSets, ",") + `]}` }
	atEachLeader(t, nil, "T.Value", "t (no single value)?", "", good, `{"T":{"StatusCode":2147483648,"ServerTimestamp":"x","ServerPicoseconds":1}}`)
	atEachLeader(t, nil, "Value", "t (no single value)?", "", `{"Value":60}`, `{"NodeId":"i=7","StatusCode":{"Symbol":"Bad"},"ServerTimestamp":"x"}`)
	atEachLeader(t, nil, "T.Value", "t 60", "", `{"T":{"StatusCode":2147483648,"ServerTimestamp":"x"}}`, good)
	for _, status := range []int{0x80000000, 0x40000000, 0x8000} {
		atEachLeader(t, nil, "Payload.T", bad, "", dataSet(1, status, `"T":60`))
		atEachLeader(t, nil, "Payload.T", "t (no single value)?", "", dataSet(1, 0, `"T":60`), dataSet(1, status, ""))
		atEachLeader(t, nil, "Messages[1].Payload.T", "t (no single value)?", "", inList(dataSet(1, 0, `"T":60`)), inList(dataSet(1, status, "")))
	}
	for _, quality := range []string{`false`, `"STALE"`, `"Invalid"`} {
		atEachLeader(t, nil, "temp", bad, "", `{"temp":60,"quality":`+quality+`}`)
	}
	atEachLeader(t, nil, "temp", "t 60", "", `{"temp":60,"quality":"poor","status":40000}`)

	writers := []string{dataSet(1, 0, `"T":95`), dataSet(2, 0, `"T":60`)}
	atEachLeader(t, nil, "Payload.T", "t 60?", "--device DataSetWriterId", writers...)
	atEachLeader(t, nil, "[1].Payload.T", "t 95!", "", writers...)
	atEachLeader(t, nil, "Messages[1].Payload.T", "t 95!", "", inList(writers[0]), inList(writers[1]))
	atEachLeader(t, &shoalpb.HistoryKeys{Device: []string{"Messages.DataSetWriterId"}}, "Messages.Payload.T", "t#1 95!, t#2 60", "", inList(writers...))

	for _, records := range [][]string{{`[{"bn":"o","u":"Cel","v":95},{"u":"%RH","v":40}]`}, {`[{"n":"o","bu":"Cel","v":95}]`, `[{"n":"o","u":"%RH","v":40}]`}} {
		atEachLeader(t, nil, "[o].v", "t 40?", "[o/%RH].v", records...)
		atEachLeader(t, nil, "[o/Cel].v", "t 95!", "", records...)
	}
	h := newHistory("h", "#")
	h.add("t", `[{"n":"o","u":"Cel","v":95}]`, 0)
	expect(t, list(t, Query{}, h), "t [o].u=Cel [o].v=95 +0")
}

// TestDoubtCostsNothingUntilNeeded: the usual payloads take no memory for it, and are still skipped by their shape.
func TestDoubtCostsNothingUntilNeeded(t *testing.T) {
	if e, v, x := unsafe.Sizeof(entry{}), unsafe.Sizeof(fieldValue{}), unsafe.Sizeof(extras{}); e > 112 || v > valueBytes || x > extrasBytes {
		t.Errorf("the sizes are %d, %d and %d", e, v, x)
	}
	synctest.Test(t, func(t *testing.T) {
		afterKeysAreValid()
		for _, members := range []string{`"ts":@0`, `"ts":@3600`, `"time":"2026-12-24T06:00:00Z"`, `"deviceId":"a","id":7,"name":"b"`} {
			h := newHistory("h", "#")
			for i := range 3 {
				h.send("t", fmt.Sprintf(`{%s,"n":%d,"temp":%[2]d}`, members, i))
			}
			list(t, Query{}, h)
			e, first := h.index.entries[0], h.records[0]
			if e.extras.rarities != nil || !h.index.knowsAllOf(e, &record{wallUs: uint64(first.at.UnixMicro()), payload: []byte(first.payload)}) {
				t.Errorf("%s: %+v", members, e.extras)
			}
		}
	})
}

// plainSeries is a fold over the samples of a field, in the order of their arrival.
type plainSeries struct {
	number, highestRival int
	time, arrival        time.Time
	// sent is the time that may raise doubt, and newest the highest of those.
	sent, newest time.Time
	wasFarAhead  bool
}

// TestKeysEqualFold draws the keys and the options, and sends late samples and batches, with new leaders, pauses and
// changes of the keys. No answer has another number than a plain fold, and a complete one has its rows and marks.
func TestKeysEqualFold(t *testing.T) {
	seen := map[string]int{}
	for seed := range uint64(120) {
		synctest.Test(t, func(t *testing.T) { checkKeys(t, seed, seen) })
	}
	for _, what := range []string{"complete", "incomplete", "outside", string(Clock), string(OutOfOrder), string(TooLate), "too old"} {
		if seen[what] < 50 {
			t.Errorf("%s was drawn only %d times", what, seen[what])
		}
	}
}

type sentSample struct {
	topic, device, field string
	number               int
	time, arrival        time.Time
}

func checkKeys(t *testing.T, seed uint64, seen map[string]int) {
	afterKeysAreValid()
	r, h := rand.New(rand.NewPCG(seed, 107)), newHistory("h", "#")
	h.fileRecords, h.fileTime = 5, time.Duration(r.IntN(3))*150*time.Millisecond
	var sent []sentSample
	var noCharts int64
	for round := range 40 {
		if round == 0 || r.IntN(15) == 0 {
			h.keys = []*shoalpb.HistoryKeys{nil, {Device: []string{"d"}}, byTime, {Device: []string{"d"}, Time: []string{"x", "ts"}}}[r.IntN(4)]
		}
		for range 1 + r.IntN(1+r.IntN(20)) {
			time.Sleep(time.Second)
			s := sentSample{topic: fmt.Sprintf("p/%d/%c", r.IntN(2), 'a'+r.IntN(2)), device: []string{"", "x", "y"}[r.IntN(3)], arrival: time.Now().Truncate(time.Microsecond)}
			late := []time.Duration{0, 0, 0, 5 * time.Second, time.Minute, time.Hour, 100 * time.Hour, -time.Hour}[r.IntN(8)]
			var items []string
			for i, n := 0, 1+r.IntN(2)*r.IntN(4); i < n; i++ {
				s.field, s.number, s.time = []string{"temp", "bar"}[r.IntN(2)], r.IntN(100), s.arrival.Add(time.Duration(i-n)*time.Second-late).Truncate(time.Millisecond)
				sent, items = append(sent, s), append(items, fmt.Sprintf(`{"d":%q,"ts":%d,%q:%d}`, s.device, s.time.UnixMilli(), s.field, s.number))
			}
			if r.Shuffle(len(items), func(i, j int) { items[i], items[j] = items[j], items[i] }); len(items) > 1 {
				items = []string{"[" + strings.Join(items, ",") + "]"}
			}
			h.add(s.topic, items[0], 0)
		}
		switch r.IntN(8) {
		case 0:
			h.index = newIndex(&memory{limit: 1 << 30})
			noCharts = int64(r.IntN(2)) << 27 // then more messages are skipped by their shape
			h.index.memory.charts.Store(noCharts)
		case 1:
			time.Sleep(liveTime)
		case 2:
			continue
		}
		q := Query{GroupLevel: 2 * r.IntN(2), MaxAge: time.Duration(r.IntN(2)) * time.Minute, Exclude: []string{[]string{"x", "p/1/b", "p/0/##y", "p/+/a#-"}[r.IntN(4)]}}
		q.Fields = []string{"temp", "bar", "a.temp", "a.bar", "b.temp", "b.bar"}
		q.Limits = upTo80(q.Fields...)
		l := list(t, q, h)
		if err := compareWithFold(&l, &q, foldSamples(sent, h.keys, &q), h.keys, seen); err != nil {
			t.Fatalf("seed %d, round %d, keys %v: %v", seed, round, h.keys, err)
		}
	}
	if h.index.clear(); h.index.memory.used() != noCharts {
		t.Fatalf("seed %d: %d bytes are left", seed, h.index.memory.used())
	}
}

func foldSamples(sent []sentSample, keys *shoalpb.HistoryKeys, q *Query) map[[2]string]plainSeries {
	fold := map[[2]string]plainSeries{}
	for _, s := range sent {
		row, field := s.topic, s.field
		if keys.GetDevice() == nil {
			s.device = ""
		}
		if map[string]bool{"p/1/b": row == "p/1/b", "p/0/##y": row[2] == '0' && s.device == "y", "p/+/a#-": row[4] == 'a' && s.device == ""}[q.Exclude[0]] {
			continue
		}
		if q.GroupLevel > 0 {
			row, field = row[:3], row[4:]+"."+field
		}
		key := [2]string{strings.TrimSuffix(row+"#"+s.device, "#"), field}
		was, sent := fold[key], s.time
		if s.time.After(s.arrival) {
			s.time = s.arrival
		} else if keys.GetTime() != nil {
			sent = time.Time{}
		}
		if sent.After(was.newest) {
			was.newest, was.wasFarAhead = sent, sent.Sub(s.arrival) > time.Minute
		}
		if keys.GetTime() != nil && s.arrival.Sub(s.time) > 72*time.Hour {
			s.time = time.Time{}
		}
		if keys.GetTime() != nil && s.time.Before(was.time) {
			was.highestRival = max(was.highestRival, s.number)
			fold[key] = was
		} else {
			fold[key] = plainSeries{s.number, 0, s.time, s.arrival, sent, was.newest, was.wasFarAhead}
		}
	}
	return fold
}

func compareWithFold(l *List, q *Query, fold map[[2]string]plainSeries, keys *shoalpb.HistoryKeys, seen map[string]int) error {
	seen[map[bool]string{true: "complete", false: "incomplete"}[l.IsComplete()]]++
	for _, row := range l.Items {
		for _, v := range row.Values {
			key := [2]string{row.Name(), v.Field}
			want, exists := fold[key]
			if delete(fold, key); v.Unknown == StillReading && !l.IsComplete() {
				continue
			}
			if exists && want.time.IsZero() && v.Unknown == TooLate && v.Unchecked {
				seen[string(TooLate)]++
				continue
			}
			if !exists || v.Number == nil || *v.Number != float64(want.number) || want.time.IsZero() {
				return fmt.Errorf("%v is %+v, want %+v", key, v, want)
			}
			doubt, age := Doubt(""), time.Since(want.arrival)
			if keys.GetTime() != nil {
				age = time.Since(want.time)
			}
			isSetRight := want.wasFarAhead && want.sent.Sub(want.arrival).Abs() <= 10*time.Second
			if !want.sent.IsZero() && want.sent.Before(want.newest) && !isSetRight {
				doubt = OutOfOrder
			} else if want.highestRival > 80 {
				doubt = Clock
			}
			isOutside, isTooOld := want.number > 80, q.MaxAge > 0 && age > q.MaxAge
			if l.IsComplete() && (v.Outside != isOutside || v.Doubt != doubt || v.TooOld != isTooOld || v.Unchecked != (isTooOld || doubt != "" && !isOutside)) {
				return fmt.Errorf("%v is %+v, want %+v with the doubt %q", key, v, want, doubt)
			}
			seen[cmp.Or(string(v.Doubt), map[bool]string{true: "outside"}[v.Outside], map[bool]string{true: "too old"}[v.TooOld])]++
		}
	}
	if l.IsComplete() && len(fold) > 0 {
		return fmt.Errorf("a complete answer lacks %v", slices.Collect(maps.Keys(fold)))
	}
	return nil
}

// TestEmptyMessage: the fields before it cannot be checked, and say why.
func TestEmptyMessage(t *testing.T) {
	atEachLeader(t, nil, "temp", "t (empty message)?", "", `{"temp":60}`, "")
	atEachLeader(t, nil, "temp", "t (no single value)?", "", `{"temp":60}`, "off")
	atEachLeader(t, nil, "temp", "t 61", "", `{"temp":60}`, "", `{"temp":61}`)
}
