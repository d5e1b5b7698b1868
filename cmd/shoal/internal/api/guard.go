package api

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

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/cmd/shoal/internal/users"
)

// guard decides which requests are allowed. It logs refused requests and changes. It is safe
// for concurrent use.
type guard struct {
	log *slog.Logger
	// audit gets all changes, whatever the level of log; nil for none.
	audit        *slog.Logger
	tokens       func() []Token // nil for none
	jwt          *JWTLogin      // nil for none
	accounts     *LocalAccounts // nil if all may use loopback
	backend      func() (_ *Backend, phase string)
	allowProxied bool
	proxies      access.Proxies
	refusals     refusalThrottle
	wrongTokens  admission.FailureThrottle // limits the log lines about wrong tokens and passwords
	denials      denialThrottle
	conns        connLimiter
	reads        readSeries
}

// requireRole returns a handler that calls next if the request's token has at least the role needs. It refuses
// the users of tenants, unless admitsTenants.
func (g *guard) requireRole(needs Role, admitsTenants bool, next func(w http.ResponseWriter, r *http.Request, by Token)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if needs == anybody {
			next(w, r, Token{})
			return
		}
		g.jwt.offerLogout(w, r)
		by, why, status := g.identify(r)
		if status == http.StatusUnauthorized {
			w.Header().Set("WWW-Authenticate", "Bearer")
		}
		if status == http.StatusOK && needs != View && (g.tokens == nil || by.isJWT()) && isCrossOrigin(r) {
			why, status = "cross-origin requests are not allowed for this endpoint", http.StatusForbidden
		}
		if status != http.StatusOK {
			g.refuse(w, r, why, status)
			return
		}
		g.conns.markAuthenticated(r)
		err := by.checkRole(needs)
		if by.namespace != nil && !admitsTenants {
			err = errOperatorOnly
		}
		if err != nil {
			if needs != View {
				if others, ok := g.denials.mayLog(time.Now()); ok {
					var more []any
					if others > 0 {
						more = []any{"others", others}
					}
					g.logChange(r, by, err, more...)
				}
			}
			writeProblem(w, err.Error(), http.StatusForbidden)
			return
		}
		next(w, r, by)
	}
}

// loopbackToken stands for a request that needs no token.
var loopbackToken = Token{Name: "loopback", Role: Admin}

// identify returns the token of a request. Without a token file and a company login, a request that arrives over
// loopback may do everything, if LocalAccounts admits it. If the request must be refused, status is not 200, and why is the
// reason.
func (g *guard) identify(r *http.Request) (by Token, why string, status int) {
	given, bearer := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	if bearer && users.IsLoginToken(given) {
		return g.identifyUser(r.Context(), given)
	}
	if g.jwt != nil {
		return g.identifyBehindProxy(r)
	}
	if g.tokens == nil {
		if !isOverLoopback(r) {
			return by, "the API answers only over loopback, and only if Host names a loopback address: set http-token-file to allow other hosts", http.StatusForbidden
		}
		if header := forwardingHeader(r); header != "" && !g.allowProxied {
			return by, "the API answers only over loopback, and a proxy has forwarded this request (" + header +
				"): set http-token-file, or http-allow-proxied if the proxy checks who may use the API", http.StatusForbidden
		}
		if g.accounts != nil {
			return g.accounts.identify(r)
		}
		return loopbackToken, "", http.StatusOK
	}
	if !bearer {
		return by, "no token: want one of http-token-file (Authorization: Bearer), also over loopback", http.StatusUnauthorized
	}
	by, err := findToken(g.tokens(), given)
	if err != nil {
		return by, err.Error(), http.StatusUnauthorized
	}
	return by, "", http.StatusOK
}

