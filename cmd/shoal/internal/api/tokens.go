package api

import (
	"crypto/subtle"
	"errors"
	"fmt"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/users"
)

// Token lets those who know it use the API.
type Token struct {
	// Name says in the log who has used the token.
	Name   string
	Role   Role
	secret string
	// namespace is that of a tenant's user, who sees nothing else. It is nil for the operator.
	namespace *topic.Namespace
}

// isUser reports whether the token is that of a login.
func (t *Token) isUser() bool { return users.IsLoginToken(t.secret) }

// ReadTokens reads the tokens of a file, whose format types.ReadTokenFile describes.
func ReadTokens(path string) (all []Token, _ error) {
	lines, err := types.ReadTokenFile(path)
	for _, l := range lines {
		role, _ := parseRole(l.Role)
		all = append(all, Token{Name: l.Name, Role: role, secret: l.Secret})
	}
	return all, err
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

// FingerprintTokens returns the fingerprint of tokens, with their roles and names.
func FingerprintTokens(tokens []Token) access.Fingerprint {
	items := make([]string, len(tokens))
	for i, t := range tokens {
		items[i] = fmt.Sprintf("%s %q %q", t.Role, t.Name, t.secret)
	}
	return access.NewFingerprint(items)
}
