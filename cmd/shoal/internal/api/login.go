package api

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"net/http"
	"net/netip"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/users"
)

// Logins lets the cluster's users with a role use the API. The methods of users.Service say what each does.
type Logins interface {
	LogIn(ctx context.Context, c *access.Credentials, stay bool) (users.APILogin, error)
	Identify(ctx context.Context, token string) (users.APILogin, error)
	LogOut(ctx context.Context, token string) error
	NamespaceOfTenant(ctx context.Context, name string) (*topic.Namespace, error)
}

const (
	loginPath     = "/api/v1/login"
	maxLoginBytes = 16 << 10
)

var loginEndpoints = []endpoint{
	get(loginPath, func(r *request) (caller, error) { return callerOf(r.token), nil }).forAllLogins(),
	postWithLimit(loginPath, maxLoginBytes, logIn).withRole(anybody),
	postWithLimit("/api/v1/logout", maxLoginBytes, logOut).withRole(View).forAllLogins(),
}

// caller is the sender of a request.
type caller struct {
	// Name is that of the user or token, as in the audit log.
	Name string `json:"name"`
	Role string `json:"role" jsonschema:"enum=view,enum=read,enum=operate,enum=admin"`
	// IsUser: a user of the cluster has logged in.
	IsUser bool `json:"is_user,omitempty"`
	// IsJWT: the request had the token of a company login (http-jwt).
	IsJWT bool `json:"is_jwt,omitempty"`
	// Tenant is that of the user, who sees nothing else.
	Tenant string `json:"tenant,omitempty"`
}

func callerOf(t Token) caller {
	return caller{t.Name, t.Role.String(), t.isUser(), t.isJWT(), t.namespace.Name()}
}

// loginRequest has the credentials of a user of the cluster.
type loginRequest struct {
	User     string `json:"user"`
	Password string `json:"password"`
	// Stay: the login does not end after 14 hours.
	Stay bool `json:"stay,omitempty"`
}

// newLogin is the answer to a login.
type newLogin struct {
	// Token works at every node, like one of http-token-file.
	Token string `json:"token"`
	Role  string `json:"role" jsonschema:"enum=view,enum=read,enum=operate,enum=admin"`
	// Expires is missing for a login that stays.
	Expires time.Time `json:"expires,omitzero"`
}

// wrongPassword is the reason in the log for every refused login. deploy/fail2ban reads it.
const wrongPassword = "wrong password"

func logIn(r *request, b loginRequest) (newLogin, error) {
	g := r.guard
	from, _ := netip.ParseAddrPort(g.sender(r.Request)) // all other senders count as one
	c := &access.Credentials{
		HasUsername: true, Username: b.User, HasPassword: true, Password: []byte(b.Password), Peer: &access.Peer{Remote: net.TCPAddrFromAddrPort(from)},
	}
	login, err := r.backend.Logins.LogIn(r.Context(), c, b.Stay)
	if errors.Is(err, access.ErrBanned) {
		g.logRefusedLogin(r.Request, "banned address", "user", access.LoggedName(b.User))
		return newLogin{}, &Refusal{http.StatusForbidden, "this address is banned: see shoal ban list"}
	}
	if refused, ok := errors.AsType[*users.TooManyGuesses](err); ok {
		g.logRefusedLogin(r.Request, "too many logins", "user", access.LoggedName(b.User), "error", err)
		return newLogin{}, &Refusal{http.StatusTooManyRequests, fmt.Sprintf("too many attempts to log in: try again in %.0f s", math.Ceil(refused.Wait.Seconds()))}
	}
	if errors.Is(err, users.ErrNoLogin) {
		g.logRefusedLogin(r.Request, wrongPassword, "user", access.LoggedName(b.User), "error", err)
		return newLogin{}, &Refusal{http.StatusUnauthorized, fmt.Sprintf("the user name or password is wrong, the password has fewer than %d characters, or the user has no role", users.MinRolePassword)}
	}
	if err != nil {
		return newLogin{}, err
	}
	r.token = tokenOf(login)
	r.logChange(nil, "stay", b.Stay)
	return newLogin{login.Token, r.token.Role.String(), login.Expires}, nil
}

// logRefusedLogin logs a refused login, also in the audit log. Anybody can cause such lines, so they are limited.
func (g *guard) logRefusedLogin(r *http.Request, why string, more ...any) {
	if others, ok := g.mayLogRefusal(r, why); ok {
		args := append([]any{"request", r.Method + " " + loginPath, "remote", g.sender(r), "reason", why, "others", others}, more...)
		g.log.Info("request refused", args...)
		if g.audit != nil {
			g.audit.Info("request refused", args...)
		}
	}
}

// logoutRequest is empty: the token of the request names the login.
type logoutRequest struct{}

func logOut(r *request, _ logoutRequest) (caller, error) {
	if r.token.isJWT() {
		return caller{}, &Refusal{http.StatusBadRequest, "a company login ends at its proxy"}
	}
	if !r.token.isUser() {
		return caller{}, &Refusal{http.StatusBadRequest, "only the login of a user can end: to revoke another token, remove it from http-token-file"}
	}
	err := r.backend.Logins.LogOut(r.Context(), r.token.secret)
	r.logChange(err)
	return callerOf(r.token), err
}

// tokenOf gives a role that this version does not know no rights. A tenant's user has at most Read.
func tokenOf(l users.APILogin) Token {
	role, _ := parseRole(l.Role)
	if l.Namespace != nil && role.includes(Read) {
		role = Read
	}
	return Token{Name: l.User, Role: role, secret: l.Token, namespace: l.Namespace}
}

// identifyUser is identify for the token of a login. A node that cannot tell answers 503, so that the console keeps the token.
func (g *guard) identifyUser(ctx context.Context, token string) (by Token, why string, status int) {
	backend, phase := g.backend()
	if backend == nil {
		return by, phase, http.StatusServiceUnavailable
	}
	login, err := backend.Logins.Identify(ctx, token)
	switch {
	case errors.Is(err, users.ErrNoLogin):
		return by, "the login has ended: log in again", http.StatusUnauthorized
	case err != nil:
		return by, "the login cannot be checked: " + err.Error(), http.StatusServiceUnavailable
	}
	return tokenOf(login), "", http.StatusOK
}
