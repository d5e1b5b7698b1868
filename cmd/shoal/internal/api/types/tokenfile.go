package types

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/filewatch"
	"github.com/shoalmq/shoal/broker/lazyregexp"
)

// Roles are the names of the API's roles. Each may also do what those before it may.
var Roles = []string{"view", "read", "operate", "admin"}

// TokenLine is a line of the file that http-token-file names. The node and the commands both read that file.
type TokenLine struct{ Role, Name, Secret string }

// ReadTokenFile reads a token file. Each line has the form role:name:token, or is a token with the
// role admin. Empty lines, and those that begin with #, are ignored. Errors quote nothing of the
// file, because any part of a wrong line may be a secret.
func ReadTokenFile(path string) ([]TokenLine, error) {
	text, err := filewatch.ReadText(path)
	if err != nil {
		return nil, fmt.Errorf("read token (http-token-file): %w", err)
	}
	var all []TokenLine
	for i, line := range strings.Split(string(text), "\n") {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		t, err := parseToken(line)
		if err != nil {
			return nil, fmt.Errorf("read token (http-token-file): line %d of %s %w; want role:name:token, where role is view, read, operate or admin", i+1, path, err)
		}
		if len(t.Secret) < minTokenLength {
			return nil, fmt.Errorf("read token (http-token-file): in line %d of %s the token has %d characters; want at least %d", i+1, path, len(t.Secret), minTokenLength)
		}
		all = append(all, t)
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("read token (http-token-file): %s has no token; want at least %d characters", path, minTokenLength)
	}
	return all, nil
}

// minTokenLength is the minimum length of a token. 16 random letters and digits have 95 bits.
const minTokenLength = 16

// A line without a role is a token of an admin. These patterns match lines with a mistyped role,
// which must not become such tokens.
var (
	wordAndColon   = lazyregexp.New(`^["']?\pL[\pL\s_-]*:`)
	otherSeparator = lazyregexp.New(`(?i)^\PL?(view|operat|read)[\pL_-]*[\s\pZ;,=|："']`)
)

// parseToken reads a line. Its error continues the words "line 3".
func parseToken(line string) (TokenLine, error) {
	fields := strings.SplitN(line, ":", 3)
	for i := range fields {
		fields[i] = strings.TrimSpace(fields[i])
	}
	isRole := slices.Contains(Roles, fields[0])
	switch {
	case isRole && len(fields) == 3:
		return TokenLine{Name: fields[1], Role: fields[0], Secret: fields[2]}, nil
	case isRole && len(fields) == 2:
		return TokenLine{}, errors.New("has a role and no name")
	case len(fields) == 3 || wordAndColon.MatchString(line):
		return TokenLine{}, errors.New("begins with an unknown role")
	case otherSeparator.MatchString(line):
		return TokenLine{}, errors.New("has no colon after its role")
	}
	return TokenLine{Name: "token", Role: "admin", Secret: line}, nil
}

// ReadToken returns the first token of a file, for requests to the API. It returns "" if path
// is empty.
func ReadToken(path string) (string, error) {
	if path == "" {
		return "", nil
	}
	all, err := ReadTokenFile(path)
	if err != nil {
		return "", err
	}
	return all[0].Secret, nil
}
