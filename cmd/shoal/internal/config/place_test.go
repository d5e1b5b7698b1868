package config

import (
	"testing"

	"github.com/shoalmq/shoal/broker/filewatch"
)

// TestPlace: errors name the line of the key, or, where the key is not there, that of the
// mapping in which it would be.
func TestPlace(t *testing.T) {
	doc, err := filewatch.ParseYAML([]byte(`# 1
client:
  publish-rate: 3
users:
  ann: &ann
    max-sessions: 4
  bob: *ann
list:
- name: x
- name: y
  addr: z
`))
	if err != nil {
		t.Fatal(err)
	}
	root := position{"c.yaml", doc, "limits"}
	for _, tc := range []struct {
		at   position
		want string
	}{
		{root, "c.yaml:2: limits"},
		{root.key("client").key("publish-rate"), "c.yaml:3: limits: client: publish-rate"},
		{root.key("client").key("request-rate"), "c.yaml:3: limits: client: request-rate"},
		{root.key("flapping").key("events"), "c.yaml:2: limits: flapping: events"},
		{root.key("users").key("ann").key("max-sessions"), "c.yaml:6: limits: users: ann: max-sessions"},
		{root.key("users").key("bob").key("max-sessions"), "c.yaml:6: limits: users: bob: max-sessions"},
		{root.key("list").item(1, "y").key("addr"), "c.yaml:11: limits: list: y: addr"},
		{root.key("list").item(7, "none"), "c.yaml:9: limits: list: none"},
		{position{name: "--mqtt-addr"}, "--mqtt-addr"},
		{position{name: "--mqtt-addr"}.key("tls").item(0, "a"), "--mqtt-addr: tls: a"},
	} {
		if got := tc.at.String(); got != tc.want {
			t.Errorf("%s, want %s", got, tc.want)
		}
	}
}
