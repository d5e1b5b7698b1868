package webhook

import (
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/field"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	tt "github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
)

func TestBodiesOfItems(t *testing.T) {
	values := field.Options{Each: "json.values"}
	points := Config{Payload: values, Line: &Line{Tags: map[string]string{"tag": "item.id"}, Fields: map[string]string{"v": "number.item.v"}, Time: "json.timestamp"}}
	german := Config{
		Payload: field.Options{DecimalComma: true, TimeFormat: "%d.%m.%Y", TimeZone: "UTC"},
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
		{Config{Format: "line", Payload: field.Options{Each: "sparkplug"}}, tt.Sparkplug("birth"),
			"mqtt,device=d,group=g,metric=temp,node=n value=21.5 1798400000000000000\nmqtt,device=d,group=g,metric=rpm,node=n value=-900 1798400000000000000\n"},
		{Config{Payload: values, Fields: map[string]string{"at": "json.at"}}, `{"at": 5, "values": [1, null]}`,
			`[{"id":"0-7-0` + object + `1,"fields":{"at":5}},` + "\n" + `{"id":"0-7-1` + object + `null,"fields":{"at":5}}]`},
		{Config{Payload: values}, `{"values": ` + strings.Repeat("[", 40) + strings.Repeat("]", 40) + "}", "item 0: a value has more than 32 levels"},
	} {
		tc.config.URL = "http://127.0.0.1/"
		f := newTarget(t, tc.config).(*endpoint).format
		text, err := f.encode(target.Source{}, &target.Message{Seq: 7, Topic: tt.DeviceBirth, Payload: []byte(tc.payload)})
		if _, text = f.request([]part{{text: text}}); err != nil {
			text = []byte(err.Error())
		}
		if string(text) != tc.want {
			t.Errorf("%q:\ngot  %s\nwant %s", tc.payload, text, tc.want)
		}
	}
}
