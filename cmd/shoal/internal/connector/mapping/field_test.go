//test:package serial

package mapping

import (
	"encoding/json"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/field"
)

func TestRead(t *testing.T) {
	r := new(Mapping).NewReader(target.Source{Incarnation: 255}, &target.Message{
		Seq: 7, Topic: "plant//press-1/data", Client: "c", QoS: 2, Received: time.Unix(1, 5000).In(time.FixedZone("", 3600)),
		Payload: []byte("\ufeff" + ` {"motor": {"rpm": 12345678901234567890.50}, "list": [1, "a\n\u00e4"], "a.b": true,
			"no": null, "m*": 1, "#": 2, "@this": 3, "x[0]": 4, "größe": 5}`),
		UserProperties: []target.Property{{Name: "a.b", Value: "1"}, {Name: "c", Value: ""}, {Name: "a.b", Value: "2"}},
	})
	for name, want := range map[string]field.Value{
		"id": {Kind: field.String, Text: "ff-7"}, "received": {Kind: field.String, Text: "1970-01-01T00:00:01.000005Z"}, "client": {Kind: field.String, Text: "c"},
		"qos": {Kind: field.Number, Text: "2"}, "retain": {Kind: field.Bool, Text: "false"}, "content-type": {}, "correlation-data": {},
		"topic.1": {Kind: field.String, Text: "plant"}, "topic.2": {Kind: field.String, Text: ""}, "topic.4": {Kind: field.String, Text: "data"}, "topic.5": {},
		"topic.-1": {Kind: field.String, Text: "data"}, "topic.-4": {Kind: field.String, Text: "plant"}, "topic.-5": {},
		"json.motor.rpm": {Kind: field.Number, Text: "12345678901234567890.50"}, "json.motor": {Kind: field.Object, Text: `{"rpm": 12345678901234567890.50}`},
		"json.list.1": {Kind: field.String, Text: "a\nä"}, "json.list.2": {}, `json.a\.b`: {Kind: field.Bool, Text: "true"}, "json.no": {}, "json.motor.rpm.x": {},
		"json.m*": {Kind: field.Number, Text: "1"}, "json.mo*": {}, "json.#": {Kind: field.Number, Text: "2"}, "json.list.#": {}, "json.@this": {Kind: field.Number, Text: "3"},
		`json.x\[0\]`: {Kind: field.Number, Text: "4"}, "json.größe": {Kind: field.Number, Text: "5"},
		"property.a.b": {Kind: field.String, Text: "1"}, "property.c": {Kind: field.String, Text: ""}, "property.d": {},
		"properties": {Kind: field.Object, Text: `{"a.b":["1","2"],"c":""}`},
	} {
		if got, err := r.Read(MustParse(name)); got != want || err != nil {
			t.Errorf("%s: %v, %v; want %v", name, got, err, want)
		}
	}
}

func TestWrongNamesSayWhatToWrite(t *testing.T) {
	for name, want := range map[string]string{
		"topic.0": "topic.1 for the first", "topic.x": "topic.1", "json.": "empty key", "json.a..b": "empty key",
		"json.a[0]": "json.list.0", `json.a\`: "backslash", "payload.temp": "write json.temp", "time": "received", "property.": "property.NAME",
	} {
		if _, err := Parse(name); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", name, err, want)
		}
	}
}

func TestPayloadsThatAreNotJSON(t *testing.T) {
	for payload, want := range map[string]string{
		"": "empty", "\"\xff\"": "not UTF-8", `{"a": 1`: "unexpected end", "{\"a\": 1}\x00": "invalid character",
		strings.Repeat("[", 1<<19) + strings.Repeat("]", 1<<19): "depth",
	} {
		r := new(Mapping).NewReader(target.Source{}, &target.Message{Payload: []byte(payload)})
		if _, err := r.Read(MustParse("json.a")); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.20q: %v, want %q", payload, err, want)
		}
	}
}

func TestTemplate(t *testing.T) {
	r := new(Mapping).NewReader(target.Source{}, &target.Message{Topic: "a/${client}"})
	for text, want := range map[string]string{
		"plain": "plain", "x-${topic.1}${topic.2}-y": "x-a${client}-y", "${topic.3}": "the message has no topic.3",
		"${topic": `"${topic": has ${ without }`,
	} {
		template, err := ParseTemplate(text)
		var got string
		if err == nil {
			got, err = template.Expand(&r)
		}
		if err != nil {
			got = err.Error()
		}
		if got != want {
			t.Errorf("%s: %q, want %q", text, got, want)
		}
	}
}

// FuzzPath: any key can be named, and finds only itself.
func FuzzPath(f *testing.F) {
	for _, key := range []string{"a", "a.b", "*", "#(x)", "@reverse", "!true", `\`, "{a}", "a|b", "[0]", "..", "ä", `"`, "0", "a b"} {
		f.Add(key)
	}
	f.Fuzz(func(t *testing.T, key string) {
		Parse(key)
		ParseTemplate(key)
		if key == "" || key == "other" || key != strings.TrimSpace(key) || !utf8.ValidString(key) {
			return
		}
		escaped := strings.NewReplacer(`\`, `\\`, ".", `\.`, "[", `\[`, "]", `\]`).Replace(key)
		payload, _ := json.Marshal(map[string]any{"other": 1, key: map[string]int{"other": 2, key: 3}})
		r := new(Mapping).NewReader(target.Source{}, &target.Message{Payload: payload})
		if got, err := r.Read(MustParse("json." + escaped + "." + escaped)); got != (field.Value{Kind: field.Number, Text: "3"}) {
			t.Errorf("%q in %s: %v, %v", key, payload, got, err)
		}
	})
}

// TestLongInputIsRefusedBeforeTheWork: a path within the limit costs no allocation for each byte either.
func TestLongInputIsRefusedBeforeTheWork(t *testing.T) {
	long := strings.Repeat("x", 200_000)
	if _, err := Parse("json." + long); err == nil || !strings.HasSuffix(err.Error(), "at most 4096 bytes") || len(err.Error()) > 1000 {
		t.Errorf("a long path: %.1000v", err)
	}
	if _, err := field.NewTimeReader("%F"+long, "UTC", 0); err == nil {
		t.Error("a long format is accepted")
	}
	if n := testing.AllocsPerRun(1, func() { _, _ = field.SplitPath(long[:4096]) }); n > 20 {
		t.Errorf("one key takes %v allocations", n)
	}
}
