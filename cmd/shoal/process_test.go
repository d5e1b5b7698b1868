package main

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cmd/internal/envtest"
	"github.com/shoalmq/shoal/cmd/shoal/cli"
)

// These tests run the real program: the test binary is one when its first
// argument is a command.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && (os.Args[1] == "serve" || os.Args[1] == "dev") {
		os.Exit(run(os.Args[1:]))
	}
	if len(os.Args) > 1 && os.Args[1] == aboutToExit {
		os.Exit(beAboutToExit())
	}
	if len(os.Args) > 3 && os.Args[1] == idleClients {
		os.Exit(beIdleClients(os.Args[2], os.Args[3]))
	}
	if len(os.Args) > 2 && os.Args[1] == crashing {
		beCrashing(os.Args[2])
	}
	envtest.Clear()
	os.Exit(m.Run())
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

// startNode runs serve on free ports and waits until it is ready.
func startNode(t *testing.T, dir string, flags ...string) *process {
	t.Helper()
	return startListening(t, dir, append([]string{"--mqtt-addr=127.0.0.1:0"}, flags...)...)
}

// startListening is startNode for a node whose flags say where it listens for clients.
func startListening(t *testing.T, dir string, flags ...string) *process {
	t.Helper()
	p := &process{Cmd: exec.Command(program(t), append([]string{"serve", "--node-id=a", "--data-dir=" + dir, "--shards=2", "--failure-detection=slow",
		"--http-addr=127.0.0.1:0", "--gossip-addr=127.0.0.1:0", "--rpc-addr=127.0.0.1:0"}, flags...)...)}
	p.Stdout, p.Stderr = &p.said, &p.said
	if err := p.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Process.Kill(); p.Wait() })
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

// TestServeFromStartToStop: a node starts, serves, and stops cleanly at SIGTERM. Two signals in quick
// succession count as one, so the node still drains.
func TestServeFromStartToStop(t *testing.T) {
	t.Parallel()
	p := startNode(t, t.TempDir())
	for path, want := range map[string]string{
		"/livez": "ok\n", "/startupz": "ok\n", "/readyz": "ok\n", "/metrics": "shoal_", "/api/v1/status": `"ready": true`,
	} {
		eventually(t, path+" says "+want, &p.said, func() bool { // on a busy machine it may be unready for a moment
			code, body := p.get(t, path)
			return code == 200 && strings.Contains(body, want)
		})
	}
	eventually(t, "cluster status says so, too", &p.said, func() bool {
		out, err := shoal(testContext(t), nil, "cluster", "status", "--http-addr", p.http)
		return err == nil && strings.Contains(out, "\na     yes ")
	})
	// Two in a row are one, as timeout(1) sends it. A test that was held up between
	// them would send them too far apart.
	first := time.Now()
	for i := 0; i < 2 && time.Since(first) < duplicateSignalWindow/2; i++ {
		if err := p.Process.Signal(syscall.SIGTERM); err != nil {
			t.Fatal(err)
		}
	}
	if err := p.Wait(); err != nil {
		t.Errorf("after SIGTERM: %v\n%s", err, &p.said)
	}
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

// What a durable subscriber has not acknowledged is there the next time: also
// after kill -9, for every version of the protocol. At QoS 2 nothing comes
// twice; at QoS 1 what was acknowledged just before the kill may.
func TestDurableSessionsThroughKillMinus9(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	p := startNode(t, dir)
	ctx := testContext(t)
	sub := func(version, qos string, more ...string) []string {
		return append([]string{"sub", "-p", p.mqtt, "-V", version, "-i", "reader-" + version + "-" + qos, "-c", "-q", qos, "-t", "a/+", "-v"}, more...)
	}
	each := func(f func(version, qos string)) {
		var all sync.WaitGroup
		for _, version := range []string{"5", "311", "31"} {
			for _, qos := range []string{"1", "2"} {
				all.Go(func() { f(version, qos) })
			}
		}
		all.Wait()
	}
	each(func(version, qos string) {
		if _, err := shoal(ctx, nil, sub(version, qos, "-E")...); err != nil {
			t.Errorf("V%s QoS %s subscribes: %v\n%s", version, qos, err, &p.said)
		}
	})
	for _, m := range []string{"one\n", "\ntwo\nthree\n"} { // one of them empty
		if _, err := shoal(ctx, strings.NewReader(m), "pub", "-p", p.mqtt, "-q", "2", "-t", "a/b", "-l"); err != nil {
			t.Fatalf("publish: %v\n%s", err, &p.said)
		}
	}
	for round, want := range []string{"a/b one\na/b \n", "a/b two\na/b three\n"} {
		each(func(version, qos string) {
			got, err := shoal(ctx, nil, sub(version, qos, "-C", "2")...)
			again := qos == "1" && strings.Count(got, "\n") == 2 && strings.Contains("a/b one\na/b \na/b two\na/b three\n", got)
			if err != nil || got != want && !again {
				t.Errorf("round %d, V%s QoS %s: got %q, %v, want %q", round, version, qos, got, err, want)
			}
		})
		if err := p.Process.Kill(); err != nil {
			t.Fatal(err)
		}
		p.Wait()
		p = startNode(t, dir)
	}
}

func TestWhatCannotBePrintedIsNotAcknowledged(t *testing.T) {
	t.Parallel()
	p := startNode(t, t.TempDir())
	ctx := testContext(t)
	for _, version := range []string{"5", "311"} {
		args := []string{"sub", "-p", p.mqtt, "-V", version, "-i", "reader" + version, "-c", "-q", "1", "-t", "t/" + version}
		if _, err := shoal(ctx, nil, append(args, "-E")...); err != nil {
			t.Fatal(err)
		}
		if _, err := shoal(ctx, nil, "pub", "-p", p.mqtt, "-q", "1", "-t", "t/"+version, "-m", "kept"); err != nil {
			t.Fatal(err)
		}
		root := rootCommand()
		root.SetArgs(append(args, "-C", "1"))
		r, w := io.Pipe()
		r.Close()
		root.SetOut(w)
		if err := root.ExecuteContext(ctx); err == nil {
			t.Errorf("V%s: no error", version)
		}
		if got, err := shoal(ctx, nil, append(args, "-C", "1")...); got != "kept\n" {
			t.Errorf("V%s: got %q, %v", version, got, err)
		}
	}
}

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
		args := append([]string{"serve", "--node-id=b", "--data-dir=" + data, "--mqtt-addr=127.0.0.1:0", "--http-addr=127.0.0.1:0",
			"--gossip-addr=127.0.0.1:0", "--rpc-addr=127.0.0.1:0"}, tc.flags...)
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

// skipIfShort leaves a slow test out of make quick.
func skipIfShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("too slow for -short")
	}
}
