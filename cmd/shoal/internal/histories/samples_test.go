package histories

import (
	"strings"
	"testing"
)

func TestColumnsHaveDifferentTitles(t *testing.T) {
	for fields, want := range map[string]string{
		",temp": "value,temp", ",value": "value_,value", "value_,,value": "value_,value__,value", "time,device,local_time": "time_,device_,local_time_",
	} {
		if got := strings.ReplaceAll(strings.Join(SampleHead(strings.Split(fields, ",")), ","), `"`, ""); got != "time,topic,device,"+want {
			t.Errorf("%q: got %s, want %s", fields, got, want)
		}
	}
}
