package scenario_test

import (
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"math/big"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cluster/trust"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// startError returns the error with which a node says that it would not start, or "".
func startError(t *testing.T, p *node) string {
	for _, x := range p.Health().Check(t.Context()).Problems {
		if x.Kind == "start_would_fail" {
			_, text, _ := strings.Cut(x.Summary, "would not start again: ")
			return text
		}
	}
	return ""
}

func oneLine(err error) string { return strings.ReplaceAll(cli.Plain(err), "\n", "; ") }

// TestHealthOfNextStart: a file that goes bad is a warning and a metric within a minute, with the error of the start.
func TestHealthOfNextStart(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		s := newInitSite(t)
		s.run("shoal init --dir other 10.0.0.2")
		for _, spoil := range []string{
			"echo 'log-levle: info' >>shoal.yaml", "echo 'rules: [' >rules.yaml", "rm node.key", ": >tokens", "cp ../../other/10.0.0.2/node.* .",
		} {
			s.run("cd etc/2; " + spoil + "; sleep 50")
			var r health.Report
			out, err := s.shoal("health", "-o", "json")
			must(json.Unmarshal([]byte(out), &r))
			i := slices.IndexFunc(r.Problems, func(x health.Problem) bool { return x.Kind == "start_would_fail" })
			if cli.ExitCode(err) != cli.ExitNo || i < 0 || len(r.Problems[i].Affected) != 1 || r.Problems[i].Affected[0].Name != hostOf(s.Machine(1)) {
				t.Fatalf("%s: %v\n%s", spoil, err, out)
			}
			if !hasStartAlarm(s.Process(2)) || !strings.Contains(s.Process(1).Log.String(), "would not start again") {
				t.Errorf("%s: the metric or the log lacks it", spoil)
			}
			text := startError(t, s.Process(0))
			must(s.Machine(1).Stop())
			if _, err := s.Machine(1).Start(); err == nil || !strings.HasSuffix(oneLine(err), text) {
				t.Fatalf("%s: health says %q, and the start %v", spoil, text, err)
			}
			s.install("10.0.0.2")
			s.run("sleep 20; shoal health")
		}
	})
}

func hasStartAlarm(p *node) bool {
	families, err := p.Metrics().Gather()
	must(err)
	for _, f := range families {
		for _, m := range f.Metric {
			if f.GetName() == "shoal_health_problems" && m.Label[0].GetValue() == "start_would_fail" && m.GetGauge().GetValue() > 0 {
				return true
			}
		}
	}
	return false
}

// everyFile is a configuration with each kind of file. The end of a file's name says what it has.
const everyFile = `base-dir: .
mqtts-addr: 127.0.0.1:8883
tls-cert: f-tls.crt
tls-key: f-tls.key
tls-client-ca: f-clients.ca
tls-crl: f-clients.crl
password-file: f-node.users
acl-rules: f-node.rules
http-token-file: f-api.secret
http-tls-cert: f-api.crt
http-tls-key: f-api.key
cluster-ca: f-nodes.ca
cluster-cert: f-nodes.crt
cluster-key: f-nodes.key
gossip-key-file: f-nodes.gossip
authentication:
- scram: {file: f-scram.users}
- jwt: {algorithms: [HS256, ES256], issuer: i, audience: a, secret-file: f-jwt.secret, key-files: [f-jwt.crt]}
- http: {url: "https://127.0.0.1:1/login", ca: f-login.ca, cert: f-login.crt, key: f-login.key, headers-file: f-login.headers}
listeners:
- {name: own, addr: "127.0.0.1:8884", tls: {cert: f-own.crt, key: f-own.key}, password-file: f-own.users, acl-file: f-own.acl}
connectors:
- {name: hook, topics: [a], http: {url: "https://127.0.0.1:1/hook", secret-file: f-hook.secret}}
`

