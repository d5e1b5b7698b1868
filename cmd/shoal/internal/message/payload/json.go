package payload

import (
	"encoding/json"
	"strings"
)

type nodeKind uint8

const (
	bare nodeKind = iota // a number, true, null, and also what JSON forbids, such as nan
	quoted
	object
	list
)

// node is a value of JSON. An object or a list has not been checked yet, and may lack its end.
type node struct {
	kind nodeKind
	span int32 // of an object or a list: its place in document.spans
	raw  string
}

func (n node) isContainer() bool { return n.kind == object || n.kind == list }

// text returns a value without its quotes and escapes.
func (n node) text() string {
	if n.kind != quoted {
		return n.raw
	}
	if strings.IndexByte(n.raw, '\\') >= 0 {
		var text string
		if json.Unmarshal([]byte(n.raw), &text) == nil {
			return text
		}
	}
	return n.raw[1 : len(n.raw)-1]
}

// maxNesting is how deep a Reader goes. The items of a batch add no level to a name.
const maxNesting = 2*maxDepth + 2

// document knows where the objects and lists of a text end, so that skipping one costs the same at any depth.
type document struct {
	spans []span // in the order in which they begin
	// steps counts the bytes, members and readings that have been looked at.
	steps int
}

type span struct {
	bytes int32
	after int32 // the place of the first span outside of it
}

// cutContainer returns the object or list at the start of s, or all of s if it does not end. Earlier nodes become invalid.
func (d *document) cutContainer(s string) (n node, rest string) {
	var open [maxNesting]struct{ place, begin int32 }
	depth, end := 0, len(s)
	finish := func(end int) {
		if depth--; depth < maxNesting {
			d.spans[open[depth].place] = span{int32(end) - open[depth].begin, int32(len(d.spans))}
		}
	}
	d.spans = d.spans[:0]
	for i := 0; i < end; i++ {
		switch s[i] {
		case '"':
			if n := endOfString(s[i:]); n < 0 {
				i = end
			} else {
				i += n - 1
			}
		case '{', '[':
			if depth < maxNesting {
				open[depth].place, open[depth].begin = int32(len(d.spans)), int32(i)
				d.spans = append(d.spans, span{})
			}
			depth++
		case '}', ']':
			if finish(i + 1); depth == 0 {
				end = i + 1
			}
		}
	}
	for depth > 0 {
		finish(end)
	}
	d.steps += end
	return node{kind: kindOf(s[0]), raw: s[:end]}, s[end:]
}

// kindOf returns the kind of a value by its first byte.
func kindOf(c byte) nodeKind {
	switch c {
	case '"':
		return quoted
	case '{':
		return object
	case '[':
		return list
	}
	return bare
}

// members reads an object or a list.
type members struct {
	document *document
	rest     string
	// span is the place of the next object or list in it, if that is below after.
	span, after int32
	isObject    bool
	// isBroken: it has ended before its closing bracket.
	isBroken bool
}

func (d *document) members(n node) members {
	return members{document: d, rest: n.raw[1:], span: n.span + 1, after: d.spans[n.span].after, isObject: n.kind == object}
}

// next returns the next member, or false at the end. The key of an item is "". A value counts only if a comma or a bracket
// follows, because a cut 95 would be 9.
func (m *members) next() (key string, value node, ok bool) {
	s, closer := skipBlanks(m.rest), byte(']')
	if m.isObject {
		closer = '}'
	}
	if s != "" && s[0] == closer {
		return "", node{}, false
	}
	m.isBroken = true
	if m.isObject {
		end := endOfString(s)
		if end < 0 {
			return "", node{}, false
		}
		if key, s = (node{kind: quoted, raw: s[:end]}).text(), skipBlanks(s[end:]); s == "" || s[0] != ':' {
			return "", node{}, false
		}
		s = skipBlanks(s[1:])
	}
	if s != "" && kindOf(s[0]) >= object && m.span < m.after {
		at := m.document.spans[m.span]
		value, s, m.span = node{kindOf(s[0]), m.span, s[:at.bytes]}, s[at.bytes:], at.after
		m.document.steps -= len(value.raw) - 1
	} else if value, s, ok = cutScalar(s, m.isObject); !ok {
		m.document.steps += len(m.rest)
		return "", node{}, false
	}
	m.document.steps += len(m.rest) - len(s)
	switch s = skipBlanks(s); {
	case s != "" && s[0] == ',':
		s = s[1:]
	case s == "" && value.isContainer(): // its whole members count
	case s == "" || s[0] != closer:
		return "", node{}, false
	}
	m.rest, m.isBroken = s, false
	return key, value, true
}

// cutScalar returns the value at the start of s, unless that is an object or a list.
func cutScalar(s string, isInObject bool) (n node, rest string, ok bool) {
	switch {
	case s == "":
		return n, s, false
	case s[0] == '"':
		end := endOfString(s)
		return node{kind: quoted, raw: s[:max(end, 0)]}, s[max(end, 0):], end > 0
	}
	for i := range len(s) {
		switch s[i] {
		case ',':
			if isInObject && (i+1 == len(s) || isDigit(s[i+1])) { // no key begins with a digit, so this is a decimal comma
				continue
			}
			fallthrough
		case '}', ']':
			end := i
			for end > 0 && s[end-1] <= ' ' {
				end--
			}
			return node{kind: bare, raw: s[:end]}, s[i:], true
		case '"', '{', '[':
			return n, s, false
		}
	}
	return n, s, false
}

// endOfString returns the length of the string at the start of s, or -1 if there is none.
func endOfString(s string) int {
	if s == "" || s[0] != '"' {
		return -1
	}
	for i := 1; i < len(s); i++ {
		switch s[i] {
		case '"':
			return i + 1
		case '\\':
			i++
		}
	}
	return -1
}

func skipBlanks(s string) string {
	for s != "" && (s[0] == ' ' || s[0] == '\n' || s[0] == '\r' || s[0] == '\t') {
		s = s[1:]
	}
	return s
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }
