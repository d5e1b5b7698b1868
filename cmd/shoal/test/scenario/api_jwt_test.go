package scenario_test

import (
	"crypto/ed25519"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// issuer is a company's identity provider.
type issuer struct{ key ed25519.PrivateKey }

func newIssuer(seed string) issuer {
	return issuer{ed25519.NewKeyFromSeed(fmt.Appendf(nil, "%32s", seed))}
}

func (i issuer) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	_ = json.NewEncoder(w).Encode(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: i.key.Public()}}})
}

// token returns one for ann, which is valid for a minute. changes are pairs of a claim and its value.
func (i issuer) token(changes ...any) string {
	claims := map[string]any{"iss": "company", "aud": "console", "email": "ann@example.com", "sub": "17", "groups": []string{"staff", "ops"}, "exp": time.Now().Unix() + 60}
	for ; len(changes) > 0; changes = changes[2:] {
		claims[changes[0].(string)] = changes[1]
	}
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.EdDSA, Key: i.key}, nil)
	must(err)
	text, err := jwt.Signed(signer).Claims(claims).Serialize()
	must(err)
	return text
}

func companyLogin(t *testing.T, more string) string {
	return "--config=" + tempFile(t, fmt.Sprintf(`
http-jwt:
  algorithms: [EdDSA]
  jwks-url: http://%s/keys
  issuer: company
  audience: console
  username-claim: email
  roles: {staff: view, analysts: read, ops: operate}
%s`, backEndHost.Addr(80), more))
}

// expectAnswer sends a request such as "GET login" with pairs of headers and their values.
func expectAnswer(t *testing.T, p *node, request string, status int, want string, headers ...string) {
	t.Helper()
	method, path, _ := strings.Cut(request, " ")
	r, err := http.NewRequest(method, fmt.Sprintf("http://127.0.0.1:%d/api/v1/%s", servertest.HTTPPort, path), strings.NewReader(`{"topic": "t"}`))
	must(err)
	r.Header.Set("Content-Type", "application/json")
	for ; len(headers) > 0; headers = headers[2:] {
		r.Header.Set(headers[0], headers[1])
	}
	answer, err := httpClient(p).Do(r)
	must(err)
	defer answer.Body.Close()
	if body, _ := io.ReadAll(answer.Body); answer.StatusCode != status || !strings.Contains(strings.Join(strings.Fields(string(body)), " "), want) {
		t.Errorf("%s: %d %s, want %d and %q", request, answer.StatusCode, body, status, want)
	}
}

// TestCompanyLogin: a person gets the highest role of their groups, and nobody else gets any. A page of another origin gains
// nothing from the header that the proxy adds.
func TestCompanyLogin(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		const fileToken, header = "a-token-of-the-file", "Authorization"
		company, audit := newIssuer("company"), filepath.Join(t.TempDir(), "audit")
		c := newCluster(t, 1, companyLogin(t, ""), "--http-audit-file="+audit, "--http-token-file="+tempFile(t, fileToken))
		p := c.Start().Process(0)
		bearer := func(changes ...any) string { return "Bearer " + company.token(changes...) }

		expectAnswer(t, p, "GET login", 503, "cannot fetch its keys", header, bearer())
		expectAnswer(t, p, "GET health", 200, "keys of http-jwt at "+backEndHost.Addr(80), header, "Bearer "+fileToken)
		serveOn(t, c, company)
		time.Sleep(30 * time.Second)

		expectAnswer(t, p, "GET login", 200, `operate`, header, bearer())
		expectAnswer(t, p, "POST publish", 200, "", header, bearer(), "Sec-Fetch-Site", "same-origin")
		if log := string(mustRead(audit)); !strings.Contains(log, `"by":"ann@example.com"`) || !strings.Contains(log, `"by_jwt":true`) {
			t.Errorf("audit log: %s", log)
		}
		expectAnswer(t, p, "POST publish", 403, "has the role read", header, bearer("groups", []string{"analysts", "staff"}))
		expectAnswer(t, p, "GET login", 403, "no role", header, bearer("groups", []string{"sales", "admin"}))
		for _, change := range [][]any{{"aud", "mqtt"}, {"iss", "other"}, {"exp", nil}, {"email", ""}} {
			expectAnswer(t, p, "GET login", 401, "not valid", header, bearer(change...))
		}
		expectAnswer(t, p, "GET login", 401, "the company login has expired", header, bearer("exp", time.Now().Unix()-60))
		expectAnswer(t, p, "GET login", 401, "cannot be verified", header, "Bearer "+newIssuer("forger").token())

		expectAnswer(t, p, "POST publish", 403, "cross-origin", header, bearer(), "Sec-Fetch-Site", "same-site")
		expectAnswer(t, p, "POST publish", 403, "cross-origin", header, bearer(), "Origin", "http://evil.example.com")
		expectAnswer(t, p, "GET trace?client=c", 403, "cross-origin", header, bearer(), "Sec-Fetch-Site", "cross-site")
		expectAnswer(t, p, "POST publish", 200, "", header, "Bearer "+fileToken, "Origin", "http://proxy.example.com")
	})
}

