package userfile

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/lazyregexp"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value/spreadsheet"
)

// This file recognises the rows of a table that are no users.

var (
	// commentRow matches a comment, and the fence and the rule of Markdown.
	commentRow  = lazyregexp.New("^(#( |$)|```|[-+:]*---[-+:]*$)")
	commentMark = lazyregexp.New(`^(#|//|;|-- )`)
	rowNumber   = lazyregexp.New(`^#\d+$`)
	// moreThanName matches markup, and a name with a value beside it. A MAC address has several colons.
	moreThanName = lazyregexp.New(`[;\t|<>{}]|.=|: |^[^:]*:[^:]*$|^- |^\[`)
)

// checkRowsAbove notes the rows above the header, which are not read. It refuses a header that is rather
// a user whose name is a title.
func (t *table) checkRowsAbove(c *collector, text string) error {
	h, skipped := &t.header, 0
	isDoubtful := h.known == 1 && h.filledCells() > 1 && !t.isChosen(nameField)
	for r := range rows(text, h.separator) {
		if r.line >= h.line {
			break
		}
		if r.line == 1 && separatorLine.MatchString(text) || r.isComment() {
			continue
		}
		if skipped++; isDoubtful && r.line == h.line-1 && r.filledCells() == h.filledCells() && !isLabel(r.cells, t.meanings) {
			return errNoHeader
		}
	}
	if skipped > 0 {
		c.note(h.line, "", "this is the header; rows above it that are not read: %d", skipped)
	}
	return nil
}

func (r row) filledCells() (count int) {
	for _, c := range r.cells {
		if strings.TrimSpace(c.text) != "" {
			count++
		}
	}
	return count
}

func (r row) isComment() bool {
	return r.err == nil && !slices.ContainsFunc(r.cells, func(c cell) bool {
		text := strings.TrimSpace(c.text)
		return text != "" && (c.isQuoted || !commentRow.MatchString(text))
	})
}

// checkCommentedOut refuses a row that may be a comment or a user: CSV has no comments.
func (t *table) checkCommentedOut(r row) error {
	first := strings.TrimSpace(r.cells[0].text)
	isName := t.header.columns[nameField] == 1
	if !commentMark.MatchString(first) || damaged.MatchString(first) || !isName && (r.cells[0].isQuoted || rowNumber.MatchString(first)) {
		return nil
	}
	if first[0] != '#' && t.header.columns[secondHashField] > 0 { // an export, which guards only #
		return nil
	}
	remedy := "put quotes around its first cell"
	if isName {
		remedy = `write its name as ="name"`
	}
	return errors.New("the row begins like a comment: remove it. If it is a user, " + remedy)
}

// checkLoneName refuses a line of a table with one column that may have a password too.
func checkLoneName(c cell) error {
	text := strings.TrimSpace(c.text)
	if _, isGuarded := cutTextFormula(text); isGuarded || c.isQuoted || !moreThanName.MatchString(spreadsheet.Unguard(text)) {
		return nil
	}
	return errors.New("the header has only the column of names, but the row seems to have more than a name; if it is one, put quotes around it")
}

// isHeader reports whether a row below the header is a header too. A user or a group may be called like a
// title, so it takes two titles: in other columns than theirs, or one of them in place of the name.
func (t *table) isHeader(r row) bool {
	if hash := t.text(r, hashField); hash == noHash || strings.HasPrefix(hash, "$") { // as in each row of an export
		return false
	}
	var seen [fieldCount]bool
	known, moved := 0, 0
	for i, c := range r.cells {
		m := meaningOf(c, t.meanings)
		if m.rank == 0 || seen[m.field] || m.field == enabledField || m.field == disabledField { // "active" is a value too
			continue
		}
		seen[m.field], known = true, known+1
		if m.rank > 1 && t.header.columns[m.field] != i+1 {
			moved++
		}
	}
	if known == 0 {
		return false
	}
	isNew := func(c cell) bool {
		return !slices.ContainsFunc(t.header.cells, func(title cell) bool { return isSameTitle(c, title) })
	}
	hasSameTitles := len(r.cells) <= maxComparedTitles && r.filledCells() > 1 && !slices.ContainsFunc(r.cells, isNew)
	return moved > 1 || hasSameTitles || known > 1 && meaningOf(t.cell(r, nameField), t.meanings).rank > 0
}

// maxComparedTitles keeps the time for a row linear.
const maxComparedTitles = 64

// secondHeader reports whether a row is a header. err is set if the rows below it would be misread.
func (t *table) secondHeader(r row) (is bool, err error) {
	separator := t.header.separator
	if i := strings.IndexAny(r.cells[0].text, cellSeparators); len(r.cells) == 1 && i >= 0 {
		separator = r.cells[0].text[i]
		r.cells, _, _ = cutRow(nil, r.cells[0].text, separator) // none after an error
	}
	if !t.isHeader(r) {
		return false, nil
	}
	if separator == t.header.separator && newHeader(r, separator, t.meanings).columns == t.titled {
		return true, nil
	}
	return true, fmt.Errorf(`line %d: this looks like a second header, with other columns than line %d: import each table from a file of its own. If it is a user, write its name and password as ="text"`, r.line, t.header.line)
}

func isSameTitle(a, b cell) bool {
	return strings.EqualFold(strings.TrimSpace(a.text), strings.TrimSpace(b.text))
}
