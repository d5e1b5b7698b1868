package trust

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/filewatch"
	"github.com/shoalmq/shoal/broker/test/logtest"
)

// patience bounds what has no reason to take long.
const patience = 5 * time.Minute

// party is a node, or who would be one.
type party struct {
	*Trust
	log *logtest.Buffer
}

// nodes are the hosts that everybody knows, unless a test says otherwise.
func nodes() []string { return []string{"a.example", "b.example", "127.0.0.1"} }

// open makes a party of the secrets that dir has for host.
func open(t *testing.T, dir, host string, change func(*Config)) party {
	t.Helper()
	p := party{log: &logtest.Buffer{}}
	at := func(name string) string { return filepath.Join(dir, name) }
	c := Config{
		CAFile: at("ca.crt"), CertFile: at(host + ".crt"), KeyFile: at(host + ".key"), GossipKeyFile: at("gossip.key"),
		Host: host, Nodes: nodes, Log: slog.New(slog.NewTextHandler(p.log, nil)),
	}
	if change != nil {
		change(&c)
	}
	var err error
	if p.Trust, err = Open(c); err != nil {
		t.Fatal(err)
	}
	return p
}

func create(t *testing.T, dir string, hosts ...string) {
	t.Helper()
	if _, err := Create(dir, EachOne(hosts), 24*time.Hour); err != nil {
		t.Fatal(err)
	}
}

func noSecrets(c *Config) { c.CAFile, c.CertFile, c.KeyFile, c.GossipKeyFile = "", "", "", "" }

func stage(s Stage) func(*Config) { return func(c *Config) { c.Stage = s } }

// hosted is a connection to a host.
type hosted struct {
	net.Conn
	host string
}

func (h hosted) Host() string { return h.host }

// connect has client dial server, whom it knows as host, and tells whether something
// gets from one to the other.
func connect(t *testing.T, client, server party, host string) error {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	served := make(chan error, 1)
	go func() {
		raw, err := l.Accept()
		if err != nil {
			served <- err
			return
		}
		defer raw.Close()
		raw.SetDeadline(time.Now().Add(patience))
		conn, _, err := server.Server().ServerHandshake(raw)
		if err == nil {
			_, err = io.CopyN(conn, conn, 2)
		}
		served <- err
	}()
	raw, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer raw.Close()
	raw.SetDeadline(time.Now().Add(patience))
	conn, _, err := client.Client().ClientHandshake(context.Background(), "node", hosted{raw, host})
	if err == nil {
		defer conn.Close()
		if _, err = conn.Write([]byte("PR")); err == nil { // as HTTP/2 begins
			_, err = io.ReadFull(conn, make([]byte, 2))
		}
	}
	if err != nil {
		raw.Close()
	}
	if serverErr := <-served; serverErr != nil {
		return serverErr
	}
	return err
}

