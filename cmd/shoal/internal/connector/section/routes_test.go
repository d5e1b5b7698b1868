package section

import (
	"testing"

	"go.yaml.in/yaml/v3"
)

func TestWhichRulesDropMore(t *testing.T) {
	const keep, drop = "{topic: a/alarms/#}", "{topic: a/#, while-offline: drop}"
	routes := func(text string) Routes {
		var rules []Rule
		if err := yaml.Unmarshal([]byte("["+text+"]"), &rules); err != nil {
			t.Fatal(err)
		}
		list, err := newRoutes(rules, true)
		if err != nil {
			t.Fatal(err)
		}
		return list
	}
	for _, x := range []struct {
		was, next string
		want      bool
	}{
		{keep + "," + drop, drop, true},
		{keep + "," + drop, drop + "," + keep, true},
		{keep + "," + drop, "{topic: a/alarms/+}," + drop, true},
		{keep + "," + drop, "{topic: '#', local-prefix: a/alarms/}," + drop, true}, // for the topic a/alarms
		{keep + "," + drop, "{topic: b}," + keep + "," + drop, false},
		{drop + "," + keep, keep + "," + drop, false},
		{drop + "," + keep, drop, false},
		{drop, "{topic: a/b, while-offline: drop-qos0, qos: 2}", false},
		{"{topic: a/#, while-offline: drop-qos0}", drop, true},
		{drop, "{topic: a/#, max-age: 1h}", true},
		{"{topic: a, max-age: 1m}", "{topic: a, max-age: 59s}", true},
		{"{topic: a, max-age: 1m}", "{topic: a, max-age: 60s}", false},
		{"{topic: a, max-age: 1m}", "{topic: a}", false},
		{"{topic: '#'}", "{topic: '#'}," + drop, false},
		{keep, keep + "," + drop, true},
		{"", drop, true},
		{"", "{topic: a, while-offline: Queue}", false},
	} {
		was, next := routes(x.was), routes(x.next)
		if got := next.DropsMoreThan(was); got != x.want || next.DropsMoreThan(next) {
			t.Errorf("from %s to %s: %v", x.was, x.next, got)
		}
	}
}
