package mapping

import (
	"cmp"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	tt "github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/field"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/sparkplug"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/sparkplug/sparkplugtest"
)

// rows returns the rows of a message as "a|b; c|d", or the first error. names has | between the fields.
func rows(o Options, m target.Message, names string) string {
	mapping, err := NewMapping(o)
	var fields []Field
	for name := range strings.SplitSeq(names, "|") {
		if err == nil {
			fields = append(fields, Field{})
			fields[len(fields)-1], err = mapping.Field(name)
		}
	}
	if err != nil {
		return "!" + err.Error()
	}
	var all []string
	r := mapping.NewReader(target.Source{}, &m)
	for r.Next() {
		var row []string
		for _, f := range fields {
			v, err := r.Read(f)
			r.Fail(err)
			r.Count(len(v.Text))
			row = append(row, v.Text)
		}
		all = append(all, strings.Join(row, "|"))
	}
	if r.Err() != nil {
		return "!" + r.Err().Error()
	}
	return strings.Join(all, "; ")
}

// wantRows takes "!words" for an error with these words.
func wantRows(t *testing.T, o Options, m target.Message, names, want string) {
	t.Helper()
	got := rows(o, m, names)
	if words, isError := strings.CutPrefix(want, "!"); got != want && !(isError && strings.HasPrefix(got, "!") && strings.Contains(got, words)) {
		t.Errorf("%+v, %s of %.80q:\ngot  %.300s\nwant %s", o, names, m.Payload, got, want)
	}
}

func TestItems(t *testing.T) {
	for _, tc := range []struct{ each, payload, names, want string }{
		{"json.values", tt.List, "json.timestamp|item.id|item.v|item.q|id", "1798400000000|press.temp|21.5|true|0-7-0; 1798400000000|press.rpm|900|true|0-7-1"},
		{"json.values", tt.List, "user|constant.hall 1.a|${topic.2}/${item.id}|${item.x}!", "anna|hall 1.a|b/press.temp|; anna|hall 1.a|b/press.rpm|"},
		{"json", `[1, "x", true, null, "2", "{\"a\": 1}"]`, "number.item|string.item|boolean.item|item.a|json.0", `1||||1; |x|||1; 1||true||1; ||||1; 2|2|||1; |{"a": 1}|||1`},
		{"json.d", `{"d": {"temp": [1, 2], "rpm": [3]}}`, "item-key|item.0", "temp|1; rpm|3"},
		{"json", "[]", "item", ""},
		{"json", `[1, "2,5"]`, "number.item", `!item 1: "2,5" is not a number`},
		{"json.value", tt.List, "item", "!each: the message has no json.value"},
		{"json.timestamp", tt.List, "item", "!neither a list nor an object"},
		{"json", "Online", "item", "!not JSON"},
		{"json", "[" + strings.Repeat("1,", maxItems) + "1]", "item", "!more than 100000 items"},
		{"json", "[" + strings.Repeat("1,", 9000) + "1]", "json", "!more than 32 MiB"},
		{"", tt.List, "${item.v}", "!needs the key each"},
		{"values", tt.List, "item", "!such as json.values"},
		{"json.values[*]", tt.List, "item", "!each"},
		{"sparkplug", "", "item.val", "!a Sparkplug metric has name, value"},
	} {
		wantRows(t, Options{Each: tc.each}, target.Message{Seq: 7, Topic: "a/b", User: "anna", Payload: []byte(tc.payload)}, tc.names, tc.want)
	}
}

func TestSparkplug(t *testing.T) {
	o, m := Options{Each: "Sparkplug"}, target.Message{Topic: sparkplugtest.DeviceData, Payload: []byte(sparkplugtest.Sparkplug("data"))}
	wantRows(t, o, m, "item.name", "!alias 0 has no name")
	m.Birth = sparkplug.ParseBirth([]byte(sparkplugtest.Sparkplug("birth")))
	wantRows(t, o, m, "json.device|item.name|item.value|item.timestamp", "d|temp|21.5|1798400000000; d|rpm|-900|1798400000000")
	m.Payload = []byte(sparkplugtest.Sparkplug("types"))
	if got := rows(o, m, "item.name|number.item.value|string.item.value|time.item.timestamp"); !strings.Contains(got, "Text||1,2|") || !strings.HasSuffix(got, "old|1||1970-01-01T00:00:05.000000Z") {
		t.Error(got)
	}
	wantRows(t, o, target.Message{Topic: "spBv1.0/STATE/host", Payload: []byte(`{"online": true}`)}, "topic", "")
	wantRows(t, o, target.Message{Topic: "plant/a"}, "topic", "!topic is not of Sparkplug B")
}

