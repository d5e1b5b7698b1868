package config

import (
	"bytes"
	"slices"
	"strings"
	"testing"
)

// TestEveryChangeIsNoticed: a node that reads its configuration again says which keys differ. A
// key that it did not notice would seem to be in force.
func TestEveryChangeIsNoticed(t *testing.T) {
	t.Chdir(t.TempDir())
	write(t, "plain", "")
	before, err := load(t, nil, "--node-id=a")
	if err != nil {
		t.Fatal(err)
	}
	for _, k := range keyCases {
		after, err := load(t, nil, append([]string{"--node-id=a"}, append(strings.Fields(k.with), "--"+k.name+"="+k.value)...)...)
		if err != nil {
			t.Errorf("%s: %v", k.name, err)
		} else if differ := before.Differs(after); !slices.Contains(differ, k.name) {
			t.Errorf("%s has changed, and %q differ", k.name, differ)
		}
	}
	for prefix, cases := range sectionCases {
		section, _, _ := strings.Cut(prefix, ":")
		write(t, "c.yaml", cases[0].document(t, prefix, cases[0].value))
		after, err := load(t, nil, "--node-id=a", "--config=c.yaml")
		if err != nil {
			t.Errorf("%s: %v", prefix, err)
		} else if differ := before.Differs(after); !slices.Contains(differ, section) {
			t.Errorf("%s has changed, and %q differ", prefix, differ)
		}
	}
}

// TestOnlyThisHostByDefault: who starts the program without any setting opens nothing to the
// network, and needs no secrets.
//
//test:short
func TestOnlyThisHostByDefault(t *testing.T) {
	c, err := load(t, nil, "--node-id=a")
	if err != nil {
		t.Fatal(err)
	}
	addrs := []string{c.HTTPAddr, c.GossipAddr, c.RPCAddr}
	for _, l := range c.AllListeners {
		addrs = append(addrs, l.Addr)
	}
	for _, addr := range addrs {
		if !Loopback(addr) {
			t.Errorf("others can reach %s", addr)
		}
	}
	if len(c.AllListeners) != 1 || c.InsecureCluster || c.Authenticates() {
		t.Errorf("%d listeners, insecure cluster %t, authentication %t", len(c.AllListeners), c.InsecureCluster, c.Authenticates())
	}
}

// TestNoSecretIsPrinted: the printed configuration names files with secrets, and has nothing of
// what is in them. People send it to others when they ask for help.
func TestNoSecretIsPrinted(t *testing.T) {
	t.Chdir(t.TempDir())
	const secret = "correct horse battery staple"
	var args []string
	for _, key := range []string{"http-token-file", "password-file", "cluster-ca", "cluster-cert", "cluster-key", "gossip-key-file", "secrets-key-file", "http-tls-cert", "http-tls-key"} {
		write(t, key+".txt", secret)
		args = append(args, "--"+key+"="+key+".txt")
	}
	write(t, "c.yaml", "authentication:\n- scram: {file: scram.txt}\n- jwt: {algorithms: [HS256], secret-file: jwt.txt}\n- http: {url: 'http://a', headers-file: headers.txt}\n")
	for _, name := range []string{"scram.txt", "jwt.txt", "headers.txt"} {
		write(t, name, secret)
	}
	c, err := load(t, nil, append(args, "--node-id=a", "--config=c.yaml")...)
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	if err := c.WriteYAML(&out); err != nil {
		t.Fatal(err)
	}
	if text := out.String(); strings.Contains(text, secret) || strings.Count(text, ".txt") < 11 {
		t.Errorf("printed is\n%s", text)
	}
}
