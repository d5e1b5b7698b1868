package acl

import (
	"log/slog"
	"os"
	"reflect"
	"strings"
	"testing"
)

// loadFile loads a file named r: in YAML if it has rules, else in Mosquitto's format.
func loadFile(t *testing.T, text string) (*Set, error) {
	t.Helper()
	if err := os.WriteFile("r", []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	parse := ParseMosquitto
	if strings.Contains(text, "rules:") {
		parse = ParseYAML
	}
	s := NewSet("r", parse, slog.New(slog.DiscardHandler))
	return s, s.Load()
}

func TestSpellings(t *testing.T) {
	t.Chdir(t.TempDir())
	for text, plain := range map[string]string{
		"\ufeffuser a\r\n# Gr\xfc\xdfe\r\ntopic read a b\r\n\x1a": "user a\n#\ntopic read a b\n",
		"\xff\xfet\x00o\x00p\x00i\x00c\x00 \x00a\x00":             "topic a",
		"user\ta\n\ttopic\tdeny\t\ta/#\nPattern READ\u00a0%u":     "user a\ntopic deny a/#\npattern read %u",
		"topic deny\ta": "topic deny a",
		"rules: {allow: Publish, topics: a/#, users: 007, qos: '01', retain: 'No'}":          "rules: [{allow: [publish], topics: [a/#], users: ['007'], qos: [1], retain: false}]",
		"default: ALLOW\nrules:\n- deny: publish, subscribe\n  topics: '#'\n  anonymous: on": "default: allow\nrules:\n- {deny: [publish, subscribe], topics: ['#'], anonymous: true}",
	} {
		want, err := loadFile(t, plain)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := loadFile(t, text); err != nil {
			t.Errorf("%q: %v", text, err)
		} else if a, b := got.rules.Load(), want.rules.Load(); a.allow != b.allow || !reflect.DeepEqual(a.rules, b.rules) {
			t.Errorf("%q: %+v", text, a.rules)
		}
	}
	for text, want := range map[string]string{
		"rules:\n- deny: publish\n  topics: a, b":        "may be one value or several",
		"rules:\n- deny: publish\n  topics: #":           "topics: is empty",
		"rules:\n- deny: publish\n  topics: ''":          "topics: is empty",
		"rules:\n- deny: publish\n  topics: [“a”]":       "line 3: has a typographic quote",
		"rules:\n- deny: publish\n\ttopics: a":           "line 3: is indented with a tab",
		"rules:\n- {deny: connect, anonymous: perhaps}":  `anonymous: "perhaps": want true or false`,
		"rules:\n- {deny: publish, topics: a}\nusers: b": "it belongs to a rule",
		"topic read a/b # mine":                          "a comment needs a line of its own",
	} {
		if _, err := loadFile(t, text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v; want %q", text, err, want)
		}
	}
}

func TestWarnings(t *testing.T) {
	t.Chdir(t.TempDir())
	on := Surroundings{HasUser: func(name string) bool { return name == "ann" }, Listeners: []string{"mqtt"}}
	for text, want := range map[string]string{
		"user ann\ntopic read a b/#\ntopic $SYS/#\npattern %u/%c/100%\npattern all/#":                                   "",
		"rules: [{allow: publish, topics: ['%{username}/%u'], users: [ann, 'a*'], clients: '%u-*', listeners: [mqtt]}]": "",

		"# nothing":                    "r: has no rules",
		"pattern a/${username}/#":      `r:1: topic "a/${username}/#" has ${username}, which is no placeholder`,
		"pattern a/%U":                 "has %U",
		"pattern a/{clientid}":         "has {clientid}",
		"pattern plant/*":              "no wildcard in MQTT",
		`pattern read "a/b"`:           "is in quotes",
		"pattern read “a/b”":           "a typographic quote",
		"pattern read a/ b":            "a space beside a /",
		"pattern $share/g/a":           "Shared Subscriptions",
		"pattern %{site}/a":            "only the rules of acl-rules",
		"pattern deny":                 "no topic follows it",
		"topic a":                      "clients without a user name",
		"user ann\ntopic %u/#":         `only "pattern" lines replace`,
		"\nuser bob\ntopic a\ntopic b": `r:2: user "bob" is in no password file`,
		"user *\ntopic a":              "no wildcards",
		"user ann # her\ntopic a":      "includes the comment",

		"rules: {allow: publish, topics: ' a'}":        "begins or ends with a space",
		"rules: {deny: connect, users: bob}":           "is in no password file",
		"rules: {deny: connect, clients: '^dev.*'}":    "the only wildcard in names is *",
		"rules: {deny: connect, listeners: mqtts}":     "this node has mqtt",
		"rules: {deny: connect, groups: '${GROUP}-a'}": "has ${GROUP}",
	} {
		s, err := loadFile(t, text)
		if err != nil {
			t.Fatalf("%q: %v", text, err)
		}
		if got := s.Warnings(on); len(got) != min(len(want), 1) || want != "" && !strings.Contains(got[0], want) {
			t.Errorf("%q: %q; want %q", text, got, want)
		}
	}
}
