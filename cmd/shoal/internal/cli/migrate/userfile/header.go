package userfile

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/shoalmq/shoal/broker/lazyregexp"
)

// field is what a column of a table says about a user.
type field int

const (
	nameField field = iota
	passwordField
	hashField
	secondHashField
	saltField
	groupsField
	clientField
	expiresField
	disabledField
	enabledField
	descriptionField
	createdField
	rulesField
	roleField
	certificateField
	tenantField
	superuserField
	fieldCount
)

// titles has the name of each field, and the titles that its column may have, as normalTitle
// returns them. A vague title counts only if no column has a clear one.
var titles = [fieldCount]struct{ name, clear, vague string }{
	nameField: {"user", "user username userid login loginname mqttuser mqttusername benutzer benutzername utilisateur nomdutilisateur usuario",
		"name account device devicename deviceid"},
	passwordField:    {"password", "password passwd passphrase pass pwd pw secret mqttpassword passwort kennwort motdepasse contraseña", ""},
	hashField:        {"hash", "hash passwordhash hashedpassword passhash pwhash pwdhash", ""},
	secondHashField:  {"second_hash", "secondhash", ""},
	saltField:        {"salt", "salt passwordsalt", ""},
	groupsField:      {"groups", "groups group groupname gruppe gruppen groupe groupes grupo grupos", "role roles"},
	clientField:      {"client_id", "clientid clientidentifier mqttclientid", "client"},
	expiresField:     {"expires", "expires expiresat expireson expire expireat expiry expirydate expiration expirationdate enddate validuntil validto gültigbis ablaufdatum", "until end"},
	disabledField:    {"disabled", "disabled isdisabled blocked locked inactive revoked deactivated suspended banned gesperrt deaktiviert", ""},
	enabledField:     {"enabled", "enabled isenabled active isactive aktiv actif activo", "status"},
	descriptionField: {"description", "description beschreibung descripción", "comment comments note notes remark kommentar bemerkung"},
	createdField:     {"created", "created", ""},
	rulesField:       {"rules", "rules", ""},
	roleField:        {"api_role", "apirole", ""},
	certificateField: {"only_certificate", "onlycertificate", ""},
	tenantField:      {"tenant", "tenant", ""},
	superuserField:   {"is_superuser", "issuperuser superuser", ""},
}

// Fields returns the keys that Options.Columns may have.
func Fields() (names []string) {
	for _, t := range titles {
		names = append(names, t.name)
	}
	return names
}

// meaning is what a title stands for. Of two columns for one field, the higher rank counts.
type meaning struct {
	field field
	rank  int
}

// The lowest rank, and that of a title in Options.Columns.
const (
	vagueRank  = 1
	chosenRank = 3
)

func meanings(chosen map[string]string) map[string]meaning {
	all := map[string]meaning{}
	for f, t := range titles {
		for rank, words := range []string{t.vague, t.clear} {
			for _, word := range strings.Fields(words) {
				all[word] = meaning{field(f), vagueRank + rank}
			}
		}
	}
	for f, t := range titles {
		if title, ok := chosen[t.name]; ok {
			all[normalTitle(title)] = meaning{field(f), chosenRank}
		}
	}
	return all
}

// normalTitle keeps only the letters and digits of a title, in lower case, up to a remark in brackets.
func normalTitle(title string) string {
	title, _, _ = strings.Cut(title, "(")
	return strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) {
			return unicode.ToLower(r)
		}
		return -1
	}, title)
}

// meaningOf returns what a cell means if it is a title. A tag or a formula is none.
func meaningOf(c cell, all map[string]meaning) meaning {
	m := all[normalTitle(c.text)]
	if m.rank > 0 && m.rank < chosenRank && strings.IndexAny(strings.TrimSpace(c.text), "<{=") == 0 {
		return meaning{}
	}
	return m
}

