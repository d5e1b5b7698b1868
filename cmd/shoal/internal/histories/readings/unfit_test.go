package readings

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func limitsOf(fields ...string) Limits {
	all := Limits{}
	for _, field := range fields {
		all[field] = Bounds{Max: new(80.0)}
	}
	return all
}

// TestUnfitRowsCannotBeChecked: the advice names a second threshold and an exclusion, and each of them ends that.
func TestUnfitRowsCannotBeChecked(t *testing.T) {
	for _, c := range []struct {
		name, filter, field string
		level               int
		messages            []string
		second, excluded    string
	}{
		{"JSON beside bare numbers", "p/+/temp", "", 0, []string{"p/a/temp 21", `p/b/temp {"seq":1,"value":95}`}, "value", "p/b/temp"},
		{"a bare number beside JSON", "p/+/temp", "temp", 0, []string{`p/a/temp {"temp":21}`, "p/b/temp 95"}, "", "p/b/temp"},
		{"JSON in a row", "p/#", "temp", 2, []string{"p/a/temp 21", `p/b/temp {"value":95}`}, "temp.value", "p/b/temp"},
		{"a nested field", "p/+", "temp", 0, []string{`p/a {"temp":21}`, `p/b {"data":{"temp":95},"case":{"temp":30}}`}, "data.temp", "p/b"},
		{"a nested batch", "p/+", "temp", 0, []string{`p/a {"temp":21}`, `p/b {"data":[{"ts":1,"temp":60},{"ts":2,"temp":95}]}`}, "data.temp", "p/b"},
		{"a subtopic", "p/#", "temp", 2, []string{"p/a/temp 21", "p/b/rpm 1", `p/b/data {"temp":95}`}, "data.temp", "p/b/data"},
		{"an update", "p/+", "temp", 0, []string{`p/a {"temp":21}`, `p/b {"temp":21}`, `p/b {"data":{"temp":95}}`}, "data.temp", "p/b"},
		{"an update in a row", "p/#", "x.temp", 2, []string{`p/a/x {"temp":21}`, `p/b/x {"temp":21}`, `p/b/x {"x":{"temp":95}}`}, "x.x.temp", "p/b/x"},
	} {
		for _, window := range []time.Duration{0, DefaultWindow} {
			synctest.Test(t, func(t *testing.T) {
				h := historyOf("h", "#", c.messages...)
				q := Query{Filter: c.filter, GroupLevel: c.level, Limits: limitsOf(c.field), Window: window, Only: "marked"}
				l, advice := awaitList(t, q, h), ""
				for _, r := range l.Items {
					for _, v := range r.Values {
						if v.Unchecked {
							advice += v.Advice
						}
					}
				}
				want := fmt.Sprintf("--max %s, or leave it out with --exclude %s", strings.TrimPrefix(c.second+"=80", "="), c.excluded)
				if l.Unchecked != 1 || l.Skipped != 0 || !strings.HasSuffix(advice, want) {
					t.Errorf("%s: %s with %d unchecked, %d skipped and the advice %q", c.name, text(l), l.Unchecked, l.Skipped, advice)
				}
				both := q
				both.Limits = limitsOf(c.field, c.second)
				if l := awaitList(t, both, h); l.Unchecked != 0 || l.Outside != 1 {
					t.Errorf("%s: with a second threshold, %s", c.name, text(l))
				}
				q.Exclude = []string{c.excluded}
				if l := awaitList(t, q, h); len(l.Items) != 0 {
					t.Errorf("%s: with the exclusion, %s", c.name, text(l))
				}
			})
		}
	}
}

func TestOtherRowsPass(t *testing.T) {
	for _, c := range []struct {
		filter, field string
		level         int
		messages      []string
	}{
		{"p/#", "", 0, []string{"p/a/temp 21", `p/a/info {"v":95}`}},
		{"p/+", "", 0, []string{"p/a 21", `p/b {"v":95}`}},
		{"p/+/data", "temp", 0, []string{`p/a/data {"temp":21}`, `p/b/data {"rpm":95}`}},
		{"p/#", "temp", 0, []string{`p/a {"temp":21,"case":{"temp":95}}`, `p/a {"rpm":95}`}},
		{"p/#", "temp", 2, []string{"p/a/temp 21", "p/a/motor/temp 95"}},
	} {
		l := list(t, Query{Filter: c.filter, GroupLevel: c.level, Limits: limitsOf(c.field)}, historyOf("h", "#", c.messages...))
		if l.Unchecked+l.Outside != 0 {
			t.Errorf("%q: %s", c.messages, text(l))
		}
	}
}

// TestRowInTwoHistoriesFits: one of them lacks the field, and the other has it.
func TestRowInTwoHistoriesFits(t *testing.T) {
	a, b := historyOf("a", "p/+/temp", "p/1/temp 21"), historyOf("b", "p/+/data", `p/1/data {"temp":30}`, `p/2/data {"temp":95}`)
	if l := list(t, Query{GroupLevel: 2, Limits: limitsOf("temp"), Only: "marked"}, a, b); len(l.Items) != 1 || l.Items[0].Topic != "p/2" {
		t.Error(text(l))
	}
}

