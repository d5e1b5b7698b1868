package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/auth"
)

// JWTLogin lets people use the API with the tokens of a company login, which a proxy adds to their requests.
type JWTLogin struct {
	// Header has the token, with or without "Bearer ". It is Authorization if empty.
	Header string
	// Verify returns the person's name and groups. Its errors are those of an access.Authenticator.
	Verify func(ctx context.Context, token string) (*access.Identity, error)
	// Roles has the names of roles by group. A member of several groups gets the highest.
	Roles map[string]string
	// LogoutPath is where the proxy ends its session.
	LogoutPath string
}

// maxProxyHeaderBytes is room for the largest token, and for the cookies and the list of groups that a proxy sends with it.
const maxProxyHeaderBytes = 512 << 10

// logoutHeader tells the console how to end a company login.
const logoutHeader = "Shoal-Logout-Path"

// offerLogout sets logoutHeader if a request has a JWT, also one that is refused. j may be nil.
func (j *JWTLogin) offerLogout(w http.ResponseWriter, r *http.Request) {
	if j != nil && j.tokenIn(r) != "" {
		w.Header().Set(logoutHeader, j.LogoutPath)
	}
}

// jwtMark stands for the secret of a person's Token. No line of a token file can be equal to it.
const jwtMark = "\njwt"

// isJWT reports whether the token is that of a company login.
func (t *Token) isJWT() bool { return t.secret == jwtMark }

// tokenIn returns the JWT of a request, or "".
func (j *JWTLogin) tokenIn(r *http.Request) string {
	text := r.Header.Get("Authorization")
	if j.Header != "" {
		text = r.Header.Get(j.Header)
	}
	if text = strings.TrimPrefix(text, "Bearer "); access.IsToken(text) {
		return text
	}
	return ""
}

// roleOf returns 0 if none of the groups has a role.
func (j *JWTLogin) roleOf(groups []string) (highest Role) {
	for _, group := range groups {
		if role, ok := parseRole(j.Roles[group]); ok && role.includes(highest) {
			highest = role
		}
	}
	return highest
}

// fileToken returns the token of the file that a request has, if any.
func (g *guard) fileToken(r *http.Request) (by Token, ok bool) {
	given, bearer := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	if !bearer || g.tokens == nil {
		return by, false
	}
	by, err := findToken(g.tokens(), given)
	return by, err == nil
}

// identifyBehindProxy is identify for a server with a company login. The token file comes first, because it has to work
// while the issuer does not. Loopback means nothing, because the proxy is there.
func (g *guard) identifyBehindProxy(r *http.Request) (by Token, why string, status int) {
	if by, ok := g.fileToken(r); ok {
		return by, "", http.StatusOK
	}
	token := g.jwt.tokenIn(r)
	if token == "" && strings.HasPrefix(r.Header.Get("Authorization"), "Bearer ") {
		return by, errWrongToken.Error(), http.StatusUnauthorized
	}
	if token == "" {
		return by, "no token: want that of the company login (http-jwt), or one of http-token-file, also over loopback", http.StatusUnauthorized
	}
	who, err := g.jwt.Verify(r.Context(), token)
	switch {
	case errors.Is(err, access.ErrBadCredentials):
		g.log.Debug("a token of the company login cannot be verified", "error", err)
		return by, "the company login is not valid: its token cannot be verified with the keys and algorithms of http-jwt", http.StatusUnauthorized
	case errors.Is(err, auth.ErrTokenExpired):
		return by, "the company login has expired", http.StatusUnauthorized
	case errors.Is(err, access.ErrNotAuthorized):
		return by, "the company login is not valid: " + strings.TrimPrefix(err.Error(), access.ErrNotAuthorized.Error()+": "), http.StatusUnauthorized
	case err != nil:
		return by, "the company login cannot be checked, because the node cannot fetch its keys: see shoal health", http.StatusServiceUnavailable
	}
	role := g.jwt.roleOf(who.Groups)
	if role == 0 {
		return by, fmt.Sprintf("the company login gives %q no role: the roles of http-jwt name none of its groups %.200q", access.Logged(who.Username), who.Groups[:min(len(who.Groups), 10)]), http.StatusForbidden
	}
	return Token{Name: who.Username, Role: role, secret: jwtMark}, "", http.StatusOK
}
