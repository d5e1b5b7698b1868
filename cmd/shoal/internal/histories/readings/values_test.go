package readings

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/message/sparkplug/sparkplugtest"
)

func upTo80(fields ...string) Limits {
	l := Limits{}
	for _, f := range fields {
		l[f] = Bounds{Max: new(80.0)}
	}
	return l
}

func manyFields(from, to int) string {
	var b strings.Builder
	for i := from; i < to; i++ {
		fmt.Fprintf(&b, `"f%d":1,`, i)
	}
	return "{" + strings.TrimSuffix(b.String(), ",") + "}"
}

var ownAge = regexp.MustCompile(`\(\d+s\)| \+0$`)

// inBothOrders checks the rows of a field with the upper limit 80: with an index that has seen each message come, and with that of a new leader.
func inBothOrders(t *testing.T, field, want string, messages ...[2]string) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		h, q := newHistory("h", "#"), Query{Limits: upTo80(field), Fields: []string{field}}
		for i, m := range messages {
			h.add(m[0], m[1], time.Duration(len(messages)-i)*24*time.Hour)
			list(t, q, h)
		}
		for _, leader := range []string{"old", "new"} {
			l := list(t, q, h)
			if got := ownAge.ReplaceAllString(text(l), ""); got != want || l.Outside != strings.Count(want, "!") || l.Unchecked != strings.Count(want, "?") {
				t.Errorf("%.300q at the %s leader: %d outside, %d unchecked\ngot  %s\nwant %s", messages, leader, l.Outside, l.Unchecked, got, want)
			}
			h.index = newIndex(h.index.memory)
		}
	})
}