func TestNumbersInText(t *testing.T) {
	for text, want := range map[string][2]string{ // without and with decimal-comma
		"21.5": {"21.5", "21.5"}, ` "+021.50" `: {"21.50", "21.50"}, "-.5": {"-0.5", "-0.5"}, "5.\r\n": {"5", "5"}, "1E3": {"1E3", "1E3"}, "000": {"0", "0"},
		"21,5": {"!set decimal-comma", "21.5"}, "1,234": {"!decimal-comma", "1.234"}, "-1.234,5": {"!decimal-comma", "-1234.5"}, "1\u00a0234,5e-2": {"!decimal-comma", "1234.5e-2"},
		"1.234": {"1.234", "!ambiguous"}, "0.234": {"0.234", "0.234"}, "1,234.5": {"!not a number", "!not a number"}, "1,2,3": {"!not a number", "!not a number"},
		"": {}, "-": {}, "21 °C": {}, "10.0.0.1": {}, "NaN": {}, "0x10": {}, "a,b": {},
	} {
		for i, want := range want {
			wantRows(t, Options{DecimalComma: i == 1}, target.Message{Payload: []byte(text)}, "number.payload", want)
		}
	}
}

func TestTimes(t *testing.T) {
	const german, berlin, morning = "%d.%m.%Y %H:%M:%S", "Europe/Berlin", "2026-12-05T07:15:00.000000Z"
	for _, tc := range []struct{ format, zone, value, want, received string }{
		{german, berlin, `"05.12.2026 08:15:00"`, morning, ""},
		{german, berlin, `"5.7.2026  8:15:00,25"`, "2026-07-05T06:15:00.250000Z", ""},
		{german, berlin, `"2026-12-05T07:15:00Z"`, morning, ""},
		{german, berlin, `1796454900`, morning, ""},
		{german, berlin, `"31.02.2026 08:15:00"`, "!form of time-format", ""},
		{german, berlin, `"29.03.2026 02:30:00"`, "!does not exist", ""},
		{german, berlin, `"25.10.2026 02:30:00"`, "2026-10-25T00:30:00.000000Z", "2026-10-25T00:31:00Z"},
		{german, berlin, `"25.10.2026 02:30:00"`, "2026-10-25T01:30:00.000000Z", "2026-10-25T01:29:00Z"},
		{german, berlin, `"25.10.2026 02:30:00"`, "!show it twice", "2026-10-26T00:00:00Z"},
		{"%m/%d/%y %I:%M %p", "-08:00", `"12/4/26 11:15 pm"`, morning, ""},
		{"%a, %d %b %Y %T %z", "", `"Sat, 05 Dec 2026 12:45:00 +05:30"`, morning, ""},
		{"DT#%F-%T:%f", "utc", `"DT#2026-12-05-07:15:00:250"`, "2026-12-05T07:15:00.250000Z", ""},
		{"%FT%TZ", berlin, `"2026-12-05T08:15:00Z"`, morning, ""},
		{"%Y%m%d%H%M", berlin, `202612050815`, morning, ""},
		{"%Y%m%d%H%M", berlin, `202613050815`, "!form of time-format", ""},
		{"unix-ms", "", `"5000"`, "1970-01-01T00:00:05.000000Z", ""},
		{"", berlin, `"2026-12-05 08:15"`, morning, ""},
		{"", berlin, `"20261205"`, "2026-12-04T23:00:00.000000Z", ""},
		{"", "", `"2026-12-05 08:15:00+01"`, morning, ""},
		{"", "", `"2026-12-05 08:15:00"`, "!set time-zone", ""},
		{"", berlin, `"05.12.2026 08:15:00"`, "!set time-format", ""},
		{german, "", "0", "!time-zone: is missing", ""},
		{"dd.MM.yyyy", berlin, "0", "!such as \"%d.%m.%Y", ""},
		{"%d.%m.%Y %H:%m", berlin, "0", "!the month twice", ""},
		{"%F %I:%M", berlin, "0", "!%p", ""},
		{"%F %Z", berlin, "0", "!%Z is unknown", ""},
		{"", "Local", "0", "!such as Europe/Berlin", ""},
	} {
		received, _ := time.Parse(time.RFC3339, tc.received)
		wantRows(t, Options{TimeFormat: tc.format, TimeZone: tc.zone}, target.Message{Payload: []byte(tc.value), Received: received}, "time.json", tc.want)
	}
}