// writeEveryFile returns the paths of everyFile and its files.
func writeEveryFile(t *testing.T, dir, host string) (paths []string) {
	secrets := t.TempDir()
	in := func(name string) string { return filepath.Join(secrets, name) }
	_, err := trust.Create(secrets, []trust.Wanted{{Name: "node", Hosts: []string{host}}}, 365*24*time.Hour)
	must(err)
	ca, err := tls.LoadX509KeyPair(in("ca.crt"), in("ca.key"))
	must(err)
	crl, err := x509.CreateRevocationList(rand.Reader, &x509.RevocationList{Number: big.NewInt(1), NextUpdate: time.Now().AddDate(1, 0, 0)}, ca.Leaf, ca.PrivateKey.(crypto.Signer))
	must(err)
	contents := map[string][]byte{
		".crt": mustRead(in("node.crt")), ".key": mustRead(in("node.key")), ".ca": mustRead(in("ca.crt")), ".gossip": mustRead(in("gossip.key")),
		".crl": pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: crl}), ".users": []byte(servertest.UsersFile("ann")), ".secret": []byte(rand.Text() + rand.Text()),
		".rules": []byte("default: allow\nrules: []\n"), ".acl": []byte("topic a\n"), ".headers": []byte("A: b\n"), ".yaml": []byte(everyFile),
	}
	for _, name := range append(regexp.MustCompile(`f-\w+\.\w+`).FindAllString(everyFile, -1), "shoal.yaml") {
		paths = append(paths, filepath.Join(dir, name))
		overwrite(filepath.Join(dir, name), contents[filepath.Ext(name)])
	}
	return paths
}

// TestHealthWarnsExactlyWhenStartFails spoils each file of a configuration in several ways.
func TestHealthWarnsExactlyWhenStartFails(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c, dir := newCluster(t, 1), t.TempDir()
		m := c.Machine(0)
		paths := writeEveryFile(t, dir, hostOf(m))
		m.Flags = []string{"--config=" + filepath.Join(dir, "shoal.yaml")}
		c.Start()
		outcomes := map[bool]int{}
		for _, path := range paths {
			sound := mustRead(path)
			for way, text := range map[string][]byte{"deleted": nil, "emptied": {}, "garbled": []byte("{\x01 garbage\n")} {
				if way == "emptied" && filepath.Ext(path) == ".yaml" {
					continue // that would start another node, with the defaults: see TestNextStartFollowsChanges
				}
				if overwrite(path, text); text == nil {
					must(os.Remove(path))
				}
				time.Sleep(40 * time.Second)
				p := m.Process()
				warning := startError(t, p)
				must(m.Stop())
				_, err := m.Start()
				if outcomes[err == nil]++; (err == nil) != (warning == "") || err != nil && !strings.HasSuffix(oneLine(err), warning) {
					t.Errorf("%s %s:\nhealth: %s\nstart:  %v\n%s", filepath.Base(path), way, warning, err, p.Log.String())
				}
				overwrite(path, sound)
				must(m.Stop())
				c.Start()
			}
		}
		if outcomes[true] < 3 || outcomes[false] < 2*len(paths) {
			t.Errorf("%d starts have succeeded, and %d failed", outcomes[true], outcomes[false])
		}
	})
}

// TestNextStartFollowsChanges: the check follows the configuration to new files, reads only those that have changed, and
// notices what happens without a change of the contents.
func TestNextStartFollowsChanges(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c, dir := newCluster(t, 1), t.TempDir()
		in := func(name string) string { return filepath.Join(dir, name) }
		writeEveryFile(t, dir, hostOf(c.Machine(0)))
		c.Machine(0).Flags = []string{"--config=" + in("shoal.yaml")}
		p := c.Start().Process(0)
		expect := func(want string) {
			t.Helper()
			time.Sleep(40 * time.Second)
			if got := startError(t, p); !strings.Contains(got, want) || (got == "") != (want == "") {
				t.Fatalf("got %q, want %q", got, want)
			}
		}

		// Only a check that reads this file again can find that it is spoilt.
		users := mustRead(in("f-node.users"))
		info, err := os.Stat(in("f-node.users"))
		must(err)
		overwrite(in("f-node.users"), []byte(strings.Repeat("x", len(users))))
		must(os.Chtimes(in("f-node.users"), info.ModTime(), info.ModTime()))
		overwrite(in("f-own.acl"), []byte("topic b\n"))
		expect("")
		must(os.Chtimes(in("f-node.users"), time.Now(), time.Now()))
		expect("f-node.users")
		overwrite(in("f-node.users"), users)
		expect("")

		overwrite(in("shoal.yaml"), nil)
		expect("is empty now")
		overwrite(in("shoal.yaml"), []byte(strings.Replace(everyFile, "f-own.acl", "next.acl", 1)+"http-audit-file: logs/audit\n"))
		expect("next.acl")
		overwrite(in("next.acl"), []byte("topic a\n"))
		must(os.Mkdir(in("logs"), 0o700))
		expect("")
		must(os.Remove(in("logs")))
		expect("http-audit-file")
		must(os.Mkdir(in("logs"), 0o700))
		overwrite(in("next.acl"), []byte("garbage\n"))
		expect("next.acl")
		overwrite(in("next.acl"), []byte("topic a\n"))
		expect("")
	})
}

