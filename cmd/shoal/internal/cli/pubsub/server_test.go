package pubsub

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// TestServers: where the flags lead to.
func TestServers(t *testing.T) {
	for _, tc := range []struct {
		args                  []string
		servers               []string
		user, password, topic string
		tls                   bool
	}{
		{args: nil, servers: []string{"127.0.0.1:1883"}},
		{args: []string{"-h", "a,b:1884,::1,[::2]:5", "-p", "7"}, servers: []string{"a:7", "b:1884", "[::1]:7", "[::2]:5"}},
		{args: []string{"-h", "a", "--cafile", "x"}, servers: []string{"a:8883"}, tls: true},
		{args: []string{"-h", "a", "-p", "8883"}, servers: []string{"a:8883"}, tls: true},
		{args: []string{"--ws"}, servers: []string{"127.0.0.1:8083"}},
		{args: []string{"--ws", "--tls-use-os-certs"}, servers: []string{"127.0.0.1:8084"}, tls: true},
		{args: []string{"--unix", "/s"}, servers: []string{"/s"}},
		{args: []string{"-L", "mqtt://a"}, servers: []string{"a:1883"}},
		{args: []string{"-L", "mqtts://ann:p%40ss@a,b:9/x/#"}, servers: []string{"a:8883", "b:9"}, user: "ann", password: "p@ss", topic: "x/#", tls: true},
		{args: []string{"-L", "wss://ann@a/+?"}, servers: []string{"a:8084"}, user: "ann", topic: "+?", tls: true},
	} {
		var f clientFlags
		cmd := &cobra.Command{}
		f.add(cmd)
		if err := cmd.ParseFlags(tc.args); err != nil {
			t.Fatal(err)
		}
		if err := f.check(); err != nil {
			t.Errorf("%q: %v", tc.args, err)
		}
		if got := f.servers(); !slices.Equal(got, tc.servers) || f.user != tc.user || f.password != tc.password || f.topic != tc.topic || f.tls.isEnabled() != tc.tls {
			t.Errorf("%q: %q, user %q, password %q, topic %q, TLS %t", tc.args, got, f.user, f.password, f.topic, f.tls.isEnabled())
		}
	}
}

// TestServersFromVariables: the variables stand in for -h and --cafile, and give way to flags. -h alone keeps their TLS.
func TestServersFromVariables(t *testing.T) {
	t.Setenv("SHOAL_BROKER", "mqtts://a:8885,mqtts://b:8884")
	t.Setenv("SHOAL_BROKER_CA", "ours")
	for args, want := range map[string]string{
		"":                             "[a:8885 b:8884] CA=ours system=false",
		"--cafile x":                   "[a:8885 b:8884] CA=x system=false",
		"-p 1884":                      "[127.0.0.1:1884] CA= system=false",
		"-h c":                         "[c:8885] CA=ours system=true",
		"-h c:1,d":                     "[c:1 d:8885] CA=ours system=true",
		"-h c -p 2":                    "[c:2] CA=ours system=true",
		"-h c --ws":                    "[c:8084] CA=ours system=true",
		"-h c --cafile x":              "[c:8885] CA=x system=false",
		"-h c -p 1883":                 "[c:1883] CA= system=false",
		"-h c:1883":                    "[c:1883] CA= system=false",
		"-h mqtt://c":                  "[c:1883] CA= system=false",
		"-h c -p 8883":                 "[c:8883] CA=ours system=true",
		"-L mqtts://c/t":               "[c:8883] CA=ours system=true",
		"-h c --tls-use-os-certs=true": "[c:8885] CA= system=true",
		"--unix /s":                    "[/s] CA= system=false",
	} {
		var f clientFlags
		cmd := &cobra.Command{}
		f.add(cmd)
		if err := errors.Join(cmd.ParseFlags(strings.Fields(args)), f.check()); err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprintf("%v CA=%s system=%t", f.servers(), f.tls.ca, f.tls.useSystemCAs); got != want {
			t.Errorf("%s: %s, want %s", args, got, want)
		}
	}
}
