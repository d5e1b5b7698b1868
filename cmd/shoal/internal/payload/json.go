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

// members reads an object or a list.
type members struct {
	rest     string
	isObject bool
	// isBroken: it has ended before its closing bracket.
	isBroken bool
}

func membersOf(n node) members { return members{rest: n.raw[1:], isObject: n.kind == object} }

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
		if key, s = (node{quoted, s[:end]}).text(), skipBlanks(s[end:]); s == "" || s[0] != ':' {
			return "", node{}, false
		}
		s = skipBlanks(s[1:])
	}
	if value, s, ok = cutValue(s, m.isObject); !ok {
		return "", node{}, false
	}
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

// cutValue returns the value at the start of s.
func cutValue(s string, isInObject bool) (n node, rest string, ok bool) {
	switch {
	case s == "":
		return n, s, false
	case s[0] == '"':
		end := endOfString(s)
		return node{quoted, s[:max(end, 0)]}, s[max(end, 0):], end > 0
	case s[0] == '{':
		end := endOfContainer(s)
		return node{object, s[:end]}, s[end:], true
	case s[0] == '[':
		end := endOfContainer(s)
		return node{list, s[:end]}, s[end:], true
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
			return node{bare, s[:end]}, s[i:], true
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

// endOfContainer returns the length of the object or list at the start of s, or of all s if it does not end.
func endOfContainer(s string) int {
	for i, depth := 0, 0; i < len(s); i++ {
		switch s[i] {
		case '"':
			n := endOfString(s[i:])
			if n < 0 {
				return len(s)
			}
			i += n - 1
		case '{', '[':
			depth++
		case '}', ']':
			if depth--; depth == 0 {
				return i + 1
			}
		}
	}
	return len(s)
}

func skipBlanks(s string) string {
	for s != "" && (s[0] == ' ' || s[0] == '\n' || s[0] == '\r' || s[0] == '\t') {
		s = s[1:]
	}
	return s
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }
