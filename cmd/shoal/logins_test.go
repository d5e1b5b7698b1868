package main

import (
	"crypto/sha512"
	"encoding/base64"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/shoalmq/shoal/broker/mqtttest"
	"github.com/shoalmq/shoal/broker/packet"
)

// writeUsers writes a password file in which each user has the password x.
func writeUsers(t *testing.T, path string, users ...string) {
	t.Helper()
	var text string
	for _, user := range users {
		sum := sha512.Sum512([]byte("xa"))
		text += user + ":$6$YQ==$" + base64.StdEncoding.EncodeToString(sum[:]) + "\n"
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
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
	t.Parallel()
	file := filepath.Join(t.TempDir(), "passwords")
	writeUsers(t, file, "watcher", "ann", "bob", "cy")
	p := startNode(t, t.TempDir(), "--password-file="+file)
	connect := func(user string, expiry uint32) *mqtttest.Client {
		c := mqtttest.DialTest(t, "127.0.0.1:"+p.mqtt, packet.V5)
		c.Connect(withPasswordAndWill(user, "x"), mqtttest.Expiry(expiry))
		return c
	}
	watcher, ann, bob, cy := connect("watcher", 0), connect("ann", 0), connect("bob", 600), connect("cy", 0)
	watcher.Subscribe("will", 0)
	writeUsers(t, file, "watcher", "ann", "cy")
	if err := p.Process.Signal(syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	bob.ExpectDisconnect(packet.CodeAdministrativeAction)
	writeUsers(t, file, "watcher", "cy")
	ann.ExpectDisconnect(packet.CodeAdministrativeAction)
	cy.ExpectNothing()
	cy.Close()
	watcher.ExpectPublish("will", "cy")
	watcher.ExpectNothing()
}

// fail2banFilter returns the expressions of the filter in deploy. The first group of each is the address.
func fail2banFilter(t *testing.T) (all []*regexp.Regexp) {
	text := strings.ReplaceAll(string(read(t, "../../deploy/fail2ban/filter.d/shoal.conf")), "%%", "%")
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
	const tries = 20
	forged := []string{
		`x remote=203.0.113.9:1 listener=x`, `" remote=203.0.113.9:1 listener=x`, `\" remote=203.0.113.9:1 reason="wrong token"`,
		`","remote":{"IP":"203.0.113.9"}`, "\ntime=2026-01-01T00:00:00Z level=INFO msg=\"login refused\" remote=203.0.113.9:1 listener=x\n",
	}
	for _, format := range []string{"text", "json"} {
		t.Run(format, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			passwords, tokens, config := filepath.Join(dir, "passwords"), filepath.Join(dir, "tokens"), filepath.Join(dir, "shoal.yaml")
			writeUsers(t, passwords, "ann")
			for path, text := range map[string]string{tokens: "0123456789abcdef", config: "listeners: [{name: proxied, addr: '127.0.0.1:0', proxy-protocol-from: [127.0.0.1]}]"} {
				if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			p := startListening(t, t.TempDir(), "--config="+config, "--mqtt-addr=off", "--log-format="+format, "--password-file="+passwords, "--http-token-file="+tokens)
			want := map[string]int{"192.0.2.1": tries, "2001:db8::1": tries, "2001:db8::2": tries, "127.0.0.1": tries}
			for i := range tries {
				name := forged[i%len(forged)]
				for _, from := range []string{"TCP4 192.0.2.1 127.0.0.1", "TCP6 2001:db8::1 ::1", "TCP6 2001:db8::2 ::1"} {
					nc, err := net.Dial("tcp", "127.0.0.1:"+p.mqtt)
					if err != nil {
						t.Fatal(err)
					}
					fmt.Fprintf(nc, "PROXY %s 4000 1883\r\n", from)
					if ack := mqtttest.Over(t, nc, packet.V5).TryConnect(withPasswordAndWill(name, "wrong")); ack.Code != packet.CodeBadUserNameOrPassword {
						t.Fatalf("CONNACK %s", ack.Code)
					}
				}
				p.get(t, "/api/v1/status") // without a token, as the console asks at first
				r, _ := http.NewRequest(http.MethodGet, "http://"+p.http+"/api/v1/status", nil)
				r.Header.Set("Authorization", "Bearer wrong")
				response, err := http.DefaultClient.Do(r)
				if err != nil {
					t.Fatal(err)
				}
				response.Body.Close()
			}
			eventually(t, "all lines", &p.said, func() bool { return strings.Count(p.said.String(), `"wrong token"`) >= tries })
			filter := fail2banFilter(t)
			for _, prefix := range []string{"", "host shoal[7]: "} { // as fail2ban gets lines from journald
				got := map[string]int{}
				for line := range strings.Lines(p.said.String()) {
					for _, e := range filter {
						if m := e.FindStringSubmatch(prefix + line); m != nil {
							got[m[1]]++
						}
					}
				}
				if !maps.Equal(got, want) {
					t.Errorf("found %v, want %v in\n%s", got, want, &p.said)
				}
			}
		})
	}
}
