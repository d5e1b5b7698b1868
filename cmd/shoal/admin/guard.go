package admin

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/admission"
)

// guard decides which requests are allowed. It logs refused requests and changes. It is safe
// for concurrent use.
type guard struct {
	log *slog.Logger
	// audit gets all changes, whatever the level of log; nil for none.
	audit    *slog.Logger
	tokens   func() []Token // nil for none
	refusals refusals
	guesses  admission.FailureThrottle // of wrong tokens
	denials  denials
	crowd    crowd
}

// allowed passes on requests of those who have at least the role needs.
func (g *guard) allowed(needs Role, next func(w http.ResponseWriter, r *http.Request, by Token)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		by, why, status := g.identify(r)
		if status == http.StatusUnauthorized {
			w.Header().Set("WWW-Authenticate", "Bearer")
		}
		if status == http.StatusOK && needs > View && g.tokens == nil && ofOtherPage(r) {
			why, status = "web pages of other origins may not ask for this", http.StatusForbidden
		}
		if status != http.StatusOK {
			g.refuse(w, r, why, status)
			return
		}
		g.crowd.know(r)
		if err := by.may(needs); err != nil {
			if needs > View {
				if others, ok := g.denials.mayLog(time.Now()); ok {
					var more []any
					if others > 0 {
						more = []any{"others", others}
					}
					g.record(r, by, err, more...)
				}
			}
			problem(w, err.Error(), http.StatusForbidden)
			return
		}
		next(w, r, by)
	}
}

// identify returns the token of a request. If there are no tokens, a request that arrives over
// loopback may do everything. If the request must be refused, status is not 200, and why is the
// reason.
func (g *guard) identify(r *http.Request) (by Token, why string, status int) {
	if g.tokens == nil {
		if !overLoopback(r) {
			return by, "the API answers only over loopback: http-token-file opens it to those who know a token", http.StatusForbidden
		}
		return Token{Name: "loopback", Role: Admin}, "", http.StatusOK
	}
	given, bearer := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	if !bearer {
		return by, "no token: want one of http-token-file (Authorization: Bearer), also over loopback", http.StatusUnauthorized
	}
	by, err := find(g.tokens(), given)
	if err != nil {
		return by, err.Error(), http.StatusUnauthorized
	}
	return by, "", http.StatusOK
}

// ofOtherPage reports whether a web page of another origin has sent a request. Such a page cannot read
// the answer, but some answers cost the cluster much.
func ofOtherPage(r *http.Request) bool {
	site := r.Header.Get("Sec-Fetch-Site")
	return site == "cross-site" || site == "same-site"
}

// may returns an error if a role is not enough for a request.
func (t *Token) may(needs Role) error {
	if t.Role < needs {
		return &Refusal{http.StatusForbidden, fmt.Sprintf("%s has the role %s, and this needs %s", t.Name, t.Role, needs)}
	}
	return nil
}

func overLoopback(r *http.Request) bool {
	local, _ := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	return local != nil && loopback(local.String()) && loopback(r.RemoteAddr) && loopback(r.Host)
}

// loopback reports whether addr, a host or host:port, is a loopback address.
func loopback(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		host = strings.Trim(addr, "[]")
	}
	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback()
}

// refuse answers a request that is not allowed, and logs it.
func (g *guard) refuse(w http.ResponseWriter, r *http.Request, why string, status int) {
	if others, ok := g.mayLogRefusal(r, why); ok { // deploy/fail2ban reads this line
		what := r.Method + " " + r.URL.Path
		g.log.Info("request refused", "request", what[:min(len(what), maxLogged)], "remote", r.RemoteAddr, "reason", why, "others", others)
	}
	problem(w, why, status)
}

func (g *guard) mayLogRefusal(r *http.Request, why string) (others int, ok bool) {
	if why != errWrongToken.Error() {
		return g.refusals.mayLog(time.Now())
	}
	skipped, ok := g.guesses.Allow(r.RemoteAddr, time.Now())
	return int(skipped), ok
}

// record logs a request that was to change something: its sender, whose token it had, and the
// result.
func (g *guard) record(r *http.Request, by Token, err error, args ...any) {
	asked := r.Method + " " + r.URL.Path
	args = append([]any{"request", asked[:min(len(asked), maxLogged)], "remote", r.RemoteAddr, "by", by.Name, "role", by.Role.String()}, args...)
	what := "operator's request carried out"
	if err != nil {
		what = "operator's request failed"
		args = append(args, "error", err)
	}
	g.log.Info(what, args...)
	if g.audit != nil {
		g.audit.Info(what, args...)
	}
}

const (
	maxLogged = 100
	// refusalsEvery is the minimum time between two log lines about refused requests.
	refusalsEvery = time.Second
	// denialsAtOnce is how many requests without the role that they need are recorded in denialsEvery.
	denialsAtOnce = 100
	denialsEvery  = time.Minute
)

// refusals limits the log lines about refused requests, because a client may repeat them.
// Safe for concurrent use.
type refusals struct {
	mu     sync.Mutex
	last   time.Time // of the last line
	others int       // refused since then
}

// mayLog reports whether a refusal may be logged, and how many were not logged since the last
// one.
func (r *refusals) mayLog(now time.Time) (others int, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now.Sub(r.last) < refusalsEvery {
		r.others++
		return 0, false
	}
	others = r.others
	r.last, r.others = now, 0
	return others, true
}

// denials limits the records of requests by known tokens that lack the role: who may only look could
// fill the disk with them. Safe for concurrent use.
type denials struct {
	mu     sync.Mutex
	begun  time.Time
	logged int // since begun
	others int // not logged
}

// mayLog is like that of refusals.
func (d *denials) mayLog(now time.Time) (others int, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if now.Sub(d.begun) >= denialsEvery {
		d.begun, d.logged = now, 0
	}
	if d.logged >= denialsAtOnce {
		d.others++
		return 0, false
	}
	d.logged++
	others, d.others = d.others, 0
	return others, true
}

// errorLog writes the log lines of http.Server to log.
type errorLog struct{ log *slog.Logger }

func (e errorLog) Write(line []byte) (int, error) {
	level := slog.LevelError
	if bytes.Contains(line, []byte("TLS handshake error")) { // any client can cause them
		level = slog.LevelDebug
	}
	e.log.Log(context.Background(), level, string(bytes.TrimSpace(line)))
	return len(line), nil
}
