package acl

import (
	"strconv"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/access"
)

// lineOf returns the line that a decision names, 0 for none.
func lineOf(t *testing.T, d access.Decision) int {
	t.Helper()
	if d.By == "" {
		return 0
	}
	n, err := strconv.Atoi(d.By[strings.LastIndex(d.By, ":")+1:])
	if err != nil {
		t.Fatalf("%q names no line", d.By)
	}
	return n
}

// TestExplain: the explanation agrees with the decision, and names the line of the file.
func TestExplain(t *testing.T) {
	s := newTestSet(t, ParseYAML, `rules:
- deny: [subscribe]
  topics: [secret/#]
- allow: [subscribe]
  topics: ["line/%c/#", "all/#"]
- allow: [publish]
  users: [plc]
  topics: ["line/+/state"]
- deny: [publish]
  topics: [line/#]
- allow: [publish]
  topics: ["own/%u/#", line/1/other]
`)
	for _, tc := range []struct {
		topic string
		allow bool
		line  int
	}{
		{"secret/x", false, 2}, {"line/c/1", true, 4}, {"line/d/1", false, 0}, {"all/x", true, 4},
	} {
		p := permissionsOf(t, s, client("c", "u"))
		d := p.ExplainReceive(tc.topic)
		if d.Allowed != tc.allow || p.Receive(tc.topic) != tc.allow || lineOf(t, d) != tc.line {
			t.Errorf("%s: %+v; want %t by line %d", tc.topic, d, tc.allow, tc.line)
		}
	}
	for _, tc := range []struct {
		filter string
		shared bool
		allow  bool
		line   int
	}{
		{"secret/+", false, false, 2}, {"#", false, true, 4}, {"#", true, false, 2}, {"other", false, false, 0},
	} {
		p := permissionsOf(t, s, client("c", "u"))
		d := p.ExplainSubscribe(tc.filter, tc.shared)
		if d.Allowed != tc.allow || p.Subscribe(tc.filter, 1, tc.shared) != tc.allow || lineOf(t, d) != tc.line {
			t.Errorf("%s, shared %t: %+v; want %t by line %d", tc.filter, tc.shared, d, tc.allow, tc.line)
		}
	}
	for _, tc := range []struct {
		topic string
		allow bool
		line  int
	}{
		{"line/1/state", true, 6}, {"line/1/other", false, 9}, {"own/any/x", true, 11}, {"nobody", false, 0},
	} {
		if d := s.Publishers(tc.topic); d.Allowed != tc.allow || lineOf(t, d) != tc.line {
			t.Errorf("who publishes to %s: %+v; want %t by line %d", tc.topic, d, tc.allow, tc.line)
		}
	}
	if d := NewSet("", nil, quiet()).Publishers("x"); !d.Allowed {
		t.Error("without a file everybody may publish")
	}
}

// TestExplainGrants: the rights of a token count too.
func TestExplainGrants(t *testing.T) {
	c := client("c", "u")
	c.Identity.Grants = []access.Grant{{Filter: "a/#", Subscribe: true}}
	p := permissionsOf(t, NewSet("", nil, quiet()), c)
	if d := p.ExplainReceive("a/1"); !d.Allowed || d.By == "" {
		t.Errorf("granted: %+v", d)
	}
	if d := p.ExplainReceive("b"); d.Allowed || d.By != "" {
		t.Errorf("not granted: %+v", d)
	}
}
