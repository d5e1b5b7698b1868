package userfile

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/auth"
	"github.com/shoalmq/shoal/broker/filewatch"
	"github.com/shoalmq/shoal/broker/lazyregexp"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value/spreadsheet"
)

// SecretsHeader begins a file of generated secrets.
const SecretsHeader = "user,secret\n"

var generatedSecret = lazyregexp.New(`^[A-Za-z0-9]{26}$`)

// SecretLine returns a line of a file of generated secrets. Scripts read these files, so a name is
// guarded only if a spreadsheet would run it.
func SecretLine(user, secret string) string {
	if spreadsheet.HasFormula(user) || spreadsheet.Unguard(user) != user {
		user = spreadsheet.Guard(user)
	}
	if strings.ContainsAny(user, `",;`) {
		user = spreadsheet.Quote(user)
	}
	return user + "," + secret + "\n"
}

// ReadSecrets returns the secrets of such a file by user. If the last line was cut short by a crash,
// complete is the size of the file without it.
func ReadSecrets(data []byte) (secrets map[string]string, complete int, err error) {
	if complete = len(data); strings.HasPrefix(SecretsHeader, string(data)) {
		return map[string]string{}, 0, nil
	}
	last := 1 + bytes.LastIndexAny(data, "\r\n")
	text, err := filewatch.DecodeText(slices.Concat(data[:last], bytes.ToValidUTF8(data[last:], []byte("?")))) // a cut may split a letter
	if err != nil || !strings.HasPrefix(string(data), strings.TrimSpace(SecretsHeader)) {
		return nil, 0, errors.New("it exists, and is not a file of generated secrets as an import has written it")
	}
	secrets = map[string]string{}
	lastLine := 1 + strings.Count(string(text), "\n")
	for r := range rows(string(text), ',') {
		switch {
		case r.line == 1:
		case len(r.cells) == 2 && generatedSecret.MatchString(r.cells[1].text):
			secrets[spreadsheet.Unguard(r.cells[0].text)] = r.cells[1].text
		case r.line == lastLine:
			complete = last
		default:
			return nil, 0, fmt.Errorf("line %d: want a user and a generated secret", r.line)
		}
	}
	return secrets, complete, nil
}

// SecretsTable returns a whole file of secrets.
func SecretsTable(byUser map[string]string) []byte {
	table := []byte(SecretsHeader)
	for _, name := range slices.Sorted(maps.Keys(byUser)) {
		table = append(table, SecretLine(name, byUser[name])...)
	}
	return table
}

// PendingHashes returns the hashes, by user, of the secrets whose hashes are in pending.
func PendingHashes(byUser map[string]string, pending map[string]bool) map[string]string {
	hashes := map[string]string{}
	for name, secret := range byUser {
		if hash := auth.SecretHash(secret); pending[hash] {
			hashes[name] = hash
		}
	}
	return hashes
}