// refuseCrossOrigin keeps web pages of other origins from changing anything: in an operator's browser they can reach
// loopback too.
func (g *guard) refuseCrossOrigin(next http.Handler) http.Handler {
	var protection http.CrossOriginProtection
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// Without TLS the check compares Origin with Host, which a proxy may have replaced.
		if (!g.needsPreflight(r) || isCrossOrigin(r)) && protection.Check(r) != nil {
			g.refuse(w, r, "cross-origin requests may not change anything", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// needsPreflight reports whether a request has credentials in a form that no page of another origin can send, because this
// server allows no preflight request.
func (g *guard) needsPreflight(r *http.Request) bool {
	given, bearer := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	if g.jwt != nil && !users.IsLoginToken(given) { // a proxy adds a JWT to the requests of any page
		_, bearer = g.fileToken(r)
	}
	return bearer && (g.tokens != nil || users.IsLoginToken(given)) || r.URL.Path == loginPath && r.Header.Get("Content-Type") == "application/json"
}

// isCrossOrigin reports whether a web page of another origin has sent a request. Such a page cannot read
// the answer, but some answers cost the cluster much.
func isCrossOrigin(r *http.Request) bool {
	site := r.Header.Get("Sec-Fetch-Site")
	return site == "cross-site" || site == "same-site"
}

// checkRole returns an error if the token's role is lower than needs.
func (t *Token) checkRole(needs Role) error {
	if !t.Role.includes(needs) {
		return &Refusal{http.StatusForbidden, fmt.Sprintf("%s has the role %s, and this needs %s", t.Name, t.Role, needs)}
	}
	return nil
}

func isOverLoopback(r *http.Request) bool {
	local, _ := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	return local != nil && isLoopback(local.String()) && isLoopback(r.RemoteAddr) && isLoopback(r.Host)
}

// isLoopback reports whether addr, a host or host:port, is a loopback address.
func isLoopback(addr string) bool {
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
		g.log.Info("request refused", "request", what[:min(len(what), maxLoggedRequestBytes)], "remote", g.sender(r), "reason", why, "others", others)
	}
	writeProblem(w, why, status)
}

func (g *guard) mayLogRefusal(r *http.Request, why string) (others int, ok bool) {
	if why != errWrongToken.Error() && why != wrongPassword {
		return g.refusals.mayLog(time.Now())
	}
	skipped, ok := g.wrongTokens.Allow(g.sender(r), time.Now())
	return int(skipped), ok
}

// logChange logs a request that was to change something: its sender, whose token it had, and the
// result.
func (g *guard) logChange(r *http.Request, by Token, err error, args ...any) {
	asked := r.Method + " " + r.URL.Path
	args = append([]any{"request", asked[:min(len(asked), maxLoggedRequestBytes)], "remote", g.sender(r), "by", by.Name, "role", by.Role.String()}, args...)
	if by.isUser() { // a token may have the same name
		args = append(args, "by_user", true)
	} else if by.isJWT() {
		args = append(args, "by_jwt", true)
	}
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
	maxLoggedRequestBytes = 100
	// refusalLogInterval is the minimum time between two log lines about refused requests.
	refusalLogInterval = time.Second
	// maxDenialLogs limits how many requests with too low a role are logged in each denialLogInterval.
	maxDenialLogs     = 100
	denialLogInterval = time.Minute
)

// refusalThrottle limits the log lines about refused requests, because a client may repeat them.
// Safe for concurrent use.
type refusalThrottle struct {
	mu         sync.Mutex
	last       time.Time // when the last line was logged
	suppressed int       // refused since then
}

// mayLog reports whether a refusal may be logged, and how many were not logged since the last
// one.
func (r *refusalThrottle) mayLog(now time.Time) (others int, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now.Sub(r.last) < refusalLogInterval {
		r.suppressed++
		return 0, false
	}
	others = r.suppressed
	r.last, r.suppressed = now, 0
	return others, true
}

// denialThrottle limits the log lines about valid tokens with too low a role. Otherwise a user with the
// role View could fill the disk. Safe for concurrent use.
type denialThrottle struct {
	mu            sync.Mutex
	intervalStart time.Time
	logged        int // lines logged since intervalStart
	suppressed    int // not logged
}

// mayLog reports whether a denial may be logged, and how many were not logged since the last one.
func (d *denialThrottle) mayLog(now time.Time) (others int, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if now.Sub(d.intervalStart) >= denialLogInterval {
		d.intervalStart, d.logged = now, 0
	}
	if d.logged >= maxDenialLogs {
		d.suppressed++
		return 0, false
	}
	d.logged++
	others, d.suppressed = d.suppressed, 0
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
