package textfile

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// anchorCases are files, and what they stand for.
var anchorCases = map[string]string{
	"a: &v [1]\nb: *v\n": "{a: [1], b: [1]}",
	"x-d: &d {p: 1, q: 2}\na: {<<: *d, q: 3}\nb: {q: 4, <<: *d}\n":   "{a: {q: 3, p: 1}, b: {q: 4, p: 1}}",
	"x-a: &a {p: 1}\nx-b: &b {p: 2, q: 2}\nc: {<<: [*a, *b]}\n":      "{c: {p: 1, q: 2}}",
	"x-a: &a {p: 1}\nx-b: &b {<<: *a, q: 2}\nc: {<<: *b}\nd: *a\n":   "{c: {q: 2, p: 1}, d: {p: 1}}",
	"x-a: &a {p: 1}\nx-all: &all [*a, {q: 2}]\nc: {<<: *all}\n":      "{c: {p: 1, q: 2}}",
	"x-a: &a {p: 1, x-b: 2}\n<<: *a\n":                               "{p: 1}",
	"x-a: &a {p: 1, p: 2}\nb: {<<: *a}\n":                            "{b: {p: 1, p: 2}}",
	"a: {x-trace: 1, '<<': 2}\n":                                     "{a: {x-trace: 1, '<<': 2}}",
	"x-name: &n k\n*n : v\n":                                         "{k: v}",
	"x-d: &d {inner: {p: 1}}\na: {<<: *d, inner: {q: 2}}\nb: [*d]\n": "{a: {inner: {q: 2}}, b: [{inner: {p: 1}}]}",
}

func TestAnchorsAreResolved(t *testing.T) {
	for text, want := range anchorCases {
		root, err := ParseYAML([]byte(text))
		if err != nil {
			t.Errorf("%q: %v", text, err)
			continue
		}
		root.Style = yaml.FlowStyle
		if got, _ := yaml.Marshal(root); strings.TrimSpace(string(got)) != want {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}

func TestWrongMergesNameTheirLine(t *testing.T) {
	for text, want := range map[string]string{
		"x-a: &a 1\nb:\n  <<: *a\n":                "line 3: <<: want the alias of some keys",
		"b:\n  <<:\n":                              "line 2: <<: want the alias of some keys",
		"x-a: &a {p: 1}\nb:\n  <<: *a\n  <<: *a\n": "line 4: << is given twice",
		"a: &a {<<: *a}\n":                         "line 1: the value of the anchor contains itself",
	} {
		if _, err := ParseYAML([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

// Whatever the library can decode keeps its meaning, and has no alias left.
func FuzzAnchors(f *testing.F) {
	for text := range anchorCases {
		f.Add(text)
	}
	var hasAlias func(n *yaml.Node) bool
	hasAlias = func(n *yaml.Node) bool { return n.Kind == yaml.AliasNode || slices.ContainsFunc(n.Content, hasAlias) }
	var hasOtherKey func(n *yaml.Node) bool // the library compares such keys by their values, and Shoal's readers by their text
	hasOtherKey = func(n *yaml.Node) bool {
		for i, inner := range n.Content {
			if n.Kind == yaml.MappingNode && i%2 == 0 && inner.Tag != "!!str" && (inner.Tag != "!!merge" || inner.Value != "<<") || hasOtherKey(inner) {
				return true
			}
		}
		return false
	}
	f.Fuzz(func(t *testing.T, text string) {
		root, err := ParseYAMLValue([]byte(text))
		if root == nil || err != nil {
			return
		}
		if hasAlias(root) {
			t.Fatal("an alias is left")
		}
		var written yaml.Node
		var got, want, again any
		if yaml.Unmarshal([]byte(text), &written) != nil || hasOtherKey(&written) || written.Decode(&want) != nil || want == nil ||
			written.Decode(&again) != nil || !reflect.DeepEqual(want, again) { // NaN
			return
		}
		if err := root.Decode(&got); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("got %v, %v; want %v", got, err, want)
		}
	})
}
