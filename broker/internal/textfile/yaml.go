package textfile

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"sort"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/broker/lazyregexp"
)

// ParseYAML returns the root of the one document in text, or nil if it has none. Its errors name
// what the parser does not: tabs, and characters that only look like YAML's spaces and quotes.
//
// The result has no aliases, no merge keys (<<), and no keys at the top that begin with "x-". The aliases of an anchor share
// its node.
func ParseYAML(text []byte) (*yaml.Node, error) {
	root, err := ParseYAMLValue(text)
	dropAnchorKeys(root)
	return root, err
}

// ParseYAMLValue is ParseYAML for the value of one key, in which "x-" has no meaning.
func ParseYAMLValue(text []byte) (*yaml.Node, error) {
	var root *yaml.Node
	for dec := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var doc yaml.Node
		switch err := dec.Decode(&doc); {
		case errors.Is(err, io.EOF):
			return root, nil
		case err != nil:
			return nil, withHint(err, text)
		case doc.Content[0].Tag == "!!null": // such as after a --- at the end
			continue
		case root != nil:
			return nil, fmt.Errorf("line %d: more than one document", doc.Line)
		}
		root = doc.Content[0]
		if err := cmp.Or(checkLookalikes(root), checkExpansion(root, len(text))); err != nil {
			return nil, err
		}
		if err := resolveAnchors(root); err != nil {
			return nil, err
		}
	}
}

// errorHints describe lines that the parser refuses without saying why.
var errorHints = []struct {
	line *lazyregexp.Regexp
	is   string
}{
	{lazyregexp.New(`^( *| *- *)\t\s*\S`), "is indented with a tab; YAML wants spaces"},
	{lazyregexp.New("^```"), "is a code fence of Markdown; remove it"},
	{lazyregexp.New(`^(<<<<<<<|>>>>>>>) `), "marks a conflict of a merge"},
	{lazyregexp.New(`"[A-Za-z]:\\[^\\]`), "has a backslash in double quotes, where it begins an escape; use single quotes"},
	{lazyregexp.New(`^[^"']*(: |- )\[?([%@]|\*([^\w]|$)|\[[\da-f:]*\]:)`), "has a value that begins with %, @, * or [; put it in quotes"},
}

// unknownAnchor matches the only error of the parser that quotes the text. A password may begin with *.
var unknownAnchor = lazyregexp.New(`unknown anchor '(.*)' referenced`)

// withHint replaces or completes an error of the parser, which often has the wrong line.
func withHint(err error, text []byte) error {
	if name := unknownAnchor.FindStringSubmatch(err.Error()); name != nil {
		before, _, _ := bytes.Cut(text, []byte("*"+name[1]))
		return fmt.Errorf("line %d: refers to an unknown anchor; put a value that begins with * in quotes", bytes.Count(before, []byte("\n"))+1)
	}
	n := 0
	for line := range bytes.Lines(text) {
		n++
		if bytes.HasPrefix(line, []byte("#")) {
			continue
		}
		for _, cause := range errorHints {
			if found := cause.line.FindIndex(line); found != nil && found[1] <= len(beforeComment(line))+1 {
				return fmt.Errorf("line %d: %s", n, cause.is)
			}
		}
		if what := Lookalike(string(beforeComment(line))); what != "" {
			return fmt.Errorf("%w; line %d has %s", err, n, what)
		}
	}
	return withMisplacedLine(err, text)
}

// misplaced matches the errors for a line with a wrong indentation. They name the line at which its list or mapping begins.
var misplaced = lazyregexp.New(`^yaml: (?:line \d+: )?(did not find expected (?:key|'-' indicator))$`)

// maxSearchedBytes bounds the texts that withMisplacedLine parses, some twenty times.
const maxSearchedBytes = 1 << 20

// withMisplacedLine gives such an error its own line: the last one of the shortest beginning of text that fails alike.
func withMisplacedLine(err error, text []byte) error {
	found := misplaced.FindStringSubmatch(err.Error())
	if found == nil || len(text) > maxSearchedBytes {
		return err
	}
	lines := slices.Collect(bytes.Lines(text))
	n := sort.Search(len(lines), func(n int) bool {
		failure := yaml.Unmarshal(slices.Concat(lines[:n+1]...), new(yaml.Node))
		return failure != nil && failure.Error() == err.Error()
	})
	if n == len(lines) { // it is in a later document
		return err
	}
	return fmt.Errorf("yaml: line %d: %s", n+1, found[1])
}

// lookalikeSyntax matches values that YAML reads as text, but that people read as quotes, a key, a
// list item or a comment.
var lookalikeSyntax = lazyregexp.New(`^[‘’‚“”„]|^[–—][\s\pZ]|(^-|:)[\x{a0}\x{2000}-\x{200a}\x{202f}]|[\x{a0}\x{202f}]#`)

func checkLookalikes(n *yaml.Node) error {
	if _, rest, has := strings.Cut(n.Value, "#"); has && strings.ContainsRune(rest, utf8.RuneError) { // see DecodeCommented
		return fmt.Errorf("line %d: %w", n.Line, ErrNotUTF8)
	}
	if n.Kind == yaml.ScalarNode && n.Style == 0 && utf8.RuneCountInString(n.Value) < len(n.Value) { // ASCII needs no search
		if found := lookalikeSyntax.FindString(n.Value); found != "" {
			return fmt.Errorf("line %d: has %s, which YAML takes for text; type it again, or put the value in plain quotes", n.Line, Lookalike(found))
		}
	}
	for _, inner := range n.Content {
		if err := checkLookalikes(inner); err != nil {
			return err
		}
	}
	return nil
}
