package userlist

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
)

// noHash stands in the column hash for a user that has no secret, and must not get one.
const noHash = "none"

// table reads the rows below a header.
type table struct {
	header    header
	dateOrder DateOrder
	// shownOrders has the order that the dates show, by the sign between their numbers. It counts
	// if dateOrder is empty.
	shownOrders map[string]DateOrder
	emqx        EMQXHash
	// isPadded is true if the header has spaces around its titles. Then spaces around passwords are
	// layout too.
	isPadded bool
}

func readTable(c *collector, text string, o Options) error {
	c.Format = "CSV"
	h, err := findHeader(text, o.Columns)
	if err != nil {
		return err
	}
	t := table{header: h, dateOrder: o.DateOrder, emqx: o.EMQXHash}
	for i, title := range h.cells {
		name := strings.TrimSpace(title.text)
		t.isPadded = t.isPadded || name != title.text
		if name != "" && !slices.Contains(h.columns[:], i+1) {
			c.note(h.line, "", "the column %.40q is ignored; --column can give it a meaning", name)
		}
	}
	if t.dateOrder == "" && h.columns[expiresField] > 0 {
		t.shownOrders = t.findDateOrders(text)
	}
	for r := range rows(text, h.separator) {
		switch {
		case c.err != nil:
			return nil
		case r.line <= h.line || slices.Equal(r.cells, h.cells): // joined files repeat the header
		case r.err != nil:
			c.refuse(r.line, "", r.err)
		case h.known > 1 && slices.EqualFunc(r.cells, h.cells, isSameTitle):
			c.refuse(r.line, "", errors.New("the row looks like a second header: remove it"))
		case len(r.cells) == 1 && !r.cells[0].isQuoted && commentRow.MatchString(r.cells[0].text):
		default:
			u := User{Line: r.line}
			err := t.readUser(&u, r)
			c.add(u, err)
			if isSuperuser, _ := parseYesNo(t.text(r, superuserField)); isSuperuser {
				c.noteSuperuser(u)
			}
		}
	}
	return nil
}

func isSameTitle(a, b cell) bool {
	return strings.EqualFold(strings.TrimSpace(a.text), strings.TrimSpace(b.text))
}

func (t *table) cell(r row, f field) cell {
	if i := t.header.columns[f]; i > 0 && i <= len(r.cells) {
		return r.cells[i-1]
	}
	return cell{}
}

func (t *table) text(r row, f field) string { return strings.TrimSpace(t.cell(r, f).text) }

// findDateOrders returns shownOrders. An order is "" if the dates show none or both.
func (t *table) findDateOrders(text string) map[string]DateOrder {
	orders := map[string]DateOrder{}
	for r := range rows(text, t.header.separator) {
		date := t.text(r, expiresField)
		if shown := shownOrder(date); shown != "" {
			sign := dateSign(date)
			if before, ok := orders[sign]; ok && before != shown {
				shown = ""
			}
			orders[sign] = shown
		}
	}
	return orders
}

var (
	commentRow = regexp.MustCompile("^(#( |$)|```)")
	totalRow   = regexp.MustCompile(`(?i)^(grand )?(totals?|sum|summe|gesamt)(:.*| \d.*)?$`)
)

func (t *table) readUser(u *User, r row) error {
	if extra := (row{cells: r.cells[min(len(r.cells), len(t.header.cells)):]}); !extra.isEmpty() {
		return fmt.Errorf("the row has more cells than the header; put quotes around a cell that contains %q", t.header.separator)
	}
	if len(r.cells) == 1 && len(t.header.cells) > 1 { // a footer, or another separator
		return fmt.Errorf("the row is one cell; want cells with %q between them, as in the header, also if they are empty", t.header.separator)
	}
	for f := range fieldCount {
		if t.header.columns[f] == 0 {
			continue
		}
		if err := t.readField(u, r, f); err != nil {
			return fmt.Errorf("column %.40s: %w", t.header.title(f), err)
		}
	}
	u.NeedsSecret = u.Password == "" && t.text(r, hashField)+t.text(r, secondHashField) == ""
	switch {
	case u.Password != "" && len(u.Hashes) > 0:
		return errors.New("the row has a password and a hash; want one of them")
	case u.NeedsSecret && totalRow.MatchString(t.text(r, nameField)):
		return errors.New("this looks like a row of totals; if it is a user, put ' before the name")
	}
	return nil
}

func (t *table) readField(u *User, r row, f field) (err error) {
	text := t.text(r, f)
	switch f {
	case nameField:
		u.Name, err = parseName(text)
	case clientField:
		u.ClientID, err = parseName(text)
	case passwordField:
		u.Password, err = parsePassword(t.cell(r, f), t.isPadded)
	case hashField, secondHashField:
		if text != "" && text != noHash {
			err = t.emqx.setSecret(u, text, t.text(r, saltField))
		}
	case groupsField:
		u.Groups, err = parseGroups(text)
	case descriptionField:
		if c := t.cell(r, f); c.isQuoted {
			text = c.text
		}
		u.Description = oneLine.Replace(unguard(text))
	case expiresField:
		u.Expires, err = parseEnd(text, cmp.Or(t.dateOrder, t.shownOrders[dateSign(text)]))
	case createdField: // only Shoal's own export has it in this form
		u.Created, _ = time.Parse(time.RFC3339, text)
	case disabledField:
		if text != "" {
			u.Disabled, err = parseYesNo(text)
		}
	case enabledField:
		var isEnabled bool
		isEnabled, err = parseEnabled(text)
		u.Disabled = u.Disabled || !isEnabled
	case rulesField:
		if text != "" {
			err = decodeStrictly([]byte(text), &u.Rules)
		}
	}
	return err
}

var oneLine = strings.NewReplacer("\n", " ", "\t", " ")

// groupSeparators may stand between the groups in a cell.
const groupSeparators = ",;|\n"

// parseGroups reads names with separators between them, or a list in JSON.
func parseGroups(text string) (groups []string, err error) {
	if text = unguard(text); strings.HasPrefix(text, "[") {
		if json.Unmarshal([]byte(text), &groups) != nil {
			return nil, errors.New(`want names with commas between them, or a list such as ["a","b"]`)
		}
		return groups, nil
	}
	for name := range strings.FieldsFuncSeq(text, func(r rune) bool { return strings.ContainsRune(groupSeparators, r) }) {
		if name = strings.TrimSpace(name); name != "" {
			groups = append(groups, name)
		}
	}
	return groups, nil
}
