package e2e

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
)

// loginProxy acts like oauth2-proxy with a provider whose refresh brings no new token: it passes one on until its session ends.
type loginProxy struct {
	node http.Handler

	mu     sync.Mutex
	token  string // of the session; "" for none
	next   string // what the provider issues; "" if it shows its form
	logins int
}

func (l *loginProxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	l.mu.Lock()
	isPage := r.URL.Path == "/" || r.URL.Path == "/console/"
	if r.URL.Path == "/oauth2/sign_out" {
		l.token = ""
	} else if l.token == "" && isPage {
		l.token, l.logins = l.next, l.logins+1
	}
	token := l.token
	l.mu.Unlock()
	switch {
	case r.URL.Path == "/oauth2/sign_out":
		http.Redirect(w, r, "/", http.StatusFound)
	case token != "":
		r.Header.Set("Authorization", "Bearer "+token)
		l.node.ServeHTTP(w, r)
	case isPage:
		_, _ = w.Write([]byte("<h1>The company's form</h1>"))
	default:
		w.WriteHeader(http.StatusUnauthorized)
	}
}

// set replaces the tokens, and returns how many logins there were.
func (l *loginProxy) set(token, next string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.token, l.next = token, next
	return l.logins
}

// TestConsoleCompanyLogin: an expired company login leads to a new one and back to the same view, without a loop if that has
// expired too. A person can log out, also one without a role.
func TestConsoleCompanyLogin(t *testing.T) {
	skipIfShort(t)
	secret := strings.Repeat("s", 32)
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.HS256, Key: []byte(secret)}, nil)
	must(t, err)
	token := func(name, group string, life time.Duration) string {
		text, err := jwt.Signed(signer).Claims(map[string]any{"iss": "company", "aud": "console", "sub": name, "groups": group, "exp": time.Now().Add(life).Unix()}).Serialize()
		must(t, err)
		return text
	}
	c := newCluster(t, 1, 1)
	n := c.nodes[0]
	n.configure(`{http-jwt: {algorithms: [HS256], secret-file: "` + scratchFile(t, "secret", secret) + `", issuer: company, audience: console, roles: {staff: read}}}`)
	c.serve()
	expired := token("ann", "staff", -time.Hour)
	proxy := &loginProxy{node: httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: n.http}), next: token("ann", "staff", time.Hour)}
	front := httptest.NewServer(proxy)
	t.Cleanup(front.Close)

	p := openConsole(t, front.Listener.Addr().String())
	p.visit("#/cluster")
	p.shows(".foot", "ann, role read")
	proxy.set(expired, token("ann-again", "staff", time.Hour))
	p.shows(".foot", "ann-again, role read")
	p.shows("h1", "Cluster")

	before := proxy.set(expired, expired)
	p.do("Page.reload", nil, nil)
	p.shows("main", "The company login has expired")
	if logins := proxy.set(expired, token("bob", "sales", time.Hour)) - before; logins != 1 {
		t.Errorf("%d logins", logins)
	}
	p.click("New company login")
	p.shows("main", `gives "bob" no role`)
	proxy.set(expired, token("ann", "staff", time.Hour))
	p.click("New company login")
	p.shows(".foot", "ann, role read")

	proxy.set(token("ann", "staff", time.Hour), "")
	p.click("Log out")
	p.shows("h1", "The company's form")
}
