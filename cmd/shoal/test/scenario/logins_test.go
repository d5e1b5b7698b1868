package scenario_test

import (
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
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

func writeUsers(path string, users ...string) {
	must(os.WriteFile(path, []byte(servertest.UsersFile(users...)), 0o600))
}

func withPasswordAndWill(user, password string) mqtttest.Option {
	return func(p *packet.Connect) {
		p.ClientID, p.HasUsername, p.Username, p.HasPassword, p.Password = user, true, user, true, []byte(password)
		p.Will = &packet.Will{Topic: "will", Payload: []byte(user), QoS: 1}
	}
}

// TestRemovedUserIsDisconnected: with SIGHUP and without, and no Will is published for it.
func TestRemovedUserIsDisconnected(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "passwords")
		writeUsers(file, "watcher", "ann", "bob", "cy")
		p := startNode(t, "--password-file="+file)
		connect := func(user string, expiry uint32) *mqtttest.Client {
			c := p.Dial(packet.V5)
			c.Connect(withPasswordAndWill(user, "secret"), mqtttest.Expiry(expiry))
			return c
		}
		watcher, ann, bob, cy := connect("watcher", 0), connect("ann", 0), connect("bob", 600), connect("cy", 0)
		watcher.Subscribe("will", 0)
		writeUsers(file, "watcher", "ann", "cy")
		p.Reload()
		bob.ExpectDisconnect(packet.CodeAdministrativeAction)
		writeUsers(file, "watcher", "cy")
		ann.ExpectDisconnect(packet.CodeAdministrativeAction)
		cy.ExpectNothing()
		cy.Close()
		watcher.ExpectPublish("will", "cy")
		watcher.ExpectNothing()
	})
}

// fail2banFilter returns the expressions of the filter in deploy. The first group of each is the address.
func fail2banFilter() (all []*regexp.Regexp) {
	text := strings.ReplaceAll(string(mustRead("../../../../deploy/fail2ban/filter.d/shoal.conf")), "%%", "%")
	for _, m := range regexp.MustCompile(`(?m)^(_\w+) = `).FindAllStringSubmatch(text, -1) {
		value := regexp.MustCompile(`(?m)^` + m[1] + ` = (.*)`).FindStringSubmatch(text)[1]
		text = strings.ReplaceAll(text, "%("+m[1]+")s", value)
	}
	for line := range strings.Lines(regexp.MustCompile(`(?s)failregex = (.*?)\n\n`).FindStringSubmatch(text)[1]) {
		all = append(all, regexp.MustCompile(strings.ReplaceAll(strings.TrimSpace(line), "<ADDR>", `([0-9a-f.:]+)`)))
	}
	return all
}

// TestFail2ban: the filter finds each failed login with the client's address, and no address that a
// client has only put into its name.
func TestFail2ban(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		const tries = 20
		forged := []string{
			`x remote=203.0.113.9:1 listener=x`, `" remote=203.0.113.9:1 listener=x`, `\" remote=203.0.113.9:1 reason="wrong token"`,
			`","remote":{"IP":"203.0.113.9"}`, "\ntime=2026-01-01T00:00:00Z level=INFO msg=\"login refused\" remote=203.0.113.9:1 listener=x\n",
		}
		for _, format := range []string{"text", "json"} {
			proxy, _, _ := net.SplitHostPort(worldtest.Host(0).Addr(0))
			config := tempFile(t, "listeners: [{name: proxied, addr: '127.0.0.1:2001', proxy-protocol-from: ["+proxy+"]}]")
			p := startNode(t, "--config="+config, "--mqtt-addr=off", "--log-format="+format, passwordFlag(t, "ann"), "--http-token-file="+tempFile(t, "0123456789abcdef"))
			want := map[string]int{"192.0.2.1": tries, "2001:db8::1": tries, "2001:db8::2": tries, proxy: tries}
			for i := range tries {
				name := forged[i%len(forged)]
				for _, from := range []string{"TCP4 192.0.2.1 127.0.0.1", "TCP6 2001:db8::1 ::1", "TCP6 2001:db8::2 ::1"} {
					nc, err := overTCP.Dial(p.Context(), p.MQTTAddr())
					if err != nil {
						t.Fatal(err)
					}
					fmt.Fprintf(nc, "PROXY %s 4000 1883\r\n", from)
					if ack := mqtttest.Over(t, nc, packet.V5).TryConnect(withPasswordAndWill(name, "wrong")); ack.Code != packet.CodeBadUserNameOrPassword {
						t.Fatalf("CONNACK %s", ack.Code)
					}
				}
				p.Get("/api/v1/status") // without a token, as the console asks at first
				r, _ := http.NewRequest(http.MethodGet, "http://"+p.HTTPAddr()+"/api/v1/status", nil)
				r.Header.Set("Authorization", "Bearer wrong")
				response, err := httpClient(p).Do(r)
				if err != nil {
					t.Fatal(err)
				}
				response.Body.Close()
			}
			eventually(t, "all lines", func() bool { return strings.Count(p.Log.String(), `"wrong token"`) >= tries })
			filter := fail2banFilter()
			for _, prefix := range []string{"", "host shoal[7]: "} { // as fail2ban gets lines from journald
				got := map[string]int{}
				for line := range strings.Lines(p.Log.String()) {
					for _, e := range filter {
						if m := e.FindStringSubmatch(prefix + line); m != nil {
							got[m[1]]++
						}
					}
				}
				if !maps.Equal(got, want) {
					t.Errorf("found %v, want %v in\n%s", got, want, &p.Log)
				}
			}
		}
	})
}

// TestTokenEnds: the end of the token, with its leeway of five seconds, is the end of the connection.
func TestTokenEnds(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		const secret = "0123456789abcdef0123456789abcdef"
		p := startNode(t, "--config="+tempFile(t, "authentication: {jwt: {algorithms: HS256, secret-file: "+tempFile(t, secret)+"}}"))
		c, began := p.Dial(packet.V5), time.Now()
		c.Connect(asUser("ann", signToken(secret, "ann", 10*time.Second)))
		c.ExpectDisconnect(packet.CodeNotAuthorized)
		if lasted := time.Since(began); lasted < 14*time.Second || lasted > 17*time.Second {
			t.Errorf("the connection has lasted for %v", lasted)
		}
	})
}

// signToken returns a JSON Web Token for a user that expires after a while.
func signToken(secret, user string, left time.Duration) string {
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.HS256, Key: []byte(secret)}, nil)
	must(err)
	token, err := jwt.Signed(signer).Claims(jwt.Claims{Subject: user, Expiry: jwt.NewNumericDate(time.Now().Add(left))}).Serialize()
	must(err)
	return token
}