// TestNoLimitIsPassedUnchecked: a field is its latest number, or is counted as one that cannot be checked.
//
//test:short
func TestNoLimitIsPassedUnchecked(t *testing.T) {
	const hot, cool, rpm = `{"temp":95}`, `{"temp":60}`, `{"rpm":1}`
	tags := func(ids ...string) string {
		values := map[string]string{"temp": "71", "rpm": "1510", "hot": "95"}
		for i, id := range ids {
			ids[i] = fmt.Sprintf(`{"id":%q,"v":%s}`, id, values[id])
		}
		return `{"values":[` + strings.Join(ids, ",") + `]}`
	}
	for _, c := range []struct {
		field, want string
		payloads    []string
	}{
		{"temp", "95!", []string{cool, rpm, hot, rpm, rpm}},
		{"values[temp].v", "71", []string{tags("temp", "rpm"), tags("rpm", "temp"), tags("rpm")}},
		{"values.0.v", "95!", []string{tags("hot", "rpm"), tags("hot", "temp")}},
		{"values.0.v", "1510?", []string{tags("temp", "rpm"), tags("rpm", "temp")}},
		{"values.1.v", "(position changes)?", []string{tags("temp", "rpm"), tags("rpm")}},
		{"values.0.id", "temp?", []string{tags("temp")}},
		{"a.b.c.d.e", "95!", []string{`{"a":{"b":{"c":{"d":{"e":95}}}}}`}},
		{"w.11", "95!", []string{`{"w":[0,0,0,0,0,0,0,0,0,0,0,95]}`}},
		{"w.100", "(left out)?", []string{`{"w":[` + strings.Repeat("0,", 100) + `95]}`}},
		{"temp", "95!", []string{`{"h":nan,"temp":95}`}},
		{"temp", "95!", []string{`{"h":NaN,"temp":95}`}},
		{"temp", "95!", []string{hot + "\x00"}},
		{"temp", "95!", []string{"{\"u\":\"\xb0\",\"temp\":95}"}},
		{"temp", "95.5 C!", []string{`{"temp":"95.5 C"}`}},
		{"temp", "95,5!", []string{`{"temp":"95,5"}`}},
		{"temp", "1,234?", []string{`{"temp":"1,234"}`}},
		{"temp", "ERR?", []string{hot, `{"temp":"ERR"}`}},
		{"temp", "null?", []string{hot, `{"temp":null}`, rpm}},
		{"", "ERR?", []string{"95", "ERR"}},
		{"temp", "(no single value)?", []string{cool, "ERR", rpm}},
		{"temp", "95!", []string{cool, "ERR", hot}},
		{"temp", "(no single value)?", []string{cool, `{"temp":{"error":3}}`}},
		{"temp", "(no single value)?", []string{`{"temp":{"value":95}}`}},
		{"m.temp", "(no single value)?", []string{`{"m":{"temp":60}}`, `{"m":null}`}},
		{"temp", "(unreadable payload)?", []string{cool, `{"rpm":1,"temp":9`}},
		{"temp", "(unreadable payload)?", []string{"\x01\x5f"}},
		{"temp", "(unreadable payload)?", []string{"temp=95"}},
		{"temp", "(left out)?", []string{cool, manyFields(0, maxValues+1)}},
		{"temp", "95!", []string{cool, manyFields(0, maxValues+1), hot}},
		{"temp", "(left out)?", []string{cool, strings.TrimSuffix(manyFields(0, 20_000), "}") + `,"temp":95}`}},
		{"T.Value", "(no single value)?", []string{`{"T":{"Value":20}}`, `{"T":{"StatusCode":2147483648}}`}},
		{"T.Value", "95!", []string{`{"T":{"StatusCode":2147483648}}`, `{"T":{"Value":95}}`}},
		{"l[a].v", "(no single value)?", []string{`{"l":[{"id":"a","v":20,"q":true,"t":1}]}`, `{"l":[{"id":"a","q":false,"t":2}]}`}},
		{"[o:temp].v", "ERR?", []string{`[{"bn":"o:","n":"temp","v":20}]`, `[{"bn":"o:","n":"temp","vs":"ERR"}]`}},
		{"temp", "60", []string{cool, `{"status":"error"}`}},
		{"d.0.temp", "21?", []string{`{"d":[{"ts":1,"temp":20}]}`, `{"d":[{"ts":2,"temp":21},{"ts":3,"temp":95}]}`}},
		{"1", "21?", []string{`[20,21]`, `[95]`}},
		{"value", "20?", []string{`{"tag":"oven","value":95}`, `{"tag":"hall","value":20}`}},
		{"[oven].value", "95!", []string{`{"tag":"oven","value":95}`, `{"tag":"hall","value":20}`}},
		{"value", "95!", []string{`{"tag":"oven","value":20}`, `{"tag":"oven","value":95}`}},
		{"[a].v", "95!", []string{`[{"id":"a","v":20},{"id":"b","v":20}]`, `{"id":"a","v":95}`}},
		{"temp", "", []string{rpm, "online"}},
	} {
		var messages [][2]string
		for _, p := range c.payloads {
			messages = append(messages, [2]string{"t", p})
		}
		want := "t " + c.field + "=" + c.want
		if c.want == "" {
			want = "t"
		}
		inBothOrders(t, c.field, want, messages...)
	}
}

