package scenario_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"math/big"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/spf13/cobra"
	"github.com/xdg-go/scram"

	"github.com/shoalmq/shoal/broker/auth"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/clitest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/operate"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// credentials has every kind of proof for ann, bob and eve, and the files that a node needs to check them. The file
// passwords has ann and bob, and the file scram has ann and eve.
type credentials struct {
	t            *testing.T
	dir          string
	secret, hash string // for the cluster's users
	certificates map[string]tls.Certificate
	scram        map[string]*scram.Client
}

// chosenPassword is that of the file scram. It is long enough for a user with a role.
const chosenPassword = "a pencil of wood"

const tokenKey = "0123456789abcdef0123456789abcdef"

// chainParts has the parts of a chain that credentials serves, by the names that rule check gives them.
var chainParts = map[string]string{
	"cluster":       "{cluster: {}}",
	"password file": "{password-file: DIR/passwords}",
	"SCRAM file":    "{scram: {file: DIR/scram}}",
	"token":         "{jwt: {algorithms: [HS256], secret-file: DIR/token-key}}",
	"certificate":   "{certificate: {username: cn}}",
}

// tlsSection is the key tls of a listener. It takes the value of client-cert.
const tlsSection = "tls: {cert: DIR/cert.pem, key: DIR/key.pem, client-ca: DIR/clients.pem, client-cert: %s}"

func newCredentials(t *testing.T) *credentials {
	k := &credentials{t: t, dir: t.TempDir(), certificates: map[string]tls.Certificate{}, scram: map[string]*scram.Client{}}
	k.secret, k.hash = auth.NewSecret()
	files := map[string]string{"passwords": servertest.UsersFile("ann", "bob"), "token-key": tokenKey}
	for _, name := range []string{"ann", "bob", "eve"} {
		public, key, err := ed25519.GenerateKey(nil)
		must(err)
		template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(10, 0, 0)}
		der, err := x509.CreateCertificate(rand.Reader, template, template, public, key)
		must(err)
		k.certificates[name] = tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
		files["clients.pem"] += string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))

		k.scram[name], err = scram.SHA256.NewClient(name, chosenPassword, "")
		must(err)
		keys, err := k.scram[name].GetStoredCredentialsWithError(scram.KeyFactors{Salt: "salt and pepper ", Iters: 4096})
		must(err)
		if text := base64.StdEncoding.EncodeToString; name != "bob" {
			files["scram"] += fmt.Sprintf("%s:$scram-sha-256$4096$%s$%s$%s\n", name, text([]byte(keys.Salt)), text(keys.StoredKey), text(keys.ServerKey))
		}
	}
	servertest.WriteFiles(t, k.dir, files)
	servertest.KeyPair(t, k.dir)
	return k
}

// start starts nodes with a configuration.
func (k *credentials) start(nodes int, config string, flags ...string) (list []*usersNode) {
	servertest.WriteFiles(k.t, k.dir, map[string]string{"shoal.yaml": config})
	for _, d := range startAll(newCluster(k.t, nodes, append(flags, "--config="+filepath.Join(k.dir, "shoal.yaml"))...)) {
		list = append(list, &usersNode{k.t, d, describe(k.t, d)})
	}
	return list
}

// add adds a user to the cluster. more are further fields of the request.
func (k *credentials) add(n *usersNode, name string, more ...string) {
	k.t.Helper()
	n.post("users", "{"+strings.Join(append(more, fmt.Sprintf(`"name": %q, "hash": %q`, name, k.hash)), ", ")+"}")
}

// entrance is a listener, as a client sees it.
type entrance struct {
	port       uint16
	clientCert string // request or require; empty without TLS
}

var mainEntrance = entrance{port: servertest.MQTTPort}

