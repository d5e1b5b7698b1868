package admission

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/packet"
)

func slogDiscard() *slog.Logger { return slog.New(slog.NewTextHandler(io.Discard, nil)) }

// serves is a cluster that serves all clients.
func serves() bool { return true }

// TestLoginFailed: failed logins ban their address, but not when the Authenticator itself
// failed.
func TestLoginFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		c := Config{FailedLogins: BanRule{Events: 2}}.WithDefaults()
		a := New(&c, slog.New(slog.NewTextHandler(&log, nil)))
		from, other := peer("10.0.0.1"), peer("10.0.0.2")
		for range 10 {
			a.LoginFailed(&access.Credentials{Peer: other}, errors.New("no answer"))
		}
		for range 3 {
			if err := a.AdmitAddress(from.Remote, serves); err != nil {
				t.Fatal(err)
			}
			a.LoginFailed(&access.Credentials{Peer: from}, access.ErrBadCredentials)
		}
		if a.AdmitAddress(from.Remote, serves) != ErrBannedAddress || a.AdmitAddress(other.Remote, serves) != nil {
			t.Error("the address with three failed logins is banned, and no other")
		}
		if a.AdmitAddress(&net.UnixAddr{Name: "x"}, serves) != nil {
			t.Error("a socket is banned")
		}
		if n := strings.Count(log.String(), "\n"); n != 4 { // three refusals, and the ban
			t.Errorf("%d lines:\n%s", n, &log)
		}
		if a.Logins()[loginBadCredentials].Load() != 3 || a.Logins()[loginUnavailable].Load() != 10 || a.Hits()[LimitFailedLogins].Load() != 1 {
			t.Error("not counted")
		}
		time.Sleep(5 * time.Minute)
		if err := a.AdmitAddress(from.Remote, serves); err != nil {
			t.Errorf("after the ban: %v", err)
		}
	})
}

// TestRefusal: a client learns what it did wrong, and nothing of what is wrong here.
func TestRefusal(t *testing.T) {
	a, _ := newControl(Config{})
	if e := a.Refusal(peer("10.0.0.1"), access.ErrBanned); e.Code != packet.CodeBanned || e.Reason != "banned" {
		t.Errorf("%+v", e)
	}
	if e := a.Refusal(peer("10.0.0.1"), errors.New("secret")); e.Code != packet.CodeServerUnavailable || strings.Contains(e.Reason, "secret") {
		t.Errorf("%+v", e)
	}
}

// answer is an Authenticator with one answer.
type answer struct {
	who *access.Identity
	err error
}

func (a answer) Authenticate(context.Context, *access.Credentials) (*access.Identity, error) {
	return a.who, a.err
}

func TestPolicyAuthenticate(t *testing.T) {
	over, cancel := context.WithCancel(t.Context())
	cancel()
	anonymous := &access.Credentials{Peer: &access.Peer{}}
	named := &access.Credentials{Peer: &access.Peer{}, HasUsername: true, Username: "u"}
	certified := &access.Credentials{Peer: &access.Peer{CommonName: "c"}}
	for name, c := range map[string]struct {
		p    Policy
		ctx  context.Context
		c    *access.Credentials
		user string // empty for an anonymous client
		err  error
	}{
		"nobody decides, all may come":             {Policy{AllowAnonymous: true}, t.Context(), named, "", nil},
		"nobody decides, nobody may come":          {Policy{}, t.Context(), named, "", access.ErrNotAuthorized},
		"anonymous, and may be":                    {Policy{AllowAnonymous: true, Authenticator: answer{err: access.ErrBanned}}, t.Context(), anonymous, "", nil},
		"anonymous, and may not":                   {Policy{Authenticator: answer{err: access.ErrBadCredentials}}, t.Context(), anonymous, "", access.ErrBadCredentials},
		"a certificate is asked about":             {Policy{AllowAnonymous: true, Authenticator: answer{err: access.ErrBanned}}, t.Context(), certified, "", access.ErrBanned},
		"a certificate that nobody knows":          {Policy{AllowAnonymous: true, Authenticator: answer{err: access.ErrAnonymous}}, t.Context(), certified, "", nil},
		"the same, and nobody anonymous may come":  {Policy{Authenticator: answer{err: access.ErrAnonymous}}, t.Context(), certified, "", access.ErrNotAuthorized},
		"no Identity stands for the User Name":     {Policy{Authenticator: answer{}}, t.Context(), named, "u", nil},
		"an Identity":                              {Policy{Authenticator: answer{who: &access.Identity{Username: "v"}}}, t.Context(), named, "v", nil},
		"an answer that comes too late is refused": {Policy{Authenticator: answer{}}, over, named, "", context.Canceled},
	} {
		who, err := c.p.Authenticate(c.ctx, c.c)
		if !errors.Is(err, c.err) || err == nil && (who == nil) != (c.user == "") || err == nil && who != nil && who.Username != c.user {
			t.Errorf("%s: %+v, %v", name, who, err)
		}
	}
}

// TestPolicyPermissions: rights that came with an identity are never ignored.
func TestPolicyPermissions(t *testing.T) {
	p := Policy{}
	if may, err := p.Permissions(&access.Client{}); may != nil || err != nil {
		t.Errorf("%v, %v without an Authorizer", may, err)
	}
	if _, err := p.Permissions(&access.Client{Identity: &access.Identity{Grants: []access.Grant{}}}); err == nil {
		t.Error("grants, and nobody who holds the client to them")
	}
}

func TestThrottle(t *testing.T) {
	var l Throttle
	now := time.Unix(1000, 0)
	for _, step := range []struct {
		after  time.Duration
		others uint64
		ok     bool
	}{{0, 0, true}, {0, 0, false}, {logInterval - 1, 0, false}, {1, 2, true}, {logInterval, 0, true}, {-time.Minute, 0, true}, {0, 0, false}} {
		now = now.Add(step.after)
		if others, ok := l.Allow(now); others != step.others || ok != step.ok {
			t.Errorf("%+v: %d, %v", step, others, ok)
		}
	}
}