func TestSparkplugByName(t *testing.T) {
	const node, death = "spBv1.0/g/NDATA/n", "spBv1.0/g/NDEATH/n"
	session := func(topic string, n uint64) [2]string {
		return [2]string{topic, sparkplugtest.Metrics(sparkplugtest.Metric{Name: "bdSeq", Type: sparkplugtest.UInt64, Value: n})}
	}
	birth := func(temp, rpm uint64) [2]string {
		return [2]string{sparkplugtest.DeviceBirth, sparkplugtest.Metrics(sparkplugtest.Metric{Name: "temp", Alias: temp, Type: sparkplugtest.Int32, Value: int32(60)}, sparkplugtest.Metric{Name: "rpm", Alias: rpm, Type: sparkplugtest.Int32, Value: int32(0)})}
	}
	data := func(alias uint64, n int32) [2]string {
		return [2]string{sparkplugtest.DeviceData, sparkplugtest.Metrics(sparkplugtest.Metric{Alias: alias, Value: n})}
	}
	up, command := session(sparkplugtest.NodeBirth, 1), [2]string{"spBv1.0/g/DCMD/n/d", sparkplugtest.Metrics(sparkplugtest.Metric{Alias: 1, Value: int32(7)})}
	for _, c := range []struct {
		device, node string
		messages     [][2]string
	}{
		{" temp=60", "", [][2]string{up, birth(1, 2), data(2, 1510), command}},
		{" temp=95!", "", [][2]string{up, birth(1, 2), data(1, 95), data(2, 1510)}},
		{" temp=-5", "", [][2]string{up, birth(1, 2), data(1, -5)}},
		{" temp=95!", "", [][2]string{up, birth(1, 2), data(2, 1510), birth(2, 1), data(2, 95), data(1, 3)}},
		{" temp=60", "", [][2]string{up, birth(1, 2), data(1, 95), data(2, 1510), birth(2, 1)}},
		{" temp=(no birth)?", "", [][2]string{up, data(1, 20)}},
		{" temp=(no birth)?", "", [][2]string{up, birth(1, 2), data(3, 95)}},
		{" temp=(no single value)?", "", [][2]string{up, birth(1, 2), session(sparkplugtest.NodeBirth, 2), data(1, 20)}},
		{"~ temp=70", "", [][2]string{up, birth(1, 2), data(1, 70), {"spBv1.0/g/DDEATH/n/d", sparkplugtest.Metrics()}}},
		{"~ temp=70", "~", [][2]string{up, birth(1, 2), data(1, 70), session(death, 1)}},
		{" temp=70", "", [][2]string{up, birth(1, 2), data(1, 70), session(death, 0)}},
		{" temp=60", "", [][2]string{up, birth(1, 2), session(death, 1), session(sparkplugtest.NodeBirth, 2), birth(1, 2)}},
	} {
		inBothOrders(t, "temp", sparkplugtest.DeviceData+c.device+", "+node+c.node, c.messages...)
	}
}

// TestGapHidesOldValues: while messages that came in a pause are unread, no value from before it is shown.
func TestGapHidesOldValues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, q := newHistory("h", "#"), Query{Limits: upTo80("temp"), StaleAfter: time.Minute}
		h.add("a", `{"temp":60}`, 0)
		h.add("b", `{"temp":60}`, 0)
		expect(t, list(t, q, h), "a temp=60, b temp=60 +0")
		time.Sleep(10 * time.Minute)
		h.add("a", `{"temp":95}`, 0)
		h.add("b", `{"temp":95}`, 0)
		for range 1000 {
			h.add("a", `{"rpm":1}`, 0)
		}
		h.fileTime = roundTime / 4
		l := list(t, q, h)
		if expect(t, l, "a temp=(still reading)?(600s) rpm=1, b temp=(still reading)? +0"); l.Unchecked != 2 || l.IsComplete() {
			t.Errorf("%+v", l)
		}
		for ; !l.IsComplete(); l = list(t, q, h) {
			time.Sleep(time.Second)
		}
		if got := ownAge.ReplaceAllString(text(l), ""); got != "a temp=95! rpm=1, b temp=95!" {
			t.Error(got)
		}
	})
}

// TestExpiredFieldPassesNoLimit: the oven still sends, but its last temperature has left the history.
func TestExpiredFieldPassesNoLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHistory("h", "#")
		h.add("a", `{"temp":95}`, time.Minute)
		h.add("a", `{"rpm":1}`, 0)
		list(t, Query{}, h)
		h.first = 1
		expect(t, list(t, Query{}, h), "a rpm=1 +0")
		expect(t, list(t, Query{Limits: upTo80("temp")}, h), "a rpm=1 temp=(no longer kept)?(60s) +0")
	})
}

