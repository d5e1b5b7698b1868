package main

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/spf13/pflag"

	"github.com/shoalmq/shoal/broker/logtest"
	"github.com/shoalmq/shoal/cmd/shoal/clitest"
	"github.com/shoalmq/shoal/cmd/shoal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/servertest"
)

type buffer = logtest.Buffer

// shoal runs one command line to its end.
func shoal(ctx context.Context, in io.Reader, args ...string) (string, error) {
	return clitest.Run(ctx, rootCommand(), in, args...)
}

func testContext(t *testing.T) context.Context { t.Helper(); return clitest.Context(t) }

func hasCode(err error, code int) bool { return clitest.HasCode(err, code) }

// TestMistypedCommand: the error names the command that is probably meant.
func TestMistypedCommand(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"serv":         `unknown command "serv" for "shoal"; did you mean serve? (see shoal --help)`,
		"client lsit":  `unknown command "lsit" for "shoal client"; did you mean list? (see shoal client --help)`,
		"cluster else": `unknown command "else" for "shoal cluster" (see shoal cluster --help)`,
	} {
		_, err := shoal(testContext(t), nil, strings.Fields(args)...)
		if !hasCode(err, 2) || err.Error() != want {
			t.Errorf("%s: got %v, want %s", args, err, want)
		}
	}
}

// TestPubOverTransports: as with mosquitto_pub, any file of certificates means TLS.
func TestPubOverTransports(t *testing.T) {
	t.Parallel()
	ctx, dir := testContext(t), t.TempDir()
	cert, key := servertest.KeyPair(t, dir) // for 127.0.0.1, and its own authority
	socket := filepath.Join(dir, "socket")
	d, _ := startInside(t, "a", new(atomic.Uint64), "--data-dir="+filepath.Join(dir, "data"), "--gossip-addr=127.0.0.1:0",
		"--mqtts-addr=127.0.0.1:0", "--ws-addr=127.0.0.1:0", "--wss-addr=127.0.0.1:0", "--unix-socket="+socket, "--tls-cert="+cert, "--tls-key="+key)
	awaitReady(t, d)
	port := func(name string) string { return portOf(d.listener(name)) }
	authorities := filepath.Join(dir, "authorities")
	if err := errors.Join(os.Mkdir(authorities, 0o700), os.Link(cert, filepath.Join(authorities, "one.crt"))); err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		args string
		want string // a part of the error, or empty
	}{
		{"--cafile " + cert + " -p " + port("mqtts"), ""},
		{"--capath " + authorities + " -p " + port("mqtts"), ""},
		{"--capath " + authorities + " --tls-alpn mqtt -p " + port("mqtts"), ""},
		{"--cafile " + cert + " -p " + port("mqtts") + " -h localhost", "certificate is not valid for any names, but wanted to match localhost; use a name that is in the server's certificate"},
		{"--cafile " + cert + " -p " + port("mqtts") + " -h localhost --insecure", ""},
		{"--tls-use-os-certs -p " + port("mqtts"), "certificate signed by unknown authority; give the CA of the server with --cafile"},
		{"--ws -p " + port("ws"), ""},
		{"-L ws://127.0.0.1:" + port("ws") + "/", ""},
		{"--ws --cafile " + cert + " -p " + port("wss"), ""},
		{"-L wss://127.0.0.1:" + port("wss") + "/ --cafile " + cert, ""},
		{"--unix " + socket, ""},
		{"-p " + port("mqtts"), "does it require TLS"},
	} {
		_, err := shoal(ctx, nil, append([]string{"pub", "-t", "t", "-m", "m", "-q", "1"}, strings.Fields(tc.args)...)...)
		if err == nil && tc.want != "" || err != nil && (tc.want == "" || !strings.Contains(err.Error(), tc.want)) {
			t.Errorf("%s: %v, want %q", tc.args, err, tc.want)
		}
	}
}

func loadConfig(t *testing.T, args ...string) *config.Config {
	t.Helper()
	flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	config.AddFlags(flags)
	if err := flags.Parse(append(args, "--node-id=a")); err != nil {
		t.Fatal(err)
	}
	c, err := config.Load(flags, nil)
	if err != nil {
		t.Fatal(err)
	}
	return c
}