// TestCompanyLoginWithManyGroups: a colleague may be in as many groups as a directory allows. A refusal names the limit.
func TestCompanyLoginWithManyGroups(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		company := newIssuer("company")
		c := newCluster(t, 1, companyLogin(t, ""))
		serveOn(t, c, company)
		p := c.Start().Process(0)
		const short, long = "g%d", "CN=Group number %d,OU=Security Groups,OU=Plant,DC=corp,DC=example,DC=com"
		for _, tc := range []struct {
			name           string
			groups, status int
			want           string
		}{
			{short, 4096, 200, "view"}, {long, 1015, 200, "view"},
			{short, 4097, 401, "4097 groups: want at most 4096"}, {long, 3000, 401, "KiB: want at most 256 KiB"},
		} {
			groups := []string{"staff"}
			for i := range tc.groups - 1 {
				groups = append(groups, fmt.Sprintf(tc.name, i))
			}
			// oauth2-proxy sends the groups twice.
			expectAnswer(t, p, "GET login", tc.status, tc.want, "Authorization", "Bearer "+company.token("groups", groups), "X-Forwarded-Groups", strings.Join(groups, ","))
		}
		elsewhere := company.token("groups", nil, "_claim_names", map[string]string{"groups": "src1"})
		expectAnswer(t, p, "GET login", 401, "has left the claim groups out", "Authorization", "Bearer "+elsewhere)
	})
}

// TestCompanyLoginEndsLoopback: without a token file too, a request over loopback is nobody's.
func TestCompanyLoginEndsLoopback(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		company := newIssuer("company")
		c := newCluster(t, 1, companyLogin(t, "  header: X-Token"), "--http-allow-proxied")
		serveOn(t, c, company)
		p := c.Start().Process(0)
		expectAnswer(t, p, "GET status", 401, "no token")
		expectAnswer(t, p, "GET status", 401, "no token", "X-Forwarded-For", "192.0.2.1", "X-Token", "nonsense")
		expectAnswer(t, p, "GET login", 200, "ann@example.com", "X-Token", company.token(), "Authorization", "Basic YW5uOg==")
	})
}

// TestKeysOfTokensFail: health names the server, until it is back.
func TestKeysOfTokensFail(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		company := newIssuer("company")
		c := newCluster(t, 1, "--config="+tempFile(t, fmt.Sprintf("authentication:\n- jwt: {algorithms: [EdDSA], jwks-url: 'http://%s/keys?key=secret'}", backEndHost.Addr(80))))
		stack := c.Net.Stack(backEndHost)
		p := c.Start().Process(0)
		logIn := func() packet.Code {
			return p.Dial(packet.V5).TryConnect(mqtttest.ID("c"), func(p *packet.Connect) { p.HasPassword, p.Password = true, []byte(company.token()) }).Code
		}
		if code := logIn(); code != packet.CodeServerUnavailable {
			t.Fatal(code)
		}
		time.Sleep(15 * time.Second)
		if got := healthOf(p); !strings.Contains(got, "keys of tokens at "+backEndHost.Addr(80)) || !strings.Contains(got, "refused") || strings.Contains(got, "secret") {
			t.Errorf("health: %s", got)
		}
		stack.Kill()
		serveOn(t, c, company)
		time.Sleep(40 * time.Second)
		if got := healthOf(p); strings.Contains(got, "login_service_failing") || logIn() != packet.CodeSuccess {
			t.Errorf("health afterwards: %s", got)
		}
	})
}