// TestWindowHasOtherNames: a number under another name fails the check if it is outside, whatever has come since.
func TestWindowHasOtherNames(t *testing.T) {
	for _, c := range [][3]string{
		{"temp", `{"deviceId":"o2","data":{"temp":N}}`, `{"deviceId":"o1","temp":20}`},
		{"temp", `{"temp":{"value":N}}`, `{"temp":20}`},
		{"", `{"value":N}`, "20"},
		{"data.temp", `{"temp":N}`, `{"data":{"temp":20}}`},
		{"data.temp", `{"payload":{"temp":N}}`, `{"data":{"temp":20}}`},
		{"grouped", `t/grouped {"value":N}`, "t/grouped 20"},
	} {
		field, hot, cool, own := c[0], strings.Replace(c[1], "N", "95", 1), strings.Replace(c[1], "N", "60", 1), c[2]
		inWindow(t, nil, field, "renamed?", hot, own)
		inWindow(t, nil, field, "renamed?", own, hot, cool, own)
		inWindow(t, nil, field, "ok", cool, own)
		inWindow(t, nil, field, "ok", hot, "6m", own)
	}
	inWindow(t, nil, "temp", "ok", `{"temp":20,"case":{"temp":95}}`, `{"temp":20}`)
	inWindow(t, nil, "temp.value", "ok", `{"temp":{"value":20}}`, `{"rpm":{"value":95}}`)
	inWindow(t, nil, "l[a].temp", "ok", `{"l":[{"id":"a","temp":20}]}`, `{"l":[{"id":"b","temp":95}]}`)
}

// TestFieldMovesOutwards: the field keeps its number and its own age, and a second threshold ends the doubt.
func TestFieldMovesOutwards(t *testing.T) {
	for other, payload := range map[string]string{"temp": `{"temp":95}`, "payload.temp": `{"payload":{"temp":95}}`} {
		for _, window := range []time.Duration{0, DefaultWindow} {
			synctest.Test(t, func(t *testing.T) {
				h := newHistory("h", "#")
				h.add("a", `{"data":{"temp":20}}`, time.Hour)
				h.add("a", payload, 10*time.Minute)
				h.add("b", payload, 0)
				q := Query{Limits: limitsOf("data.temp"), Fields: []string{"data.temp"}, Window: window}
				l := awaitList(t, q, h)
				if expect(t, l, "a data.temp=20?(3600s), b +0"); !strings.Contains(l.Items[0].Values[0].Advice, "--max "+other+"=80") || l.Unchecked != 1 {
					t.Errorf("%d unchecked, with the advice %q", l.Unchecked, l.Items[0].Values[0].Advice)
				}
				q.Limits[other] = Bounds{Max: new(100.0)}
				if l := awaitList(t, q, h); l.Unchecked+l.Outside != 0 {
					t.Errorf("with a second threshold, %s", text(l))
				}
			})
		}
	}
}

// TestCompanionIsNoOtherName: a device that sends only changes raises no alarm with a field that has come beside the checked one.
func TestCompanionIsNoOtherName(t *testing.T) {
	const both, oven, exhaust = `{"oven":{"temp":20},"exhaust":{"temp":150}}`, `{"oven":{"temp":21}}`, `{"exhaust":{"temp":151}}`
	const withCPU, cpu, moved = `{"temp":20,"cpu":{"temp":45}}`, `{"cpu":{"temp":46}}`, `{"data":{"temp":60},"cpu":{"temp":46}}`
	const fan = `{"fan":{"temp":99}}`
	for _, c := range []struct {
		field, want string
		payloads    []string
	}{
		{"oven.temp", "ok", []string{both, exhaust}},
		{"oven.temp", "ok", []string{both, "1h", oven, exhaust, oven, exhaust}},
		{"oven.temp", "ok", []string{exhaust, both}},
		{"oven.temp", "ok", []string{exhaust, both, `{"fan":{"temp":30}}`}},
		{"oven.temp", "ok", []string{`{"a":1,"b":2}`, both, `{"oven":{"temp":20},"fan":{"temp":99}}`, `{"c":1,"d":2}`, exhaust, fan}},
		{"oven.temp", "renamed?", []string{both, fan}},
		{"oven.temp", "renamed?", []string{exhaust, fan, both}},
		{"oven.temp", "renamed?", []string{both, `{"exhaust":{"temp":150},"fan":{"temp":99}}`}},
		{"temp", "ok", []string{withCPU, cpu}},
		{"temp", "ok", []string{`[{"ts":@2,"temp":20,"cpu":{"temp":45}},{"ts":@1,"temp":20}]`, cpu}},
		{"temp", "renamed?", []string{withCPU, moved}},
		{"temp", "renamed?", []string{`[{"ts":@2,"temp":20},{"ts":@1,"data":{"temp":60}}]`, `{"data":{"temp":60}}`}},
	} {
		inWindow(t, nil, c.field, c.want, c.payloads...)
		inWindow(t, byTime, c.field, c.want, c.payloads...)
	}
	for field, messages := range map[string][]string{"oven.temp": {"t " + both, "t " + exhaust}, "temp": {"t " + withCPU, "t " + cpu}} {
		if l := list(t, Query{Limits: limitsOf(field)}, historyOf("h", "#", messages...)); l.Unchecked+l.Outside+len(l.Similar) != 0 {
			t.Errorf("%q without a window: %s, similar: %q", messages, text(l), l.Similar)
		}
	}
}
