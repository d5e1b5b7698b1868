//test:package norace
//test:package slow

package main

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/broker/listener"
	"github.com/shoalmq/shoal/broker/test/skiptest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/internal/envtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/system/agent"
)

// These tests run the real program: the test binary is one when its first
// argument is a command. A real node may lose its lease at any time, so these tests only wait for
// states. What clients need of a node is tested in virtual time, in test/scenario.
func TestMain(m *testing.M) {
	if agent.IsChild() {
		os.Exit(runAgent())
	}
	if len(os.Args) > 1 && (os.Args[1] == "serve" || os.Args[1] == "dev") {
		os.Exit(run(os.Args[1:]))
	}
	if len(os.Args) > 1 && os.Args[1] == aboutToExit {
		os.Exit(beAboutToExit())
	}
	if len(os.Args) > 2 && os.Args[1] == crashing {
		beCrashing(os.Args[2])
	}
	envtest.Clear()
	worldtest.Main(m)
}

// deadline is for what takes a moment on an idle machine.
const deadline = 5 * time.Minute

// eventually polls until ok, or fails the test with what the program said.
func eventually(t *testing.T, what string, said *buffer, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(deadline); !ok(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("%s: not within %v; the program said\n%s", what, deadline, said)
		}
	}
}

func program(t *testing.T) string {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return self
}

// process is a node in a process of its own.
type process struct {
	*exec.Cmd
	said       buffer
	mqtt, http string
}

// readyLine is as text or as JSON.
var readyLine = regexp.MustCompile(`msg"?[=:]"?ready\W.*mqtt"?[=:]"?127.0.0.1:(\d+)\W+http"?[=:]"?([\d.:]+)`)

// launch runs serve on free ports.
func launch(t *testing.T, dir string, flags ...string) *process {
	t.Helper()
	p := &process{Cmd: exec.Command(program(t), append([]string{"serve", "--node-id=a", "--data-dir=" + dir, "--shards=1", "--mqtt-addr=127.0.0.1:0",
		"--http-addr=127.0.0.1:0", "--gossip-addr=127.0.0.1:0", "--rpc-addr=127.0.0.1:0"}, flags...)...)}
	p.Stdout, p.Stderr = &p.said, &p.said
	if err := p.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Process.Kill(); p.Wait() })
	return p
}

// startNode is launch, and waits until the node is ready.
func startNode(t *testing.T, dir string, flags ...string) *process {
	t.Helper()
	p := launch(t, dir, flags...)
	eventually(t, "ready", &p.said, func() bool {
		m := readyLine.FindStringSubmatch(p.said.String())
		if m != nil {
			p.mqtt, p.http = m[1], m[2]
		}
		return m != nil
	})
	return p
}

func (p *process) get(t *testing.T, path string) (int, string) {
	t.Helper()
	resp, err := http.Get("http://" + p.http + path)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(body)
}

// TestServeFromStartToStop: a node starts, serves, and stops cleanly at SIGTERM.
func TestServeFromStartToStop(t *testing.T) {
	t.Parallel()
	p := startNode(t, t.TempDir())
	start, _, _ := strings.Cut(p.said.String(), " clients=mqtt://127.0.0.1:"+p.mqtt+" console=http://"+p.http+"\n")
	if start == p.said.String() || strings.Contains(start, "level=INFO msg=\"leader changed") || strings.Contains(start, "leads the group") {
		t.Errorf("the start does not end with the URLs, or has lines for each shard:\n%s", &p.said)
	}
	for path, want := range map[string]string{
		"/livez": "ok\n", "/startupz": "ok\n", "/readyz": "ok\n", "/metrics": "shoal_", "/api/v1/status": `"ready": true`,
		"/api/v1/profile/cpu?for=1s": "\x1f\x8b", // gzip
	} {
		eventually(t, path+" says "+want, &p.said, func() bool {
			code, body := p.get(t, path)
			return code == 200 && strings.Contains(body, want)
		})
	}
	eventually(t, "cluster status says so, too", &p.said, func() bool {
		out, err := shoal(testContext(t), nil, "cluster", "status", "--http-addr", p.http)
		return err == nil && strings.Contains(out, "\na     yes ")
	})
	must(p.Process.Signal(syscall.SIGTERM))
	if err := p.Wait(); err != nil {
		t.Errorf("after SIGTERM: %v\n%s", err, &p.said)
	}
}

// TestSecondSignal: two signals in quick succession count as one, so the node still drains. A later one ends it.
func TestSecondSignal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		signals, began := make(chan os.Signal, 3), time.Now()
		for _, after := range []time.Duration{1000, 1100, 3000} {
			time.AfterFunc(after*time.Millisecond, func() { signals <- syscall.SIGTERM })
		}
		var first time.Duration
		awaitSecondSignal(signals, func() { first = time.Since(began) })
		if second := time.Since(began); first != time.Second || second != 3*time.Second {
			t.Errorf("it drains after %v, and ends after %v", first, second)
		}
	})
}