// header is the row of a table that has the titles.
type header struct {
	row
	separator byte
	// columns has the column of each field, counted from 1; 0 if the table has none.
	columns [fieldCount]int
	known   int   // how many fields have a column
	clash   error // two columns have the same meaning
}

func newHeader(r row, separator byte, all map[string]meaning) header {
	h := header{row: row{line: r.line, cells: slices.Clone(r.cells)}, separator: separator}
	var ranks [fieldCount]int
	var clashes [fieldCount]error
	for i, c := range r.cells {
		switch m := meaningOf(c, all); {
		case m.field == nameField && m.rank < chosenRank && isLabel(r.cells[i:], all):
		case m.rank > ranks[m.field]:
			if ranks[m.field] == 0 {
				h.known++
			}
			ranks[m.field], h.columns[m.field], clashes[m.field] = m.rank, i+1, nil
		case m.rank > 0 && m.rank == ranks[m.field]:
			name := titles[m.field].name
			clashes[m.field] = fmt.Errorf("line %d: the columns %.40q and %.40q both mean %s: remove one, or choose with --column %[4]s=TITLE", r.line, h.title(m.field), c.text, name)
		}
	}
	h.clash = errors.Join(clashes[:]...)
	return h
}

// isLabel reports whether the first cell names the value beside it, as in "User:,ann" above a table.
func isLabel(cells []cell, all map[string]meaning) bool {
	if len(cells) < 2 || !strings.HasSuffix(strings.TrimSpace(cells[0].text), ":") {
		return false
	}
	value := strings.TrimSpace(cells[1].text)
	return value != "" && !strings.HasSuffix(value, ":") && all[normalTitle(value)].rank == 0
}

func (h *header) title(f field) string { return strings.TrimSpace(h.cells[h.columns[f]-1].text) }

// isBetterThan prefers a row with several known titles to one with a single title, which may be the
// heading of the sheet. Otherwise the earlier row is better, because users may be called like titles.
func (h *header) isBetterThan(other *header) bool {
	switch {
	case h.line == other.line:
		return h.known > other.known || h.known == other.known && len(h.cells) > len(other.cells)
	case other.known == 0 || (h.known > 1) != (other.known > 1):
		return h.known > other.known
	}
	return h.line < other.line
}

const cellSeparators = ",;\t|"

var (
	separatorLine = lazyregexp.New(`(?i)^"?sep=([\t -~])`)
	errNoHeader   = errors.New("has no header with a column of user names: give the table a first row such as user,password,groups, or name the column with --column user=TITLE")
	plainPassword = lazyregexp.New(`(?m)\A(#.*\n|\s*\n)*[^\s:,;]+:\S+$`)
)

// findHeader finds the separator and the header among the first rows of a table.
func findHeader(text string, chosen map[string]string) (header, error) {
	separators := []byte(cellSeparators)
	if m := separatorLine.FindStringSubmatch(text); m != nil {
		separators = []byte(m[1])
	}
	if end := strings.IndexByte(text[min(len(text), sniffBytes):], '\n'); end >= 0 {
		text = text[:sniffBytes+end]
	}
	all := meanings(chosen)
	var best header
	for _, separator := range separators {
		for r := range rows(text, separator) {
			if h := newHeader(r, separator, all); h.columns[nameField] > 0 && h.isBetterThan(&best) {
				best = h
			}
		}
	}
	switch {
	case best.known == 0 && plainPassword.MatchString(text[:min(len(text), sniffBytes)]):
		return best, errors.New("has lines user:password without a known hash. If these are plain passwords, hash a copy with mosquitto_passwd -U, and import that")
	case best.known == 0:
		return best, errNoHeader
	}
	for f, t := range titles {
		if title, ok := chosen[t.name]; ok && (best.columns[f] == 0 || normalTitle(best.title(field(f))) != normalTitle(title)) {
			return best, fmt.Errorf("line %d: the header has no column %q for %s", best.line, title, t.name)
		}
	}
	return best, best.clash
}
