package payload

import (
	"encoding/json"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/internal/message/sparkplug/sparkplugtest"
)

func TestSummaryNamesItemsByKeyAndPosition(t *testing.T) {
	birth := ParseBirth([]byte(sparkplugtest.Metrics(sparkplugtest.Metric{Name: "temp", Alias: 5, Type: sparkplugtest.Int32, Value: int32(0)})))
	data := sparkplugtest.Metrics(sparkplugtest.Metric{Alias: 5, Value: int32(-4)})
	for _, c := range []struct {
		topic, payload string
		birth          *Birth
		want           string
	}{
		{"t", `{"a":"95,5","b":"ERR"}`, nil, `{"items":[{"field":"a","number":95.5,"text":"95,5"},{"field":"b","text":"ERR"}]}`},
		{"t", `[1,2,3]`, nil, `{"items":[{"field":"0","number":1},{"field":"1","number":2}],"cut":true}`},
		{"t", `{"a":1,"t":9…`, nil, `{"items":[{"field":"a","number":1}],"cut":true}`},
		{"t", "\xff", nil, `{}`},
		{"t", `[{"id":"a","tags":[7,{"id":"b","v":1}]}]`, nil,
			`{"items":[{"field":"[a].tags.0","position":"0.tags.0","number":7},{"field":"[a].tags[b].v","position":"0.tags.1.v","number":1}]}`},
		{sparkplugtest.DeviceData, data, birth, `{"items":[{"field":"temp","number":-4}]}`},
		{sparkplugtest.DeviceData, data, BirthOf(nil), `{"items":[{"field":"[alias 5]","text":"(no birth)"}]}`},
	} {
		if got, err := json.Marshal(new(Reader).Summarize(c.topic, []byte(c.payload), c.birth, 2)); err != nil || string(got) != c.want {
			t.Errorf("%q: %v\ngot  %s\nwant %s", c.payload, err, got, c.want)
		}
	}
}