func TestAmbiguousTimes(t *testing.T) {
	for text, isClear := range map[string]bool{
		"2026-12-05 08:15": true, "2026/12/05": true, "20261205T081500Z": true, "5 Dec 2026 08:15": true, "Sat Dec 05 08:15:00 UTC 2026": true, "infinity": true,
		"05.12.2026 08:15:00": false, "05.12.2026 08.15.00": false, "12/25/2026": false, "05-12-26": false, "08:15 5/12/2026": false, "051226": false, "26-Dec-05 08:15:00.1234": false,
		"05 12 2026 08 15": false,
	} {
		if err := field.CheckUnambiguous(text); (err == nil) != isClear {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestFieldThatNoMessageHas(t *testing.T) {
	mapping := new(Mapping)
	fields, err := mapping.Fields(map[string]string{"a": "json.tmep", "b": "json.tmep", "c": "optional.json.alarm", "d": "json.none", "e": "string.json.temp"})
	tt.Must(t, err)
	read := func(seq uint64, payload string, want int) {
		t.Helper()
		r := mapping.NewReader(target.Source{}, &target.Message{Seq: seq, Payload: []byte(cmp.Or(payload, `{"temp": 1, "none": null}`))})
		_, err := r.Object(fields)
		if got := mapping.Notices(); err != nil || len(got) != want || want > 0 && !strings.Contains(got[0].Text, "json.tmep") {
			t.Fatalf("after message %d: %v, %v", seq, got, err)
		}
	}
	for seq := range uint64(2 * absentAfter) {
		read(seq/2, "", 0)
	}
	read(absentAfter, "", 1)
	read(0, `{"tmep": 1}`, 1) // a sample
	read(absentAfter+1, `{"tmep": 1}`, 0)
}

// FuzzConversions: no format and no text cause a panic, and a number is one of JSON.
func FuzzConversions(f *testing.F) {
	f.Add("%d.%m.%Y %T%z", "05.12.2026 08:15:00Z", false)
	f.Add("%F%%(", "-1.234,5", true)
	f.Fuzz(func(t *testing.T, format, text string, hasComma bool) {
		rows(Options{TimeFormat: format, TimeZone: "UTC"}, target.Message{Payload: []byte(text)}, "time.payload")
		m := Mapping{Options: Options{DecimalComma: hasComma}}
		if v, _ := m.Number(field.Value{Kind: field.String, Text: text}); v.Kind == field.Number && !json.Valid([]byte(v.Text)) {
			t.Errorf("%q has become %q", text, v.Text)
		}
	})
}

// TestRowsFitTheMemory: a node's bound holds for the rows, and for the document that they are made of.
func TestRowsFitTheMemory(t *testing.T) {
	const want = "!more than 1 MiB of memory"
	list := target.Message{Payload: []byte("[" + strings.Repeat("1,", 1000) + "1]"), MaxRowsBytes: 1 << 20}
	wantRows(t, Options{Each: "json"}, list, "json", want)
	metrics := target.Message{Topic: sparkplugtest.DeviceData, Payload: []byte(strings.Repeat("\x12\x03\x0a\x01a", 20_000)), MaxRowsBytes: 1 << 20}
	wantRows(t, Options{Each: "sparkplug"}, metrics, "item.name", want)
	metrics.MaxRowsBytes = 4 << 20
	wantRows(t, Options{Each: "sparkplug"}, metrics, "item.name", strings.Repeat("a; ", 19_999)+"a")
}
