package api

import (
	"context"
	"log/slog"
	"net/http"
	"slices"
	"testing"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/users"
)

const loginToken = "shoal-login.ZXZl.secret"

// oneLogin admits everybody as a user with the role read.
type oneLogin struct{ Logins }

func (l oneLogin) LogIn(ctx context.Context, _ *access.Credentials, _ bool) (users.APILogin, error) {
	return l.Identify(ctx, loginToken)
}
func (oneLogin) LogOut(context.Context, string) error { return nil }
func (oneLogin) Identify(_ context.Context, token string) (users.APILogin, error) {
	if token != loginToken {
		return users.APILogin{}, users.ErrNoLogin
	}
	return users.APILogin{User: "eve", Role: "read", Token: token}, nil
}

func TestUsersHaveTheRolesOfTheAPI(t *testing.T) {
	if !slices.EqualFunc(roles, types.Roles, func(r Role, name string) bool { return r.String() == name }) {
		t.Errorf("the API has %v, users have %v", roles, types.Roles)
	}
}

// TestLoginWithoutTokenFile: a login also works through a proxy, and gives its own role, not that of loopback. Pages of other
// origins cannot log in. A node that starts does not end a login.
func TestLoginWithoutTokenFile(t *testing.T) {
	s := New(Config{Log: slog.New(slog.DiscardHandler)})
	url := start(t, s)
	expect := func(want int, method, path string, header ...string) {
		t.Helper()
		if got, text := do(t, method, url+"/api/v1/"+path, "{}", header...); got != want {
			t.Errorf("%s %s with %q: %d %s, want %d", method, path, header, got, text, want)
		}
	}
	const bearer, proxied = "Bearer " + loginToken, "X-Forwarded-For"
	expect(http.StatusServiceUnavailable, "GET", "login", "Authorization", bearer)
	s.Attach(Backend{Logins: oneLogin{}})
	expect(http.StatusForbidden, "GET", "login", proxied, "192.0.2.1")
	expect(http.StatusOK, "GET", "login", proxied, "192.0.2.1", "Authorization", bearer)
	expect(http.StatusUnauthorized, "GET", "login", "Authorization", bearer+"x")
	expect(http.StatusForbidden, "POST", "publish", "Authorization", bearer)
	expect(http.StatusBadRequest, "POST", "logout")

	const origin = "http://console.example" // the proxy has replaced Host
	expect(http.StatusOK, "POST", "login", "Origin", origin, "Content-Type", "application/json")
	expect(http.StatusOK, "POST", "logout", "Origin", origin, "Authorization", bearer)
	expect(http.StatusForbidden, "POST", "login", "Origin", origin, "Content-Type", "text/plain")
	expect(http.StatusForbidden, "POST", "login", "Sec-Fetch-Site", "cross-site", "Content-Type", "application/json")
	expect(http.StatusForbidden, "POST", "publish", "Origin", origin, "Content-Type", "application/json")
}