// device makes a certificate of the cluster's authority that is not a node's.
func device(t *testing.T, dir, name string, change func(*x509.Certificate)) {
	t.Helper()
	a, err := openAuthority(dir, x509.ECDSA, nil)
	if err != nil {
		t.Fatal(err)
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := newTemplate(name, time.Hour)
	template.DNSNames = []string{name}
	template.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth}
	change(template)
	cert, private, err := a.sign(template, key)
	if err != nil {
		t.Fatal(err)
	}
	for ext, data := range map[string][]byte{".crt": cert, ".key": private} {
		if err := os.WriteFile(filepath.Join(dir, name+ext), data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// stranger is a party that does not look at its own certificate.
func stranger(t *testing.T, dir, name string) party {
	t.Helper()
	p := open(t, dir, "a.example", nil)
	p.c.CertFile, p.c.KeyFile = filepath.Join(dir, name+".crt"), filepath.Join(dir, name+".key")
	s := *p.current.Load()
	var err error
	if s.cert, err = loadPair(p.c); err != nil {
		t.Fatal(err)
	}
	p.current.Store(&s)
	return p
}

func TestWhoIsNode(t *testing.T) {
	dir, other := t.TempDir(), t.TempDir()
	create(t, dir, "a.example", "b.example", "127.0.0.1", "device-17")
	create(t, other, "a.example")
	device(t, dir, "sensor", func(c *x509.Certificate) { c.ExtKeyUsage = c.ExtKeyUsage[:1] })
	device(t, dir, "plain", func(c *x509.Certificate) { c.ExtKeyUsage = nil })
	device(t, dir, "nameless", func(c *x509.Certificate) { c.DNSNames = nil })
	device(t, dir, "pattern", func(c *x509.Certificate) { c.DNSNames = []string{"*.example"} })
	a, b := open(t, dir, "a.example", nil), open(t, dir, "b.example", nil)
	byAddress, tolerant := open(t, dir, "127.0.0.1", nil), open(t, dir, "a.example", func(c *Config) { c.Wildcards = true })
	bare := open(t, dir, "a.example", noSecrets)
	for _, test := range []struct {
		name           string
		client, server party
		host           string
		refused        string // "" if it is let in
	}{
		{"a node", b, a, "a.example", ""},
		{"a node by address", a, byAddress, "127.0.0.1", ""},
		{"another host's certificate", b, a, "b.example", "certificate is valid for a.example, not b.example"},
		{"another authority's", open(t, other, "a.example", nil), a, "a.example", "unknown authority"},
		{"a device's, for clients", stranger(t, dir, "sensor"), a, "a.example", "not made for a node"},
		{"a device's, for anything", stranger(t, dir, "plain"), a, "a.example", "not made for a node"},
		{"without a name", stranger(t, dir, "nameless"), a, "a.example", "no Subject Alternative Name"},
		{"of nobody who is known", stranger(t, dir, "device-17"), a, "a.example", "no node is known by that name"},
		{"a pattern", stranger(t, dir, "pattern"), a, "a.example", "wildcard names are accepted only with --cluster-wildcards"},
		{"a pattern where that is meant", stranger(t, dir, "pattern"), tolerant, "a.example", ""},
		{"without TLS", bare, a, "a.example", "it speaks without TLS, which this node requires"},
		{"TLS where there is none", a, bare, "a.example", "it speaks TLS, and this node has no cluster-ca"},
		{"no secrets at all", bare, bare, "a.example", ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			err := connect(t, test.client, test.server, test.host)
			if (err == nil) != (test.refused == "") {
				t.Fatalf("error %v, want %q", err, test.refused)
			}
			if told := test.client.log.String() + test.server.log.String(); !strings.Contains(told, test.refused) {
				t.Errorf("%q is in no log:\n%s", test.refused, told)
			}
		})
	}
}

// A cluster becomes a secure one, and an open one again, by restarts of one node after the
// other: those that are one stage apart talk to each other, both ways.
func TestStages(t *testing.T) {
	dir := t.TempDir()
	create(t, dir, "a.example")
	way := []party{open(t, dir, "a.example", noSecrets)}
	for _, s := range []Stage{Accept, Speak, Require} {
		way = append(way, open(t, dir, "a.example", stage(s)))
	}
	for i := range way {
		for j := range way {
			near := max(i-j, j-i) <= 1
			if err := connect(t, way[i], way[j], "a.example"); near && err != nil {
				t.Errorf("from stage %d to stage %d: %v", i, j, err)
			} else if err == nil && max(i, j) == 3 && min(i, j) == 0 {
				t.Errorf("stage %d lets in stage %d", j, i)
			}
		}
	}
}

// Authorities, certificates and gossip keys are replaced while nodes run.
func TestRotation(t *testing.T) {
	dir, next := t.TempDir(), t.TempDir()
	create(t, dir, "a.example", "b.example")
	create(t, next, "a.example", "b.example")
	w := filewatch.New(slog.New(slog.DiscardHandler))
	keys := make(chan int, 10)
	watched := func(c *Config) {
		c.Watch = w
		c.Changed = func(k [][]byte) error { keys <- len(k); return nil }
	}
	a, b := open(t, dir, "a.example", watched), open(t, dir, "b.example", watched)
	put := func(name string, parts ...string) {
		t.Helper()
		var all []byte
		for _, p := range parts {
			data, err := os.ReadFile(p)
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, data...)
		}
		if err := writeFile(filepath.Join(dir, name), all, 0o600); err != nil {
			t.Fatal(err)
		}
		w.Look()
		for _, way := range [][2]party{{a, b}, {b, a}} {
			host := way[1].c.Host
			if err := connect(t, way[0], way[1], host); err != nil {
				t.Fatalf("after a new %s: %v", name, err)
			}
		}
	}
	old := filepath.Join(t.TempDir(), "old")
	for _, name := range []string{"ca.crt", "gossip.key"} {
		data, err := os.ReadFile(filepath.Join(dir, name))
		if err == nil {
			err = os.WriteFile(old+name, data, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	from := func(name string) string { return filepath.Join(next, name) }
	put("ca.crt", old+"ca.crt", from("ca.crt"))
	put("gossip.key", old+"gossip.key", from("gossip.key"))
	for _, host := range []string{"a.example", "b.example"} {
		// The key first: until its certificate is there, both of before stay in force.
		put(host+".key", from(host+".key"))
		put(host+".crt", from(host+".crt"))
	}
	put("ca.crt", from("ca.crt"))
	if got := fmt.Sprint(len(a.current.Load().gossipKeys), len(keys) > 0); got != "2 true" {
		t.Errorf("gossip keys, and whether they were told: %s", got)
	}
	if bytes.Equal(a.current.Load().cert.Certificate[0], b.current.Load().cert.Certificate[0]) {
		t.Error("both have one certificate")
	}
}

func TestOwnCertificate(t *testing.T) {
	dir := t.TempDir()
	create(t, dir, "a.example")
	device(t, dir, "late.example", func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Minute) })
	device(t, dir, "sensor", func(c *x509.Certificate) { c.ExtKeyUsage = c.ExtKeyUsage[:1] })
	at := func(name string) string { return filepath.Join(dir, name) }
	for _, test := range []struct{ cert, host, want string }{
		{"a.example", "b.example", "it names a.example, and others dial this node as b.example (advertise-host)"},
		{"late.example", "late.example", "expired"},
		{"sensor", "sensor", "extended key usage must have serverAuth and clientAuth"},
	} {
		_, err := Open(Config{
			CAFile: at("ca.crt"), CertFile: at(test.cert + ".crt"), KeyFile: at(test.cert + ".key"), GossipKeyFile: at("gossip.key"),
			Host: test.host, Nodes: nodes, Log: slog.New(slog.DiscardHandler),
		})
		if err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: %v, want %q", test.cert, err, test.want)
		}
	}
}

// Create goes on with what is there, and refuses what cannot be.
func TestCreate(t *testing.T) {
	dir := t.TempDir()
	create(t, dir, "a.example")
	before, err := os.ReadFile(filepath.Join(dir, "ca.crt"))
	if err != nil {
		t.Fatal(err)
	}
	create(t, dir, "b.example")
	if err := connect(t, open(t, dir, "a.example", nil), open(t, dir, "b.example", nil), "b.example"); err != nil {
		t.Error(err)
	}
	if after, _ := os.ReadFile(filepath.Join(dir, "ca.crt")); !bytes.Equal(before, after) {
		t.Error("the authority is another one")
	}
	for _, host := range []string{"", "*.example", "a/b", "a.example:7947"} {
		if _, err := Create(dir, EachOne([]string{host}), time.Hour); err == nil {
			t.Errorf("%q is a host", host)
		}
	}
	if err := os.Remove(filepath.Join(dir, "ca.key")); err != nil {
		t.Fatal(err)
	}
	if _, err := Create(dir, EachOne([]string{"c.example"}), time.Hour); err == nil {
		t.Error("a certificate without the authority's key")
	}
}

// TestShortAuthority: a certificate does not claim to be valid for longer than its authority, and an authority
// that has expired signs nothing: nobody would accept it.
func TestShortAuthority(t *testing.T) {
	for _, left := range []time.Duration{24 * time.Hour, -time.Minute} {
		dir := t.TempDir()
		key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		if err != nil {
			t.Fatal(err)
		}
		template := newTemplate("an authority of one's own", left)
		template.IsCA, template.BasicConstraintsValid, template.KeyUsage = true, true, x509.KeyUsageCertSign
		cert, private, err := (&authority{template, key}).sign(template, key)
		if err != nil {
			t.Fatal(err)
		}
		for name, data := range map[string][]byte{"ca.crt": cert, "ca.key": private} {
			if err := os.WriteFile(filepath.Join(dir, name), data, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		w := Wanted{Name: "a", Hosts: []string{"a.example"}}
		_, err = Create(dir, []Wanted{w}, 365*24*time.Hour)
		if (err == nil) != (left > 0) {
			t.Errorf("an authority for %v: %v", left, err)
		}
		if w.Serves(dir, left+time.Hour) {
			t.Errorf("the certificate claims to be valid for longer than its authority, which has %v", left)
		}
	}
}
