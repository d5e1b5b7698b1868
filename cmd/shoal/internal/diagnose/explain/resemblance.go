package explain

import (
	"net/url"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"
)

// spelling is a way in which two texts differ although people mean the same. plain removes the difference.
type spelling struct {
	reason Reason
	why    string
	plain  func(string) string
}

var spellings = []spelling{
	{OtherCase, "upper and lower case differ", strings.ToLower},
	{OtherSlash, "one of them has an extra slash, which makes an empty level", withoutEmptyLevels},
	{OtherSpelling, "they differ in a space, a quotation mark or an invisible character", withoutBlanks},
	{OtherSpelling, "they have different separators, and only / separates levels", withSlashes},
	{OtherSpelling, "one of them is encoded as for a URL", withoutEscapes},
	{OtherSpelling, "they have different Unicode characters that look the same", norm.NFKC.String},
	{OtherSpelling, "they differ only in case, spaces and separators", func(s string) string {
		return strings.ToLower(withoutEmptyLevels(withSlashes(withoutBlanks(s))))
	}},
}

func withoutEmptyLevels(s string) string {
	return strings.Join(strings.FieldsFunc(s, func(r rune) bool { return r == '/' }), "/")
}

func withoutBlanks(s string) string {
	return strings.Map(func(r rune) rune {
		if r == ' ' || !unicode.IsPrint(r) || unicode.Is(unicode.Quotation_Mark, r) {
			return -1
		}
		return r
	}, s)
}

func withoutEscapes(s string) string {
	if plain, err := url.PathUnescape(s); err == nil {
		return plain
	}
	return s
}

func withSlashes(s string) string {
	return strings.Map(func(r rune) rune {
		if strings.ContainsRune(`\._-:`, r) {
			return '/'
		}
		return r
	}, s)
}

// difference says how another Topic Name differs from the one in question.
type difference struct {
	reason Reason
	why    string
	// rank is lower for a likelier mistake.
	rank int
}

// isSpelling reports whether the other topic can hardly be one of its own.
func (d *difference) isSpelling() bool { return d.rank < len(spellings) }

// Resemblance returns a function that ranks how likely a publisher means the Topic Name name when it writes
// other. Lower is likelier. ok is false if the two are equal or unrelated. A node calls the function for
// thousands of topics, so its time does not depend on the length of name.
func Resemblance(name string) func(other string) (rank int, ok bool) {
	m := newMeant(name)
	return func(other string) (int, bool) {
		if d := m.findDifference(other); d != nil {
			return d.rank, true
		}
		return 0, false
	}
}

// meant is the topic in question, in the forms in which it is compared with others.
type meant struct {
	name   string
	plain  []string // for each of spellings
	levels []string
}

func newMeant(name string) *meant {
	m := &meant{name: name, levels: strings.Split(name, "/")}
	for _, s := range spellings {
		m.plain = append(m.plain, s.plain(name))
	}
	return m
}

// findDifference returns nil if two topics are equal or unrelated. Topics that differ in a number, such
// as line/1 and line/2, are unrelated.
func (m *meant) findDifference(other string) *difference {
	if m.name == other {
		return nil
	}
	for i, s := range spellings {
		if m.plain[i] == s.plain(other) {
			return &difference{s.reason, s.why, i}
		}
	}
	want, have := trimCommon(m.levels, strings.Split(other, "/"))
	switch rank := len(spellings); {
	case len(want) == 1 && len(have) == 1 && isTypo(want[0], have[0]):
		return &difference{OtherSpelling, "they differ in one letter", rank}
	case len(want) == 0 && len(have) == 1:
		return &difference{OtherDepth, "the publisher's has a level too many", rank + 1}
	case len(want) == 1 && len(have) == 0:
		return &difference{OtherDepth, "the publisher's lacks a level", rank + 2}
	case len(want) == 0 && len(have) == 2:
		return &difference{OtherDepth, "the publisher's has two levels too many", rank + 3}
	}
	return nil
}

// trimCommon removes what a and b have in common at their beginning and their end.
func trimCommon[T comparable](a, b []T) ([]T, []T) {
	for len(a) > 0 && len(b) > 0 && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	for len(a) > 0 && len(b) > 0 && a[len(a)-1] == b[len(b)-1] {
		a, b = a[:len(a)-1], b[:len(b)-1]
	}
	return a, b
}

// isTypo reports whether one letter of a word is missing, added, replaced, or swapped with the next.
// Words that differ only in their last letter, such as pumpA and pumpB, name different things.
func isTypo(x, y string) bool {
	const minLetters = 4
	if max(len(x)-len(y), len(y)-len(x)) > utf8.UTFMax {
		return false
	}
	first, second := []rune(x), []rune(y)
	a, b := trimCommon(first, second)
	switch {
	case max(len(first), len(second)) < minLetters || slices.ContainsFunc(slices.Concat(a, b), func(r rune) bool { return !unicode.IsLetter(r) }):
		return false
	case len(a) == 1 && len(b) == 1:
		return first[len(first)-1] == second[len(second)-1]
	case len(a) == 2 && len(b) == 2:
		return a[0] == b[1] && a[1] == b[0]
	}
	return len(a)+len(b) == 1
}
