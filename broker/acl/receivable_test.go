package acl

import (
	"slices"
	"testing"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/topic"
)

// TestReceiveRules: they decide as Receive does, and allow what does not fit into them.
func TestReceiveRules(t *testing.T) {
	long := "user ann\n"
	for i := range 2 * maxReceiveRules {
		long += "topic read " + string(rune('\u0100'+i)) + "\n"
	}
	for text, isExact := range map[string]bool{
		"user ann\ntopic read a/#\ntopic write b\ntopic deny a/secret\npattern read own/%u\n": true,
		"user ann\ntopic read a/#\ntopic #\ntopic deny b\n":                                   true,
		long + "topic read a/#\n": false,
	} {
		p := permissionsOf(t, newTestSet(t, ParseMosquitto, text), client("c", "ann"))
		rules := p.ReceiveRules("#")
		if len(rules) == 0 || len(rules) > maxReceiveRules+1 || p.ReceiveRules("a/x/#") != nil {
			t.Fatalf("%q: %v", text, rules)
		}
		for _, name := range []string{"a", "a/x", "a/secret", "b", "own/ann", "own/bob", "$SYS/x"} {
			r := rules[slices.IndexFunc(rules, func(r access.ReceiveRule) bool { return r.Filter == "" || topic.MatchOne(r.Filter, name) })]
			if r.Allow != p.Receive(name) && (isExact || !r.Allow) {
				t.Errorf("%q: %+v decides about %s", text, r, name)
			}
		}
	}
}
