package acl

import (
	"fmt"
	"testing"

	"github.com/shoalmq/shoal/broker/access"
)

func fingerprintOf(t *testing.T, parse func(string, []byte) (*Rules, error), text string) access.Fingerprint {
	t.Helper()
	r, err := parse(fmt.Sprint("file-", len(text)), []byte(text))
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	s := NewSet("", nil, nil)
	s.rules.Store(r)
	return s.Fingerprint()
}

// checkFingerprints fails unless the files of each group have one fingerprint, and no other group has it.
func checkFingerprints(t *testing.T, parse func(string, []byte) (*Rules, error), groups [][]string) {
	t.Helper()
	seen := map[access.Fingerprint]string{}
	for _, files := range groups {
		f := fingerprintOf(t, parse, files[0])
		if other, ok := seen[f]; ok {
			t.Errorf("the same fingerprint for\n%s\nand\n%s", other, files[0])
		}
		seen[f] = files[0]
		for _, text := range files[1:] {
			if fingerprintOf(t, parse, text) != f {
				t.Errorf("different fingerprints for\n%s\nand\n%s", files[0], text)
			}
		}
	}
}

func TestFingerprintOfMosquittoRules(t *testing.T) {
	checkFingerprints(t, ParseMosquitto, [][]string{
		{
			"user a\ntopic x\ntopic deny y\nuser b\ntopic read z\npattern %c/#",
			"# the other way round\r\npattern readwrite %c/#\r\n\r\nuser b\r\n  topic READ z\r\nuser a\r\ntopic deny y\r\ntopic x\r\ntopic x\r\n",
		},
		{"user b\ntopic x\ntopic deny y\nuser a\ntopic read z\npattern %c/#"},
		{"", "# nothing"}, {"topic x"}, {"topic read x"}, {"topic write x"}, {"topic deny x"}, {"topic X"}, {"pattern x"}, {"user a\ntopic x"},
	})
}

func TestFingerprintOfYAMLRules(t *testing.T) {
	const a, b, no = "{allow: publish, topics: a}", "{allow: publish, topics: b}", "{deny: publish, topics: '#'}"
	groups := [][]string{
		{"rules: [" + a + "," + b + "," + no + "]", "default: deny # as usual\nrules: [" + b + "," + a + "," + no + "]"},
		{"rules: [" + a + "," + no + "," + b + "]"},
		{"rules: [" + b + "," + no + "," + a + "]"},
		{"rules: [" + a + "]", "rules:\n- topics: [a]\n  allow: [publish]"},
		{"default: allow\nrules: [" + a + "]"},
		{"rules: [{allow: publish, topics: [a, b], users: [x, y], qos: [0, 1]}]", "rules: [{allow: publish, topics: [b, a], users: [y, x], qos: [1, 0]}]"},
		{"rules: [{allow: subscribe, topics: a}]"},
		{"rules: [{allow: [publish, connect], topics: a}]"},
	}
	for _, condition := range []string{
		"users: x", "users: y", "users: ['x y']", "users: [x, y]", "clients: x", "groups: x", "certificates: x", "listeners: x", "addresses: 10.0.0.0/8", "addresses: 10.0.0.0/9",
		"claims: {x: y}", "claims: {x: z}", "anonymous: true", "anonymous: false", "retain: true", "retain: false", "qos: 0", "qos: 1",
	} {
		groups = append(groups, []string{"rules: [{allow: publish, topics: a, " + condition + "}]"})
	}
	checkFingerprints(t, ParseYAML, groups)
}

// TestFingerprintStays: with another sum for the same rules, nodes would disagree during an upgrade.
func TestFingerprintStays(t *testing.T) {
	f := fingerprintOf(t, ParseYAML, "rules: [{allow: publish, topics: a, users: x, addresses: 10.0.0.0/8, claims: {x: y}, qos: 1, retain: true}, {deny: connect}]")
	if got, want := fmt.Sprintf("%d %x", f.Count, f.Sum[:8]), "2 fd2dc03e5abd8505"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
