package webhook

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/mapping"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	tt "github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/sparkplug/sparkplugtest"
)

func TestBodiesOfItems(t *testing.T) {
	values := mapping.Options{Each: "json.values"}
	points := Config{Payload: values, Line: &Line{Tags: map[string]string{"tag": "item.id"}, Fields: map[string]string{"v": "number.item.v"}, Time: "json.timestamp"}}
	german := Config{
		Payload: mapping.Options{DecimalComma: true, TimeFormat: "%d.%m.%Y", TimeZone: "UTC"},
		Line:    &Line{Tags: map[string]string{"hall": "constant.1"}, Fields: map[string]string{"a": "json.a", "b": "string.json.a"}, IntegerFields: map[string]string{"c": "json.a"}, Time: "json.at"},
	}
	const object = `","time":"0001-01-01T00:00:00.000000Z","topic":"spBv1.0/g/DBIRTH/n/d","client":"","qos":0,"retain":false,"item":`
	for _, tc := range []struct {
		config        Config
		payload, want string
	}{
		{points, tt.List, "mqtt,tag=press.temp v=21.5 1798400000000000000\nmqtt,tag=press.rpm v=900 1798400000000000000\n"},
		{points, `{"timestamp": 1, "values": [{"id": "a", "v": null}, {"id": "b", "v": "+2"}]}`, "mqtt,tag=b v=2 1000000000\n"},
		{points, `{"timestamp": 1, "values": [{"id": "a", "v": 1}, {"id": "b\n", "v": 2}]}`, `item 1: tag tag: "b\n" has a character that line protocol cannot express`},
		{points, `{"values": [{"id": "a"}]}`, "the message has no value for any field"},
		{points, `{"values": []}`, ""},
		{german, `{"a": "21,0", "at": "02.01.1970"}`, "mqtt,hall=1 a=21.0,b=\"21,0\",c=21i 86400000000000\n"},
		{Config{Format: "line", Payload: mapping.Options{Each: "sparkplug"}}, sparkplugtest.Sparkplug("birth"),
			"mqtt,device=d,group=g,metric=temp,node=n value=21.5 1798400000000000000\nmqtt,device=d,group=g,metric=rpm,node=n value=-900 1798400000000000000\n"},
		{Config{Payload: values, Fields: map[string]string{"at": "json.at"}}, `{"at": 5, "values": [1, null]}`,
			`[{"id":"0-7-0` + object + `1,"fields":{"at":5}},` + "\n" + `{"id":"0-7-1` + object + `null,"fields":{"at":5}}]`},
		{Config{Payload: values}, `{"values": ` + strings.Repeat("[", 40) + strings.Repeat("]", 40) + "}", "item 0: a value has more than 32 levels"},
	} {
		tc.config.URL = "http://127.0.0.1/"
		f := newTarget(t, tc.config).(*endpoint).format
		text, err := f.encode(target.Source{}, &target.Message{Seq: 7, Topic: sparkplugtest.DeviceBirth, Payload: []byte(tc.payload)})
		if _, text = f.request([]part{{text: text}}); err != nil {
			text = []byte(err.Error())
		}
		if string(text) != tc.want {
			t.Errorf("%q:\ngot  %s\nwant %s", tc.payload, text, tc.want)
		}
	}
}

// TestPrefixesAreSeries: a device cannot write into the series of another one. Tags that allow it cause a warning.
func TestPrefixesAreSeries(t *testing.T) {
	t.Parallel()
	server := startInfluxDB(t)
	query(t, server, "CREATE DATABASE plant")
	birth := sparkplugtest.Sparkplug("birth")
	batch := tt.Messages(1, birth, birth, birth, birth)
	for i, prefix := range []string{"", "/", "devices/a/", "devices/b/"} {
		batch[i].Topic = prefix + "spBv1.0/plant/NBIRTH/b"
	}
	for count, line := range map[int]Line{4: {Measurement: "m4"}, 1: {Measurement: "m1", Tags: map[string]string{"node": "json.node", "metric": "item.name"}}} {
		w := open(t, Config{URL: server + "/write?db=plant", Payload: mapping.Options{Each: "sparkplug"}, Line: &line})
		tt.WantRejected(t, tt.Deliver(t, w, batch), nil)
		tt.WantEqual(t, query(t, server, "SELECT count(value) FROM "+line.Measurement+" WHERE metric = 'rpm'"), []string{fmt.Sprintf("[%d]", count)})
		if got := noticesOf(w); strings.Contains(got, "json.prefix") != (count == 1) {
			t.Errorf("%d series, and the notices are %s", count, got)
		}
	}
}

func noticesOf(w target.Writer) string { return fmt.Sprint(w.(*writer).endpoint.Mapping().Notices()) }

func TestNoticesNameWhatIsStoredOtherwise(t *testing.T) {
	for payload, want := range map[string]string{
		`[{"v": 1}]`: "[]", `[{"time": 1}]`: "payload_time", `[{"v": 9007199254740993}]`: "2^53", `[{"v": 1}, null]`: "left out",
	} {
		c := Config{Payload: mapping.Options{Each: "json"}, Line: &Line{Tags: map[string]string{"n": "item-key"}}}
		w := openInMemory(t, c, func(*http.Request) int { return 204 })
		if w.endpoint.Preview(t.Context(), &tt.Messages(0, payload)[0]); noticesOf(w) != "[]" {
			t.Errorf("a sample has caused %s", noticesOf(w))
		}
		if tt.Deliver(t, w, tt.Messages(1, payload)); !strings.Contains(noticesOf(w), want) {
			t.Errorf("%s: got %s, want %s", payload, noticesOf(w), want)
		}
	}
}