// TestNextStartWithoutData: data-dir has been changed to another directory. Health and can-lose tell.
func TestNextStartWithoutData(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c, dir := servertest.NewCluster(t, servertest.Options{Founders: 3, Flags: []string{"--shards=1"}, Without: []string{"data-dir", "allow-anonymous"}}), t.TempDir()
		configure := func(m *servertest.Machine, dataDir string) {
			file := filepath.Join(dir, m.Name+".yaml")
			must(os.WriteFile(file, []byte("data-dir: "+dataDir+"\n"), 0o600))
			m.Flags = []string{"--config=" + file}
		}
		for _, m := range c.Machines() {
			configure(m, m.Disk.Dir())
		}
		all := startAll(c)
		m := all[1].Machine
		// can-lose sees an edit at once, since a restart follows at once.
		time.Sleep(10 * time.Second)
		for _, dataDir := range []string{"[", t.TempDir()} {
			configure(m, dataDir)
			if out, err := shoal(all[0], "cluster", "can-lose", "--restart", m.Name); cli.ExitCode(err) != cli.ExitNo || !strings.Contains(out, "\n  it would not start again: ") {
				t.Errorf("with data-dir %s: %v\n%s", dataDir, err, out)
			}
			configure(m, m.Disk.Dir())
			expectOutput(t, all[0], "yes, ", "cluster", "can-lose", "--restart", m.Name)
		}
		configure(m, t.TempDir())
		time.Sleep(50 * time.Second)
		if got := startError(t, all[0]); !strings.Contains(got, "does not have this node's data") {
			t.Errorf("got %q", got)
		}
		expectOutput(t, all[0], "it would not start again: data-dir", "cluster", "can-lose", m.Name)
		configure(m, m.Disk.Dir())
		time.Sleep(30 * time.Second)
		expectProblems(t, all[0])
	})
}

// TestNextStartWithExpiredCertificate: a node does not start with one, although no file has changed.
func TestNextStartWithExpiredCertificate(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c, dir := newCluster(t, 1), t.TempDir()
		_, err := trust.Create(dir, []trust.Wanted{{Name: "node", Hosts: []string{hostOf(c.Machine(0))}}}, 20*time.Second)
		must(err)
		c.Machine(0).Flags = strings.Fields(strings.ReplaceAll("--cluster-ca=D/ca.crt --cluster-cert=D/node.crt --cluster-key=D/node.key --gossip-key-file=D/gossip.key", "D/", dir+"/"))
		p := c.Start().Process(0)
		time.Sleep(time.Minute)
		if got := startError(t, p); !strings.Contains(got, "is not valid now") {
			t.Errorf("got %q", got)
		}
	})
}

// TestNextStartWithUpdatedSecret: Kubernetes replaces all files of a volume by turning one link.
func TestNextStartWithUpdatedSecret(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		volume := t.TempDir()
		in := func(name string) string { return filepath.Join(volume, name) }
		update := func(version int) {
			name := fmt.Sprint("..", version)
			must(os.Mkdir(in(name), 0o700))
			servertest.KeyPair(t, in(name))
			must(os.Symlink(name, in("..data_tmp")))
			must(os.Rename(in("..data_tmp"), in("..data")))
			must(os.RemoveAll(in(fmt.Sprint("..", version-1))))
		}
		update(0)
		must(os.Symlink("..data/cert.pem", in("tls.crt")))
		must(os.Symlink("..data/key.pem", in("tls.key")))
		p := startNode(t, "--mqtts-addr=127.0.0.1:8883", "--tls-cert="+in("tls.crt"), "--tls-key="+in("tls.key"))
		for i := 1; i < 40; i++ {
			if i%10 < 4 {
				update(i)
			}
			time.Sleep(3 * time.Second)
			expectProblems(t, p)
		}
	})
}
