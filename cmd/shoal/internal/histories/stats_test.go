package histories

import (
	"math"
	"slices"
	"testing"
	"time"
)

func TestNumberIn(t *testing.T) {
	none := math.Inf(1)
	for _, c := range []struct {
		payload, path string
		want          float64
	}{
		{" 21.5\r\n", "", 21.5}, {"\ufeff-1e3", "", -1000}, {`"7"`, "", 7}, {"true", "", 1},
		{`{"a": {"b": [1, "2.5"]}}`, "a.b.1", 2.5}, {`{"a": false}`, "a", 0},
		{"", "", none}, {"NaN", "", none}, {"Inf", "", none}, {"0x10", "", none}, {"1e308", "", none}, {"21,5", "", none},
		{`{"a": 1}`, "", none}, {`{"a": null}`, "a", none}, {`{"a": 1`, "a", none}, {`{"a": [1]}`, "a", none},
	} {
		if n, ok := numberIn([]byte(c.payload), c.path); ok != (c.want != none) || ok && n != c.want {
			t.Errorf("%+v: %v, %t", c, n, ok)
		}
	}
}

// TestIntervalsJoinTheirParts: where a page ends does not change the result.
func TestIntervalsJoinTheirParts(t *testing.T) {
	at, values := time.Unix(60, 0), []float64{4, -2, 10, 8}
	for end := range values {
		pages := [2]Intervals{{}, {}}
		for i, n := range values {
			pages[min(max(i-end, 0), 1)].Add(Interval{"t", at, 1, n, n, n})
		}
		for _, x := range pages[1] {
			pages[0].Add(x)
		}
		if got := pages[0].Sorted(); !slices.Equal(got, []Interval{{"t", at, 4, -2, 5, 10}}) {
			t.Errorf("the first page ends at %d: %+v", end, got)
		}
	}
}
