package spreadsheet

import (
	"strings"
	"unicode/utf8"

	"github.com/shoalmq/shoal/broker/lazyregexp"
)

// A spreadsheet runs a cell that looks like a formula, and rewrites one that looks like a number or a
// date. An apostrophe in front guards a cell from both.
var (
	formulaLike = lazyregexp.New(`^['\s\p{Zs}]*[-=+@＝＋－＠]`)
	valueLike   = lazyregexp.New(`(?i)^['\s\p{Zs}]*([\d#%]|[.,(\p{Sc}] ?\d|(true|false|wahr|falsch)$|(jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-z]*[-/. ]*\d+$)`)
	totalLike   = lazyregexp.New(`(?i)^(grand )?(totals?|sum|summe|gesamt)(:.*| \d.*)?$`)
)

// IsTotal reports whether a cell looks like the label of a row of totals.
func IsTotal(text string) bool { return totalLike.MatchString(text) }

func needsGuard(text string) bool { return !isSurelyText(text) && looksLikeOther(text) }

func looksLikeOther(text string) bool {
	return formulaLike.MatchString(text) || valueLike.MatchString(text) || IsTotal(strings.TrimLeft(text, "'"))
}

// isSurelyText spares most topics and payloads the regular expressions, which would take most of the time of an export.
func isSurelyText(text string) bool {
	const wordStarts = "tru fal wah jan feb mar apr may jun jul aug sep oct nov dec gra tot sum ges"
	if len(text) < 3 || text[0]|text[1]|text[2] >= utf8.RuneSelf {
		return false
	}
	start := [3]byte{text[0] | ' ', text[1] | ' ', text[2] | ' '} // in lower case
	return text[0] == '{' || text[0] == '[' || 'a' <= start[0] && start[0] <= 'z' && !strings.Contains(wordStarts, string(start[:]))
}

// A spreadsheet that splits at semicolons or tabs does not see the quotes of a cell, so it begins a new one behind these
// and behind a line break. A signed number there is harmless.
const separators = ";\t\r\n"

var (
	innerFormula = lazyregexp.New(`[` + separators + `]['"\s\p{Zs}]*[-=+@＝＋－＠]`)
	signedNumber = lazyregexp.New(`^[-+]\d+([.,]\d+)?($|[` + separators + `])`)
	addGuards    = strings.NewReplacer(";", ";'", "\t", "\t'", "\r\n", "\r\n'", "\r", "\r'", "\n", "\n'")
	removeGuards = strings.NewReplacer(";'", ";", "\t'", "\t", "\r'", "\r", "\n'", "\n")
)

// replaceInner applies guards to the beginning of each formula within a text.
func replaceInner(text string, guards *strings.Replacer) string {
	if !strings.ContainsAny(text, separators) {
		return text
	}
	var out strings.Builder
	done := 0
	for _, m := range innerFormula.FindAllStringIndex(text, -1) {
		if !signedNumber.MatchString(text[m[1]-1:]) {
			out.WriteString(text[done:m[0]] + guards.Replace(text[m[0]:m[1]]))
			done = m[1]
		}
	}
	return out.String() + text[done:]
}

// HasInnerFormula reports whether Guard adds an apostrophe within text.
func HasInnerFormula(text string) bool { return len(replaceInner(text, addGuards)) > len(text) }

// HasFormula reports whether a spreadsheet would run text, or a part of it.
func HasFormula(text string) bool { return formulaLike.MatchString(text) || HasInnerFormula(text) }

// Guard adds the apostrophes with which a spreadsheet takes text for text.
func Guard(text string) string {
	if text = replaceInner(text, addGuards); needsGuard(text) {
		return "'" + text
	}
	return text
}

// Unguard undoes Guard. It keeps other apostrophes, as in 't Hooft.
func Unguard(text string) string {
	if rest, ok := strings.CutPrefix(text, "'"); ok && needsGuard(rest) {
		text = rest
	}
	return replaceInner(text, removeGuards)
}
