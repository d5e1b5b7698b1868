package textfile

import (
	"strings"
	"testing"
)

func TestYAMLErrorsNameTheCause(t *testing.T) {
	for text, want := range map[string]string{
		"a:\n  - b: 1\n  - b: 2\n   c: 3\n  - b: 4\n": "line 4: did not find",
		"a:\n\tb: c\n":                  "line 2: is indented with a tab",
		"a: b\n\t# c\n\t\nd: e\n":       "line 2: is indented with a tab",
		"```yaml\na: b\n```\n":          "line 1: is a code fence",
		"a: b\n<<<<<<< HEAD\na: c\n":    "line 2: marks a conflict",
		`dir: "C:\Users\x"`:             "line 1: has a backslash in double quotes",
		"a: b # c: *\ntopics: [%u/#]\n": "line 2: has a value that begins with",
		"a: &x b\nc: *x\nusers: *\n":    "line 3: has a value that begins with",
		"addr: [::1]:80\n":              "line 1: has a value that begins with",
		"a: b\nc:\u00a0d\ne: f\n":       "line 2 has a no-break space",
		"a:\u00a0b\n":                   "line 1: has a no-break space",
		"a: [b, ‘c’]\n":                 "line 1: has a typographic quote",
		"a:\n  – b\n":                   "line 2: has a typographic dash",
		"a: b\n---\nc: d\n":             "line 2: more than one document",
		"---\na: '“b”'\nc: it’s\n---\n": "",
	} {
		if _, err := ParseYAML([]byte(text)); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v; want %q", text, err, want)
		}
	}
}
