package e2e

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/trust"
	"github.com/shoalmq/shoal/cmd/shoal/test/releasetest"
)

// initFolder is a folder from shoal init, and the nodes that run from it on free ports.
type initFolder struct {
	*cluster
	path string
}

const initHost = "127.0.0.1"

func newInitFolder(t *testing.T) *initFolder {
	return &initFolder{&cluster{t: t, dir: t.TempDir()}, t.TempDir()}
}

// init runs shoal init of a program for so many nodes.
func (f *initFolder) init(shoal string, nodes int) {
	f.t.Helper()
	command(f.t, "", shoal, append([]string{"init", "--dir=" + f.path}, slices.Repeat([]string{initHost}, nodes)...)...)
}

// add starts the node of a subfolder, and waits until it is ready.
func (f *initFolder) add(name, shoal string, flags ...string) *node {
	f.t.Helper()
	n := f.plan(name)
	f.configure(n, shoal, flags...)
	f.start()
	f.awaitClients(n)
	return n
}

// configure makes a node run from the subfolder of its name.
func (f *initFolder) configure(n *node, shoal string, flags ...string) {
	n.program, n.pod = shoal, &container{args: append([]string{
		"serve", "--config=" + filepath.Join(f.path, n.name, "shoal.yaml"),
		"--mqtts-addr=" + n.mqtt, "--http-addr=" + n.http, "--gossip-addr=" + n.gossip, "--rpc-addr=" + n.rpc,
	}, flags...)}
}

// awaitClients waits until a node is ready. The usual request would lack TLS.
func (f *initFolder) awaitClients(n *node) {
	f.t.Helper()
	client := *httpClient
	client.Transport = &http.Transport{TLSClientConfig: f.tls(), DisableKeepAlives: true}
	eventually(f.t, "node "+n.name+" ready", func() error {
		f.failIfEnded()
		r, err := client.Get("https://" + n.http + "/readyz")
		if err != nil {
			return err
		}
		if r.Body.Close(); r.StatusCode != http.StatusOK {
			return errors.New(r.Status)
		}
		return nil
	})
}

func (f *initFolder) tls() *tls.Config {
	ca, err := os.ReadFile(filepath.Join(f.path, "ca.crt"))
	must(f.t, err)
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(ca)
	return config
}

// shoal runs a command of a node's program with the operator's token.
func (f *initFolder) shoal(n *node, input string, args ...string) string {
	f.t.Helper()
	return command(f.t, input, n.program, append(args, f.operator(n)...)...)
}

// operator returns the flags with which a command reaches a node.
func (f *initFolder) operator(n *node) []string {
	return []string{"--http-addr=https://" + n.http, "--ca=" + filepath.Join(f.path, "ca.crt"), "--http-token-file=" + filepath.Join(f.path, "token")}
}

// login returns a user who is online at a node.
func (f *initFolder) login(n *node, user string) *person {
	f.t.Helper()
	p := newPerson([]string{n.mqtt}, 0, packet.Connect{ClientID: user, HasSessionExpiry: true, SessionExpiry: forEver})
	p.access = &access{tls: f.tls(), user: user, password: chosenPassword}
	must(f.t, p.online())
	return p
}

// store lets a release make the folder, and leaves a user of each group and a queued message in its only node.
func (f *initFolder) store(r releasetest.Release) *node {
	t := f.t
	t.Helper()
	f.init(r.Program(t), 1)
	n := f.add(initHost, r.Program(t))
	f.shoal(n, chosenPassword, "user", "add", "sensor", "--group=devices", "--stdin")
	f.shoal(n, chosenPassword, "user", "add", "historian", "--group=applications", "--stdin")
	historian := f.login(n, "historian")
	must(t, historian.subscribe(nil, packet.Subscription{Filter: "devices/#", QoS: 1}))
	historian.leave()
	f.publish(n, "stored")
	return n
}

// publish sends a reading, and checks that the rules keep the sensor to its own topics.
func (f *initFolder) publish(n *node, payload string) {
	f.t.Helper()
	sensor := f.login(n, "sensor")
	defer sensor.leave()
	must(f.t, sensor.publish(packet.Publish{Topic: []byte("devices/sensor/temp"), QoS: 1, Payload: []byte(payload)}, nil))
	if err := sensor.publish(packet.Publish{Topic: []byte("devices/other/temp"), QoS: 1}, nil); err == nil || err.Error() != packet.CodeNotAuthorized.String() {
		f.t.Errorf("a PUBLISH below another device's name: %v", err)
	}
}

// check finds at a node what store has left, and a new message in the queue and in the history.
func (f *initFolder) check(n *node) {
	f.t.Helper()
	f.publish(n, "new")
	historian := f.login(n, "historian")
	(&storedState{t: f.t}).expect(historian, "stored", "new")
	historian.leave()
	if out := f.shoal(n, "", "history", "read", "devices"); !strings.Contains(out, "new") { // the stored one may be too old
		f.t.Errorf("the history lacks the new message:\n%s", out)
	}
}

// writeInit stores the folder with the data of its node. It leaves out env, which has the folder's path, and
// the certificates, which would expire.
func (f fixture) writeInit(t *testing.T, end func(*node)) {
	t.Helper()
	folder := newInitFolder(t)
	end(folder.store(f.release))
	for _, name := range []string{"env", "ca.crt", "ca.key", initHost + "/ca.crt", initHost + "/node.crt", initHost + "/node.key"} {
		must(t, os.Remove(filepath.Join(folder.path, name)))
	}
	must(t, pack(f.folder, folder.path))
}

// checkInit lets this build renew the certificate in the folder, and run its node.
func (f fixture) checkInit(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	folder := newInitFolder(t)
	must(t, unpack(f.folder, folder.path))
	_, err := trust.Certify(folder.path, nil, time.Hour)
	must(t, err)
	folder.init(program, 1)
	_, err = runLine(program, "", "config check --strict "+filepath.Join(folder.path, initHost, "shoal.yaml"))
	must(t, err)
	folder.check(folder.add(initHost, program))
}

// TestReleaseInitAddsNode: this build adds a node to the folder of the latest release. With the release's CA, keys and token, that
// node serves beside the release's.
//
//test:long
func TestReleaseInitAddsNode(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	r := releasetest.Latest()
	folder := newInitFolder(t)
	old := folder.store(r)
	folder.init(program, 2)
	folder.check(folder.add(initHost+"-2", program, "--join="+old.gossip))
	old.restart(program)
	folder.awaitClients(old)
	folder.publish(old, "upgraded")
}