// The second of two signals in a row may come when the process has done all and
// is about to exit. It must not be killed then.
func TestSignalsStayCaught(t *testing.T) {
	cmd := exec.Command(program(t), aboutToExit)
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Process.Kill(); cmd.Wait() })
	if _, err := io.ReadFull(stdout, make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	stdin.Close()
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
}

// aboutToExit is the argument of a process that has given up waiting for signals,
// says so, and exits when its standard input ends.
const aboutToExit = "about-to-exit"

func beAboutToExit() int {
	_, stop := untilSignal(func() {})
	stop()
	fmt.Print("x")
	if _, err := io.Copy(io.Discard, os.Stdin); err != nil {
		return cli.ExitFailed
	}
	return 0
}

//test:short
func TestServeRefusesBadInputAndChangesNothing(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	busy := startNode(t, filepath.Join(dir, "busy"))
	for _, tc := range []struct {
		flags []string
		code  int
		want  string
	}{
		{[]string{"--shards=none"}, cli.ExitUsage, `shoal: --shards: "none": want a whole number`},
		{[]string{"--shard=1"}, cli.ExitUsage, "shoal: unknown flag: --shard; the nearest known one is --shards"},
		{[]string{"--mqtt-addr=127.0.0.1:" + busy.mqtt}, cli.ExitFailed, "shoal: open listener: listener mqtt: 127.0.0.1:"},
		{[]string{"--http-addr=" + busy.http}, cli.ExitFailed, "shoal: open HTTP listener (http-addr): 127.0.0.1:"},
	} {
		data := filepath.Join(dir, "untouched")
		args := append([]string{"serve"}, tc.flags...)
		for _, usual := range []string{"--node-id=b", "--data-dir=" + data, "--mqtt-addr=127.0.0.1:0", "--http-addr=127.0.0.1:0",
			"--gossip-addr=127.0.0.1:0", "--rpc-addr=127.0.0.1:0"} {
			name, _, _ := strings.Cut(usual, "=")
			if !slices.ContainsFunc(tc.flags, func(flag string) bool { return strings.HasPrefix(flag, name+"=") }) {
				args = append(args, usual)
			}
		}
		out, err := exec.CommandContext(testContext(t), program(t), args...).CombinedOutput()
		if e, ok := err.(*exec.ExitError); !ok || e.ExitCode() != tc.code || !strings.HasPrefix(string(out), tc.want) {
			t.Errorf("%q: %v\n%s", tc.flags, err, out)
		}
		if _, err := os.Stat(data); !os.IsNotExist(err) {
			t.Errorf("%q made the data directory: %v", tc.flags, err)
		}
	}
	// A directory of another node, by its own name and by none.
	owned := filepath.Join(dir, "owned")
	first := startNode(t, owned)
	if err := errors.Join(first.Process.Signal(syscall.SIGTERM), first.Wait()); err != nil {
		t.Error(err)
	}
	other := exec.CommandContext(testContext(t), program(t), "serve", "--node-id=b", "--data-dir="+owned,
		"--mqtt-addr=127.0.0.1:0", "--http-addr=off", "--gossip-addr=127.0.0.1:0", "--rpc-addr=127.0.0.1:0")
	if out, err := other.CombinedOutput(); err == nil || !strings.Contains(string(out), `belongs to another node: "a", not "b"`) {
		t.Errorf("directory of another node: %v\n%s", err, out)
	}
	if again := startNode(t, owned, "--node-id="); !strings.Contains(again.said.String(), "msg=ready node=a ") {
		t.Errorf("it has lost its name\n%s", &again.said)
	}
	// A directory in use: the other's lock.
	out, err := exec.CommandContext(testContext(t), program(t), "serve", "--node-id=a", "--data-dir="+filepath.Join(dir, "busy"),
		"--mqtt-addr=127.0.0.1:0", "--http-addr=127.0.0.1:0", "--gossip-addr=127.0.0.1:0", "--rpc-addr=127.0.0.1:0").CombinedOutput()
	if e, ok := err.(*exec.ExitError); !ok || e.ExitCode() != cli.ExitFailed {
		t.Errorf("directory in use: %v\n%s", err, out)
	}
}

// skipIfShort leaves a slow test out of make test.
func skipIfShort(t *testing.T) {
	t.Helper()
	skiptest.Slow(t)
}

// unusedAddr is an address on which nobody listens.
func unusedAddr(t *testing.T) string {
	t.Helper()
	port, err := listener.UnusedPort()
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("127.0.0.1:%d", port)
}

func portOf(addr string) string {
	_, port, _ := net.SplitHostPort(addr)
	return port
}
