package e2e

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
)

// tlsLibrary is one of Debian's TLS libraries for small devices. testdata/interop/devices has a client for each.
type tlsLibrary struct {
	name string
	link []string
	// clockHint is what the node says of a device whose clock says 1970.
	clockHint string
}

var (
	bearSSL = tlsLibrary{"bearssl", []string{"-lbearssl"}, "is its clock set"}
	mbedTLS = tlsLibrary{"mbedtls", []string{"-lmbedtls", "-lmbedx509", "-lmbedcrypto"}, "clock seems to say 1970"}
	wolfSSL = tlsLibrary{"wolfssl", []string{"-lwolfssl"}, "is its clock set"}
)

// initialized is a single node that runs with the files of "shoal init 127.0.0.1".
type initialized struct {
	*node
	files string
}

func startInitialized(t *testing.T, flags ...string) initialized {
	files := t.TempDir()
	command(t, "", program, append([]string{"init", "127.0.0.1", "--dir=" + files}, flags...)...)
	return startFolder(t, files)
}

// startWithCertificate starts a node that takes the certificate of a new user. It returns the files of certificate and key.
func startWithCertificate(t *testing.T, user string) (initialized, []string) {
	dir := t.TempDir()
	files := filepath.Join(dir, "shoal-cluster")
	// The second init writes the configuration with the CA of users.
	command(t, "", "sh", "-ec", `cd "$1"; "$0" init 127.0.0.1; "$0" user certificate "$2"; rm shoal-cluster/127.0.0.1/shoal.yaml; "$0" init 127.0.0.1`, program, dir, user)
	n := startFolder(t, files)
	n.shoal("user", "add", user, "--group=devices")
	return n, []string{filepath.Join(dir, user+".crt"), filepath.Join(dir, user+".key")}
}

func startFolder(t *testing.T, files string) initialized {
	c := newCluster(t, 1, 1)
	n := initialized{c.nodes[0], files}
	n.pod = &container{args: []string{"serve", "--config=" + filepath.Join(n.files, "127.0.0.1", "shoal.yaml"), "--data-dir=" + n.dir, "--shards=1",
		"--mqtts-addr=" + n.mqtt, "--http-addr=" + n.http, "--gossip-addr=" + n.gossip, "--rpc-addr=" + n.rpc}}
	c.start()
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: n.trust(), DisableKeepAlives: true}}
	eventually(t, "the node is ready", func() error {
		r, err := client.Get("https://" + n.http + "/readyz")
		if err == nil && r.Body.Close() == nil && r.StatusCode != http.StatusOK {
			err = fmt.Errorf("status %d", r.StatusCode)
		}
		return err
	})
	return n
}

func (n initialized) ca() string { return filepath.Join(n.files, "ca.crt") }

func (n initialized) trust() *tls.Config {
	pem, err := os.ReadFile(n.ca())
	must(n.t, err)
	c := &tls.Config{RootCAs: x509.NewCertPool()}
	c.RootCAs.AppendCertsFromPEM(pem)
	return c
}

// shoal runs a command that uses the API, and returns what it prints.
func (n initialized) shoal(args ...string) string {
	cmd := exec.Command(program, args...)
	cmd.Env = append(environment(), "SHOAL_API_ADDR=https://"+n.http, "SHOAL_API_CA="+n.ca(), "SHOAL_API_TOKEN_FILE="+filepath.Join(n.files, "token"))
	out, err := cmd.Output()
	must(n.t, err)
	return strings.TrimSpace(string(out))
}

// smallDevice has the arguments of testdata/interop/devices/main.c.
type smallDevice struct {
	program, suites, clock, user, password string
	fragment                               int
	certAndKey                             []string
}

// receive connects by address, and waits for count commands.
func (d smallDevice) receive(t *testing.T, n initialized, count int) error {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	host, port, _ := net.SplitHostPort(n.mqtt)
	args := []string{host, port, n.ca(), fmt.Sprint(d.fragment), d.suites, d.clock, d.user, d.password, "commands/" + d.user + "/#", fmt.Sprint(count)}
	out, err := exec.CommandContext(ctx, d.program, append(args, d.certAndKey...)...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

// check runs devices with the library against what "shoal init" writes.
func (l tlsLibrary) check(t *testing.T) {
	requireTools(t, "cc")
	if _, err := os.Stat("/usr/include/" + l.name); err != nil {
		t.Fatalf("%v: apt-get install lib%s-dev, or choose other programs with INTEROP", err, l.name)
	}
	built := filepath.Join(t.TempDir(), "device")
	command(t, "", "cc", append([]string{"-std=gnu23", "-o", built, interopSource(t, "devices/main.c"), interopSource(t, "devices/"+l.name+".c")}, l.link...)...)
	newDevice := func(n initialized, user string) smallDevice {
		return smallDevice{program: built, suites: "all", clock: "set", user: user, password: n.shoal("user", "add", user, "--group=devices")}
	}
	n := startInitialized(t)
	app := newPerson([]string{n.mqtt}, 0, packet.Connect{ClientID: "app", CleanStart: true})
	app.access = &access{n.trust(), "app", n.shoal("user", "add", "app", "--group=applications")}
	must(t, app.online())
	defer app.leave()
	for _, fragment := range []int{512, 1024, 2048, 4096} {
		t.Run(fmt.Sprint("records of ", fragment), func(t *testing.T) {
			d := newDevice(n, fmt.Sprint("d", fragment))
			d.fragment = fragment
			for _, retain := range []bool{true, false} { // the first visit finds retained messages, and the second a queue too
				must(t, app.publishMany(61, 20, func(i int) packet.Publish {
					size := 200
					if i == 60 {
						size = 20_000
					}
					return packet.Publish{Topic: fmt.Appendf(nil, "commands/%s/%d", d.user, i), Payload: make([]byte, size), Retain: retain}
				}))
				must(t, d.receive(t, n, 61))
			}
		})
	}
	if l.name != bearSSL.name { // which asks for no session tickets
		t.Run("client certificate", func(t *testing.T) {
			mutual, pair := startWithCertificate(t, "plc-8")
			for _, fragment := range []int{0, 512, 1024, 2048} {
				d := smallDevice{program: built, suites: "all", clock: "set", user: "plc-8", fragment: fragment, certAndKey: pair}
				if err := d.receive(t, mutual, 0); err != nil {
					t.Errorf("records of %d: %v", fragment, err)
				}
			}
		})
	}
	refused := func(t *testing.T, d smallDevice, hint string) {
		if d.receive(t, n, 0) == nil {
			t.Fatal("the device has connected")
		}
		eventually(t, "the node names the cause", func() error {
			if out := n.shoal("client", "ended"); !strings.Contains(out, hint) {
				return fmt.Errorf("no %q in:\n%s", hint, out)
			}
			return nil
		})
	}
	t.Run("1970", func(t *testing.T) {
		d := newDevice(n, "unset")
		d.clock = "1970"
		refused(t, d, l.clockHint)
	})
	t.Run("only RSA", func(t *testing.T) {
		refused(t, smallDevice{program: built, suites: "rsa", clock: "set"}, "shoal init --key-type rsa")
		withRSA := startInitialized(t, "--key-type=rsa")
		d := newDevice(withRSA, "rsa")
		d.suites, d.fragment = "rsa", 512
		must(t, d.receive(t, withRSA, 0))
	})
}
