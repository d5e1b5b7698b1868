package api

import (
	"crypto/subtle"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/shoalmq/shoal/broker/filewatch"
	"github.com/shoalmq/shoal/cmd/shoal/internal/users"
)

// Token lets those who know it use the API.
type Token struct {
	// Name says in the log who has used the token.
	Name   string
	Role   Role
	secret string
}

// isUser reports whether the token is that of a login.
func (t *Token) isUser() bool { return users.IsLoginToken(t.secret) }

// minTokenLength is the minimum length of a token. 16 random letters and digits have 95 bits.
const minTokenLength = 16

// ReadTokens reads a token file. Each line has the form role:name:token, or is a token with the
// role admin. Empty lines, and those that begin with #, are ignored. Errors quote nothing of the
// file, because any part of a wrong line may be a secret.
func ReadTokens(path string) ([]Token, error) {
	text, err := filewatch.ReadText(path)
	if err != nil {
		return nil, fmt.Errorf("read token (http-token-file): %w", err)
	}
	var all []Token
	for i, line := range strings.Split(string(text), "\n") {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		t, err := parseToken(line)
		if err != nil {
			return nil, fmt.Errorf("read token (http-token-file): line %d of %s %w; want role:name:token, where role is view, read, operate or admin", i+1, path, err)
		}
		if len(t.secret) < minTokenLength {
			return nil, fmt.Errorf("read token (http-token-file): in line %d of %s the token has %d characters; want at least %d", i+1, path, len(t.secret), minTokenLength)
		}
		all = append(all, t)
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("read token (http-token-file): %s has no token; want at least %d characters", path, minTokenLength)
	}
	return all, nil
}

// A line without a role is a token of an admin. These patterns match lines with a mistyped role,
// which must not become such tokens.
var (
	wordAndColon   = regexp.MustCompile(`^["']?\pL[\pL\s_-]*:`)
	otherSeparator = regexp.MustCompile(`(?i)^\PL?(view|operat|read)[\pL_-]*[\s\pZ;,=|："']`)
)

// parseToken reads a line. Its error continues the words "line 3".
func parseToken(line string) (Token, error) {
	fields := strings.SplitN(line, ":", 3)
	for i := range fields {
		fields[i] = strings.TrimSpace(fields[i])
	}
	role, isRole := parseRole(fields[0])
	switch {
	case isRole && len(fields) == 3:
		return Token{Name: fields[1], Role: role, secret: fields[2]}, nil
	case isRole && len(fields) == 2:
		return Token{}, errors.New("has a role and no name")
	case len(fields) == 3 || wordAndColon.MatchString(line):
		return Token{}, errors.New("begins with an unknown role")
	case otherSeparator.MatchString(line):
		return Token{}, errors.New("has no colon after its role")
	}
	return Token{Name: "token", Role: Admin, secret: line}, nil
}

// ReadToken returns the first token of a file, for requests to the API. It returns "" if path
// is empty.
func ReadToken(path string) (string, error) {
	if path == "" {
		return "", nil
	}
	all, err := ReadTokens(path)
	if err != nil {
		return "", err
	}
	return all[0].secret, nil
}

// errWrongToken is the reason to refuse a request with an unknown token.
var errWrongToken = errors.New("wrong token")

// findToken returns the token that a request contains. It compares with all tokens in constant time, so
// that timing does not reveal how much of a token was right.
func findToken(all []Token, given string) (found Token, err error) {
	err = errWrongToken
	for _, t := range all {
		if subtle.ConstantTimeCompare([]byte(given), []byte(t.secret)) == 1 {
			found, err = t, nil
		}
	}
	return found, err
}
