package retainedtest

import (
	"fmt"
	"strings"
	"testing"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// echo is a Session that gets every message at once, with QoS 1 at most, and asks for no page.
type echo struct {
	Session
	received []Received
}

func (e *echo) Publish(m *shoalpb.Message) {
	e.received = append(e.received, Received{Topic: m.Topic, Value: string(m.Payload), QoS: uint8(min(m.Qos, 1)), Retain: m.Retain})
}

func (e *echo) Request() (filter, after string, ok bool) { return "", "", false }

func (e *echo) TakeReceived() (list []Received) {
	list, e.received = e.received, nil
	return list
}

// TestScriptsCanFail: neither a wrong message nor a mistake in a script goes unnoticed.
func TestScriptsCanFail(t *testing.T) {
	for script, want := range map[string]string{
		"connect qos=1\npublish a=1\n  a=1":                   "<nil>",
		"connect qos=1\npersistent: publish a=1":              "<nil>",
		"connect qos=1\npublish a=1":                          `got ["a=1"]`,
		"connect qos=1\npublish a=1\n  persistent: a=1":       `got ["a=1"]`,
		"connect qos=1\npublish a=1 retain\n  a=1":            `got ["a=1 retain"]`,
		"connect\npublish a=1\n  a=1":                         "line 2, QoS 2",
		"connect\npage +":                                     "has not asked",
		"connect\nsend a=1":                                   "unknown verb",
		"connect\npublish a":                                  "not TOPIC=VALUE",
		"connect\npublish a=1 retian":                         `unknown word "retian"`,
		"connect\nsubscribe a, b nolocal":                     `unknown word "nolocal"`,
		"connect queue=many":                                  "invalid syntax",
		"connect qos=1\npublish a=1\n  a=1\n  transient: a=2": "line 4: want clean:",
		"publish a=1":                                         "must begin with connect",
		"# connect":                                           "is empty",
	} {
		cases, err := parse(script, Clean)
		if err == nil {
			err = runCase(cases[0], func(int) Session { return new(echo) })
		}
		if got := fmt.Sprint(err); !strings.Contains(got, want) {
			t.Errorf("%q: %s, want %s", script, got, want)
		}
	}
}