// connect logs in with the proof for one of chainParts, or else with none.
func (k *credentials) connect(n *usersNode, at entrance, login, name, client string, options ...mqtttest.Option) (*mqtttest.Client, packet.Code) {
	k.t.Helper()
	way := overTCP
	if at.clientCert != "" {
		way.TLS = &tls.Config{InsecureSkipVerify: true, CurvePreferences: []tls.CurveID{tls.X25519}}
		if at.clientCert == "require" || login == "certificate" {
			way.TLS.Certificates = []tls.Certificate{k.certificates[name]}
		}
	}
	c, p := dialOver(k.t, n.d, way, at.port, packet.V5), &packet.Connect{ClientID: client, CleanStart: true}
	for _, option := range options {
		option(p)
	}
	switch login {
	case "cluster":
		p.HasUsername, p.Username, p.HasPassword, p.Password = true, name, true, []byte(k.secret)
	case "password file":
		servertest.LoginAs(name)(p)
	case "token":
		p.HasPassword, p.Password = true, []byte(tokenFor(name))
	case "SCRAM file":
		return c, k.runSCRAM(c, name, func(data []byte) packet.Packet {
			p.HasAuthMethod, p.AuthMethod, p.AuthData = true, "SCRAM-SHA-256", data
			return p
		}).(*packet.Connack).Code
	}
	c.Write(p)
	return c, mqtttest.Expect[*packet.Connack](c).Code
}

// expect is connect for a known result.
func (k *credentials) expect(want packet.Code, n *usersNode, at entrance, login, name, client string, options ...mqtttest.Option) *mqtttest.Client {
	k.t.Helper()
	c, code := k.connect(n, at, login, name, client, options...)
	if code != want {
		k.t.Fatalf("%q by %s as %q at %v gets %v, want %v", name, login, client, at, code, want)
	}
	return c
}

// runSCRAM begins an exchange with the packet of begin, and returns the packet that ends it.
func (k *credentials) runSCRAM(c *mqtttest.Client, name string, begin func(data []byte) packet.Packet) packet.Packet {
	talk := k.scram[name].NewConversation()
	first, err := talk.Step("")
	must(err)
	c.Write(begin([]byte(first)))
	got := c.Next()
	challenge, ok := got.(*packet.Auth)
	if !ok {
		return got
	}
	final, err := talk.Step(string(challenge.AuthData))
	must(err)
	c.Write(&packet.Auth{Code: packet.CodeContinueAuthentication, AuthMethod: "SCRAM-SHA-256", AuthData: []byte(final)})
	return c.Next()
}

func tokenFor(name string) string {
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.HS256, Key: []byte(tokenKey)}, nil)
	must(err)
	signed, err := signer.Sign(fmt.Appendf(nil, `{"sub": %q, "exp": %d}`, name, time.Now().Add(24*time.Hour).Unix()))
	must(err)
	token, err := signed.CompactSerialize()
	must(err)
	return token
}

// run runs a command, and returns its output with its notes.
func (n *usersNode) run(stdin string, args ...string) (string, error) {
	root, user, notes := rootCommand(), &cobra.Command{Use: "user"}, new(strings.Builder)
	user.AddCommand(operate.UserCommands()...)
	root.AddCommand(user)
	root.SetErr(notes)
	out, err := clitest.Run(n.d.Context(), root, strings.NewReader(stdin), append(args, fmt.Sprint("--http-addr=127.0.0.1:", servertest.HTTPPort))...)
	return out + notes.String(), err
}

// says runs a command, and checks that its output and notes have the texts, but none that follows a "!". The exit
// code for "no" is not a failure.
func (n *usersNode) says(line string, texts ...string) {
	n.t.Helper()
	n.reads("", line, texts...)
}

// reads is says for a command with a standard input.
func (n *usersNode) reads(stdin, line string, texts ...string) {
	n.t.Helper()
	out, err := n.run(stdin, strings.Fields(line)...)
	if err != nil && !clitest.HasCode(err, cli.ExitNo) {
		n.t.Fatalf("shoal %s: %v\n%s", line, err, out)
	}
	for _, want := range texts {
		if text, isAbsent := strings.CutPrefix(want, "!"); strings.Contains(out, text) == isAbsent {
			n.t.Errorf("shoal %s: want %q in:\n%s", line, want, out)
		}
	}
}

// refuses runs a command that has to fail, and to say why.
func (n *usersNode) refuses(stdin, line, why string) {
	n.t.Helper()
	if out, err := n.run(stdin, strings.Fields(line)...); err == nil || !strings.Contains(out+err.Error(), why) {
		n.t.Errorf("shoal %s with %q: %v; want a failure with %q:\n%s", line, stdin, err, why, out)
	}
}

// isPublished sends a message with QoS 1, and reports whether the broker accepts it.
func isPublished(c *mqtttest.Client, topic string, retain bool) bool {
	c.Write(&packet.Publish{Topic: []byte(topic), QoS: packet.QoS1, Retain: retain, PacketID: c.NextID()})
	ack, ok := c.Next().(*packet.Ack)
	return ok && !ack.Code.Failed()
}
