package value

import (
	"strconv"
	"strings"
	"unicode"
)

// IsHidden reports whether a character is neither visible nor the end of a line.
func IsHidden(r rune) bool { return r != '\n' && !unicode.IsPrint(r) }

// Visible replaces hidden characters by their escapes.
func Visible(text string) string {
	return EscapeHidden(text, func(r rune) string {
		quoted := strconv.QuoteRune(r)
		return quoted[1 : len(quoted)-1]
	})
}

// EscapeHidden replaces each hidden character r by as(r).
func EscapeHidden(text string, as func(rune) string) string {
	if !strings.ContainsFunc(text, IsHidden) {
		return text
	}
	var b strings.Builder
	for _, r := range text {
		if IsHidden(r) {
			b.WriteString(as(r))
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}
