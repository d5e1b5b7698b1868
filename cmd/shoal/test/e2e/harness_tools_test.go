package e2e

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/test/skiptest"
)

// isLong reports whether chaos tests run for a long time, as in make chaos.
func isLong() bool { return os.Getenv("SHOAL_CHAOS") == "long" }

// unavailable skips a test because a tool or a right is missing. For root in CI, who can have
// everything, and with SHOAL_E2E=all, it fails the test instead.
func unavailable(t testing.TB, format string, args ...any) {
	t.Helper()
	if os.Getenv("CI") != "" && os.Getuid() == 0 || os.Getenv("SHOAL_E2E") == "all" {
		t.Fatalf(format, args...)
	}
	t.Skipf(format, args...)
}

// must fails the test at once if err is not nil.
func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// eventually calls ok until it returns nil. If that takes longer than patience, the test
// fails with the last error.
func eventually(t testing.TB, what string, ok func() error) {
	t.Helper()
	within(t, patience, what, ok)
}

// within is like eventually with another time limit.
func within(t testing.TB, limit time.Duration, what string, ok func() error) {
	t.Helper()
	for end := time.Now().Add(limit); ; time.Sleep(20 * time.Millisecond) {
		err := ok()
		if err == nil {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("%s: not within %v: %v", what, limit, err)
		}
	}
}

// comeAgain calls connect until it succeeds, for patience at most. Clients do that: a node may refuse
// them for a moment while a group has no leader.
func comeAgain(connect func() error) error {
	for end := time.Now().Add(patience); ; time.Sleep(backoffLeast) {
		if err := connect(); err == nil || time.Now().After(end) {
			return err
		}
	}
}

// command runs a program and returns its output. input is its standard input. The test fails
// if the program fails.
func command(t testing.TB, input, program string, args ...string) string {
	t.Helper()
	cmd := exec.Command(program, args...)
	cmd.Stdin = strings.NewReader(input)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s", program, strings.Join(args, " "), err, out)
	}
	return string(out)
}

// startMosquitto runs the Mosquitto broker until the test ends, and returns its address. more
// is added to its configuration.
func startMosquitto(t *testing.T, more string) string {
	t.Helper()
	broker, err := exec.LookPath("mosquitto")
	if err != nil {
		if broker, err = exec.LookPath("/usr/sbin/mosquitto"); err != nil {
			unavailable(t, "no mosquitto: apt-get install mosquitto")
		}
	}
	addr := unusedAddr(t)
	_, port, _ := strings.Cut(addr, ":")
	file := filepath.Join(t.TempDir(), "mosquitto.conf")
	must(t, os.WriteFile(file, fmt.Appendf(nil, "listener %s 127.0.0.1\nallow_anonymous true\n%s", port, more), 0o600))
	cmd := exec.Command(broker, "-c", file)
	var log strings.Builder
	cmd.Stdout, cmd.Stderr = &log, &log
	must(t, cmd.Start())
	t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
		if t.Failed() {
			t.Logf("mosquitto:\n%s", log.String())
		}
	})
	eventually(t, "mosquitto", func() error {
		nc, err := net.Dial("tcp", addr)
		if err == nil {
			nc.Close()
		}
		return err
	})
	return addr
}

// skipIfShort leaves a test out of make test, and out of a go test that does not ask for it.
func skipIfShort(t *testing.T) {
	t.Helper()
	skiptest.Needs(t, "the machine for whole processes, and often other programs")
}
