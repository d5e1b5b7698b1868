package e2e

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/trust"
)

// storedRoles are a user with a role and a login to the API, and users with certificates. Fixtures have them as JSON.
type storedRoles struct {
	Password, Token string
	// Revoked is the token of a user that has lost its role.
	Revoked string
	// Files are those that shoal user certificate has written, by name.
	Files map[string]string

	t   *testing.T
	dir string // has Files, and the listeners' certificate
}

const (
	certifiedUser, disabledUser = "certified", "certified-disabled"
	usersCA                     = "users-ca"
)

// issue lets a program make the CA of users and their certificates.
func (r *storedRoles) issue(t *testing.T, shoal string) {
	t.Helper()
	dir := t.TempDir()
	certify(t, shoal, dir, certifiedUser, disabledUser)
	r.Files = map[string]string{}
	for _, name := range []string{usersCA, certifiedUser, disabledUser} {
		r.readFiles(t, dir, name, name)
	}
}

// readFiles adds a certificate and its key to Files, under the name as.
func (r *storedRoles) readFiles(t *testing.T, dir, name, as string) {
	t.Helper()
	for _, end := range []string{".crt", ".key"} {
		text, err := os.ReadFile(filepath.Join(dir, name+end))
		must(t, err)
		r.Files[as+end] = string(text)
	}
}

// certify runs shoal user certificate in dir, which has the CA or gets one.
func certify(t *testing.T, shoal, dir string, users ...string) {
	t.Helper()
	cmd := exec.Command(shoal, append([]string{"user", "certificate", "--dir=."}, users...)...)
	cmd.Dir, cmd.Env = dir, environment()
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("shoal user certificate: %v\n%s", err, out)
	}
}

// prolong keeps a fixture from expiring.
func (r *storedRoles) prolong(t *testing.T) {
	t.Helper()
	r.signAgain(t, 10, usersCA, certifiedUser, disabledUser)
}

// signAgain gives certificates an end in so many years, with no other change.
func (r *storedRoles) signAgain(t *testing.T, years int, names ...string) {
	t.Helper()
	pair := func(name string) tls.Certificate {
		c, err := tls.X509KeyPair([]byte(r.Files[name+".crt"]), []byte(r.Files[name+".key"]))
		must(t, err)
		return c
	}
	ca := pair(usersCA)
	for _, name := range names {
		c := pair(name).Leaf
		c.NotAfter, c.ExtraExtensions = time.Now().AddDate(years, 0, 0), c.Extensions
		signed, err := x509.CreateCertificate(rand.Reader, c, ca.Leaf, c.PublicKey, ca.PrivateKey)
		must(t, err)
		r.Files[name+".crt"] = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: signed}))
	}
}

// writeFiles writes what the listeners and the clients need.
func (r *storedRoles) writeFiles(t *testing.T) {
	t.Helper()
	r.t, r.dir = t, t.TempDir()
	for name, text := range r.Files {
		must(t, os.WriteFile(filepath.Join(r.dir, name), []byte(text), 0o600))
	}
	_, err := trust.Certify(r.dir, []trust.Wanted{{Name: "tls", Hosts: []string{"127.0.0.1"}}}, 90*24*time.Hour)
	must(t, err)
}

// listener returns the configuration of a listener at which certificates stand for users.
func (r *storedRoles) listener(addr string) string {
	return fmt.Sprintf("{name: certificates, addr: %q, tls: {cert: %q, key: %q, client-ca: %q}, authentication: [{cluster: {certificate: cn}}]}",
		addr, filepath.Join(r.dir, "tls.crt"), filepath.Join(r.dir, "tls.key"), filepath.Join(r.dir, usersCA+".crt"))
}

// store adds the users with the node's own program, and calls halfWay in the middle.
func (r *storedRoles) store(n *node, halfWay func()) {
	n.t.Helper()
	add := func(user string, flags ...string) (password string) {
		out, err := runLine(n.program, "", fmt.Sprintf("user add %s %s --http-addr=%s", user, strings.Join(flags, " "), n.http))
		must(n.t, err)
		return strings.TrimSpace(out)
	}
	r.Password = add("colleague", "--role=read")
	r.Revoked = n.logIn("former-colleague", add("former-colleague", "--role=admin"))
	add(certifiedUser)
	add(disabledUser)
	halfWay()
	r.Token = n.logIn("colleague", r.Password)
	n.ownShoal("user", "set", "former-colleague", "--role=")
	n.ownShoal("user", "disable", disabledUser)
	n.ownShoal("rule", "add", "--user="+certifiedUser, "allow", "publish", "stored/roles/%u")
}

