package textfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"

	"go.yaml.in/yaml/v3"
)

// ParseYAML returns the root of the one document in text, or nil if it has none. Its errors name
// what the parser does not: tabs, and characters that only look like YAML's spaces and quotes.
func ParseYAML(text []byte) (*yaml.Node, error) {
	var root *yaml.Node
	for dec := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var doc yaml.Node
		switch err := dec.Decode(&doc); {
		case errors.Is(err, io.EOF):
			return root, nil
		case err != nil:
			return nil, withCause(err, text)
		case doc.Content[0].Tag == "!!null": // such as after a --- at the end
			continue
		case root != nil:
			return nil, fmt.Errorf("line %d: more than one document", doc.Line)
		}
		root = doc.Content[0]
		if err := checkPlain(root); err != nil {
			return nil, err
		}
	}
}

// causes are lines that the parser refuses without saying why.
var causes = []struct {
	line *regexp.Regexp
	is   string
}{
	{regexp.MustCompile(`^( *| *- *)\t\s*\S`), "is indented with a tab; YAML wants spaces"},
	{regexp.MustCompile("^```"), "is a code fence of Markdown; remove it"},
	{regexp.MustCompile(`^(<<<<<<<|>>>>>>>) `), "marks a conflict of a merge"},
	{regexp.MustCompile(`"[A-Za-z]:\\[^\\]`), "has a backslash in double quotes, where it begins an escape; use single quotes"},
	{regexp.MustCompile(`^[^"']*(: |- )\[?([%@]|\*([^\w]|$)|\[[\da-f:]*\]:)`), "has a value that begins with %, @, * or [; put it in quotes"},
}

// withCause replaces or completes an error of the parser, which often has the wrong line.
func withCause(err error, text []byte) error {
	n := 0
	for line := range bytes.Lines(text) {
		n++
		if bytes.HasPrefix(line, []byte("#")) {
			continue
		}
		for _, cause := range causes {
			if found := cause.line.FindIndex(line); found != nil && found[1] <= len(beforeComment(line))+1 {
				return fmt.Errorf("line %d: %s", n, cause.is)
			}
		}
		if what := Lookalike(string(beforeComment(line))); what != "" {
			return fmt.Errorf("%w; line %d has %s", err, n, what)
		}
	}
	return err
}

// falseSyntax matches values that are text for YAML, and look like quotes, a key, an item of a list
// or a comment to people.
var falseSyntax = regexp.MustCompile(`^[‘’‚“”„]|^[–—][\s\pZ]|(^-|:)[\x{a0}\x{2000}-\x{200a}\x{202f}]|[\x{a0}\x{202f}]#`)

func checkPlain(n *yaml.Node) error {
	if n.Kind == yaml.ScalarNode && n.Style == 0 {
		if found := falseSyntax.FindString(n.Value); found != "" {
			return fmt.Errorf("line %d: has %s, which YAML takes for text; type it again, or put the value in plain quotes", n.Line, Lookalike(found))
		}
	}
	for _, inner := range n.Content {
		if err := checkPlain(inner); err != nil {
			return err
		}
	}
	return nil
}
