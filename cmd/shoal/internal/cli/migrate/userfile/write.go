package userfile

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value/spreadsheet"
)

// CSVHeader begins an export in CSV. Without the byte order mark, Excel does not read UTF-8.
const CSVHeader = "\ufeffuser,description,groups,client_id,expires,disabled,created,hash,second_hash,rules,api_role,only_certificate,tenant\r\n"

// WriteCSV writes a user as a row below CSVHeader. Read returns the same user, and a spreadsheet
// takes each name and description for text.
func WriteCSV(w io.Writer, u *types.UserRecord) error {
	groups := strings.Join(u.Groups, ",")
	if back, _ := parseGroups(spreadsheet.Guard(groups)); !slices.Equal(back, u.Groups) {
		groups = asJSON(u.Groups)
	}
	hashes := [2]string{noHash}
	copy(hashes[:], u.Hashes)
	rules := ""
	if len(u.Rules) > 0 {
		rules = asJSON(u.Rules)
	}
	cells := []string{
		spreadsheet.Guard(u.Name), spreadsheet.Guard(u.Description), spreadsheet.Guard(groups), spreadsheet.Guard(u.ClientID), timeText(u.Expires), strconv.FormatBool(u.Disabled), timeText(u.Created), hashes[0], hashes[1], rules, u.Role,
		u.Certificate, spreadsheet.Guard(u.Tenant),
	}
	for i, text := range cells {
		if strings.ContainsFunc(text, func(r rune) bool { return unicode.IsControl(r) || r == '\ufeff' }) {
			return fmt.Errorf("user %q has a control character or a byte order mark, which CSV would lose: export as JSON", u.Name)
		}
		if text != "" {
			cells[i] = spreadsheet.Quote(text)
		}
	}
	_, err := io.WriteString(w, strings.Join(cells, ",")+"\r\n")
	return err
}

// asJSON encodes lists of texts and of rules, which cannot fail. A spreadsheet could begin a formula behind a semicolon.
func asJSON(v any) string {
	text, _ := json.Marshal(v)
	return strings.ReplaceAll(string(text), ";", `\u003b`)
}

func timeText(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format(time.RFC3339Nano)
}