// apiLogin is an answer of /api/v1/login.
type apiLogin struct{ Token, Role string }

// awaitAnswer repeats a request with a token until it has this status.
func (n *node) awaitAnswer(status int, token, method, path, body string) (login apiLogin) {
	n.t.Helper()
	eventually(n.t, fmt.Sprintf("status %d for %s %s at node %s", status, method, path, n.name), func() error {
		request, err := http.NewRequest(method, "http://"+n.http+"/api/v1/"+path, strings.NewReader(body))
		must(n.t, err)
		if request.Header.Set("Content-Type", "application/json"); token != "" {
			request.Header.Set("Authorization", "Bearer "+token)
		}
		answer, err := n.surface.Do(request)
		if err != nil {
			return err
		}
		defer answer.Body.Close()
		if answer.StatusCode != status {
			return fmt.Errorf("status %s", answer.Status)
		}
		if status != http.StatusOK {
			return nil
		}
		return json.NewDecoder(answer.Body).Decode(&login)
	})
	return login
}

// logIn returns the token of a login without an end.
func (n *node) logIn(user, password string) string {
	n.t.Helper()
	return n.awaitAnswer(http.StatusOK, "", "POST", "login", fmt.Sprintf(`{"user": %q, "password": %q, "stay": true}`, user, password)).Token
}

// check uses the logins at a node, and the certificates at addr, its listener. A backup has roles, but no logins.
func (r *storedRoles) check(n *node, addr string, isRestored bool) {
	n.t.Helper()
	token := r.Token
	if isRestored {
		n.awaitAnswer(http.StatusUnauthorized, token, "GET", "login", "")
		token = n.logIn("colleague", r.Password)
	}
	if role := n.awaitAnswer(http.StatusOK, token, "GET", "login", "").Role; role != "read" {
		n.t.Errorf("node %s: the login has the role %q, want read", n.name, role)
	}
	n.awaitAnswer(http.StatusForbidden, token, "POST", "users", `{"name": "intruder"}`)
	n.awaitAnswer(http.StatusUnauthorized, r.Revoked, "GET", "login", "")
	r.connect(addr, disabledUser, packet.CodeNotAuthorized)
	r.connect(addr, certifiedUser, packet.CodeSuccess)
}

// checkNewCertificate lets this build issue a certificate with the release's CA.
func (r *storedRoles) checkNewCertificate(addr string) {
	r.t.Helper()
	for _, end := range []string{".crt", ".key"} {
		must(r.t, os.Remove(filepath.Join(r.dir, certifiedUser+end)))
	}
	certify(r.t, program, r.dir, certifiedUser)
	r.connect(addr, certifiedUser, packet.CodeSuccess)
}

// connect logs in with nothing but a user's certificate. If that is to succeed, the user's rule must hold.
func (r *storedRoles) connect(addr, user string, want packet.Code) {
	t := r.t
	t.Helper()
	pair, err := tls.LoadX509KeyPair(filepath.Join(r.dir, user+".crt"), filepath.Join(r.dir, user+".key"))
	must(t, err)
	ca, err := os.ReadFile(filepath.Join(r.dir, "ca.crt"))
	must(t, err)
	p := newPerson([]string{addr}, 0, packet.Connect{ClientID: user, CleanStart: true})
	p.access = &access{tls: &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{pair}}}
	p.access.tls.RootCAs.AppendCertsFromPEM(ca)
	var ack *packet.Connack
	eventually(t, "a decision about the certificate", func() (err error) {
		if p.conn, ack, err = p.dial(); err == nil && ack.Code == packet.CodeServerUnavailable { // leaders move after a restart
			p.offline()
			return fmt.Errorf("CONNACK: %s", ack.Code)
		}
		return err
	})
	defer p.leave()
	if ack.Code != want {
		t.Fatalf("the certificate of %s gets %v, want %v", user, ack.Code, want)
	}
	if want != packet.CodeSuccess {
		return
	}
	must(t, p.publish(packet.Publish{Topic: []byte("stored/roles/" + user), QoS: 1}, nil))
	if err := p.publish(packet.Publish{Topic: []byte("stored/roles/other"), QoS: 1}, nil); err == nil || err.Error() != packet.CodeNotAuthorized.String() {
		t.Errorf("a PUBLISH below another user's name: %v", err)
	}
}