// TestTimeAheadIsStale: a message from a wrong clock does not stay fresh for a year.
func TestTimeAheadIsStale(t *testing.T) {
	h := newHistory("h", "#")
	h.add("a", "1", -365*24*time.Hour)
	expect(t, list(t, Query{StaleAfter: time.Hour}, h), "a~ =1 +0")
}

// TestIndexEqualsFold sends changing fields, with new leaders, pauses, retention and too little memory. Each number that is
// shown is that of a plain fold, and whatever is missing is admitted.
func TestIndexEqualsFold(t *testing.T) {
	fields := []string{"a", "b", "m.c", "l[x].v", "l[y].v"}
	shapes := []string{`"a":%d`, `"b":%d`, `"m":{"c":%d}`, `"l":[{"id":"x","v":%d}]`, `"l":[{"id":"y","v":%d}]`}
	var complete, reading, full int
	for seed := range uint64(60) {
		synctest.Test(t, func(t *testing.T) {
			r, h := rand.New(rand.NewPCG(seed, 82)), newHistory("h", "#")
			h.fileRecords, h.fileTime = 7, time.Duration(r.IntN(300))*time.Millisecond
			limit, topics := []int64{1 << 30, 20 << 10}[r.IntN(2)], 1+r.IntN(300)
			h.index.memory.limit = limit
			type sent struct{ offset, number int }
			last := map[[2]string]sent{}
			for range 60 {
				for range 1 + r.IntN(1+r.IntN(40)) {
					topic, f, n := fmt.Sprint("t/", r.IntN(1+r.IntN(topics))), r.IntN(1+r.IntN(len(fields))), len(h.records)
					h.records = append(h.records, testRecord{topic, "{" + fmt.Sprintf(shapes[f], n) + "}", fmt.Sprint(r.IntN(5)), time.Now()})
					last[[2]string{topic, fields[f]}] = sent{n, n}
				}
				switch r.IntN(12) {
				case 0:
					h.index = newIndex(&memory{limit: limit})
				case 1:
					time.Sleep(liveTime)
				case 2:
					h.first += uint64(r.IntN(len(h.records) - int(h.first)))
				}
				time.Sleep(time.Second)
				l := list(t, Query{Limit: 1000, Limits: upTo80(fields...)}, h)
				shown := map[[2]string]Value{}
				for _, row := range l.Items {
					shown[[2]string{row.Topic, ""}] = Value{}
					for _, v := range row.Values {
						key := [2]string{row.Topic, v.Field}
						if shown[key] = v; v.Number != nil && (*v.Number != float64(last[key].number) || last[key].offset < int(h.first)) {
							t.Fatalf("seed %d: %v is %v, want %+v from %d on", seed, key, *v.Number, last[key], h.first)
						}
					}
				}
				for key, s := range last {
					_, hasRow := shown[[2]string{key[0], ""}]
					v := shown[key]
					isAdmitted := v.Unchecked && (v.Unknown == LeftOut && limit < 1<<30 || !l.SearchingBefore.IsZero()) || !hasRow && !l.IsComplete()
					if s.offset >= int(h.first) && v.Number == nil && !isAdmitted {
						t.Fatalf("seed %d: %v is %+v, want %+v", seed, key, v, s)
					}
				}
				complete, reading, full = complete+rankOf(l.IsComplete()), reading+rankOf(!l.SearchingBefore.IsZero()), full+rankOf(l.Full)
			}
			if h.index.clear(); h.index.memory.used() != 0 || len(h.index.names.byText) != 0 {
				t.Fatalf("seed %d: %d bytes are left", seed, h.index.memory.used())
			}
		})
	}
	if slices.Min([]int{complete, reading, full}) < 200 {
		t.Errorf("%d answers were complete, %d still reading, and %d full", complete, reading, full)
	}
}
