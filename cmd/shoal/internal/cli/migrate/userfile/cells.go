package userfile

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"

	"github.com/shoalmq/shoal/broker/auth"
	"github.com/shoalmq/shoal/broker/filewatch"
	"github.com/shoalmq/shoal/broker/lazyregexp"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value/spreadsheet"
)

// cutTextFormula reads ="007", with which other programs guard a cell.
func cutTextFormula(text string) (string, bool) {
	if len(text) < 3 || !strings.HasPrefix(text, `="`) || !strings.HasSuffix(text, `"`) {
		return text, false
	}
	return strings.ReplaceAll(text[2:len(text)-1], `""`, `"`), true
}

var (
	// damaged matches what is left of a long number or a failed formula.
	damaged = lazyregexp.New(`^(-?\d([.,]\d+)?[Ee]\+\d+|#(NAME\?|REF!|VALUE!|WERT!|DIV/0!|NUM!|N/A|NV|ERROR!|###+)|Err:5\d\d)$`)
	// noValue matches what people and databases write in place of a password. Anybody could guess it.
	noValue = lazyregexp.New(`(?i)^([-–—]+|\*{3,}|n/a|null|none|\\N)$`)
	// foreignHash matches the hashes of crypt, LDAP, Django, PostgreSQL and MySQL.
	foreignHash = lazyregexp.New(`^(\$(\d[a-z]?|y|P|H|apr1|argon2\w*|scrypt|pbkdf2[-\w]*)\$\S{20,}|(?i:\{(s?sha\d*|s?md5|b?crypt)\}|(pbkdf2|scram-sha)[-\w]*[$:])\S{13,}|\*[\dA-F]{40})$`)
	// reformatted matches a number with decimals or thousands, and a text that became a date.
	reformatted = lazyregexp.New(`^(\d+[.,]0+|[1-9]\d{0,2}([.,' \x{a0}\x{202f}]\d{3})+([.,]0+)?|\d\d?-(Jan|Feb|Mar|Apr|May|Jun|Jul|Aug|Sep|Oct|Nov|Dec))$`)
)

const formatAsText = "format the column as text, and enter the values again"

// parseName reads a user name or a Client Identifier.
func parseName(text string) (string, error) {
	if name, ok := cutTextFormula(text); ok {
		return name, nil
	}
	if mayBeValue := text != "" && (text[0] <= '9' || text[0] == 'E'); mayBeValue && (damaged.MatchString(text) || reformatted.MatchString(text)) {
		if _, err := netip.ParseAddr(text); err != nil {
			return "", fmt.Errorf("%.40q looks like a value that a spreadsheet has rewritten: %s. If it is right, put ' before it", text, formatAsText)
		}
	}
	return spreadsheet.Unguard(text), nil
}

func parsePassword(c cell, isPadded bool) (string, error) {
	trimmed := strings.TrimSpace(c.text)
	if password, ok := cutTextFormula(trimmed); ok {
		return password, nil
	}
	switch {
	case damaged.MatchString(trimmed):
		return "", errors.New("a spreadsheet has turned the password into a number or an error: " + formatAsText)
	case noValue.MatchString(trimmed):
		return "", errors.New(`the password is a mark for a missing value, such as NULL: empty the cell for a generated secret. If it is right, write it as ="password"`)
	case auth.CheckHash(trimmed) == nil:
		return "", errors.New("the password is a hash: give its column the title hash, or import with --column hash=TITLE")
	case foreignHash.MatchString(trimmed):
		return "", errors.New(`the password looks like a hash of a kind that Shoal cannot check: empty the cell for a generated secret. If it is right, write it as ="password"`)
	case strings.Contains(trimmed, "\n"):
		return "", errors.New("the password has several lines; is a quote missing?")
	case trimmed == "" || isPadded && !c.isQuoted:
		return trimmed, nil
	case trimmed != c.text && !c.isQuoted:
		return "", errors.New("the password has a space at one end: remove it, or put quotes around the cell")
	}
	return c.text, nil
}

// parseYesNo also knows the words of spreadsheets in other languages, and a cross.
func parseYesNo(text string) (bool, error) {
	switch strings.ToLower(text) {
	case "x", "wahr", "ja", "vrai", "oui", "verdadero", "sí", "si", "vero", "waar", "1.0":
		return true, nil
	case "falsch", "nein", "faux", "non", "falso", "onwaar", "nee", "0.0":
		return false, nil
	}
	if yes, ok := filewatch.ParseBool(text); ok {
		return yes, nil
	}
	return false, errors.New("want yes or no")
}

func parseEnabled(text string) (bool, error) {
	switch strings.ToLower(text) {
	case "active", "enabled", "aktiv":
		return true, nil
	case "inactive", "disabled", "blocked", "locked", "revoked", "inaktiv", "gesperrt":
		return false, nil
	}
	return parseYesNo(text)
}
