package targettest

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/listener"
	"github.com/shoalmq/shoal/broker/test/skiptest"
	"github.com/shoalmq/shoal/cmd/internal/envtest"
)

// Unavailable skips a test because a program is missing. For root in CI, who can install
// everything, and with SHOAL_E2E=all, it fails the test instead.
func Unavailable(t testing.TB, format string, args ...any) {
	t.Helper()
	if os.Getenv("CI") != "" && os.Getuid() == 0 || envtest.Switch("SHOAL_E2E") == "all" {
		t.Fatalf(format, args...)
	}
	t.Skipf(format, args...)
}

// UnusedAddr returns a free address on loopback. No other test gets it, also while its server is down.
func UnusedAddr(t testing.TB) string {
	t.Helper()
	port, err := listener.UnusedPort()
	Must(t, err)
	return fmt.Sprintf("127.0.0.1:%d", port)
}

// Process is a server that a test has started.
type Process struct {
	cmd    *exec.Cmd
	exited chan struct{}
}

// StartProcess starts a server that appends its output to the file log, and waits until isReady
// returns nil. The caller stops it.
func StartProcess(t testing.TB, cmd *exec.Cmd, log string, isReady func() error) *Process {
	t.Helper()
	output, err := os.OpenFile(log, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	Must(t, err)
	defer output.Close()
	cmd.Stdout, cmd.Stderr = output, output
	endWithTest(cmd)
	Must(t, cmd.Start())
	p := &Process{cmd, make(chan struct{})}
	go func() {
		cmd.Wait()
		close(p.exited)
	}()
	for deadline := time.After(10 * time.Minute); ; {
		if err = isReady(); err == nil {
			return p
		}
		select {
		case <-time.After(50 * time.Millisecond):
			continue
		case <-p.exited:
		case <-deadline:
			p.Stop(os.Kill)
		}
		text, _ := os.ReadFile(log)
		t.Fatalf("%s did not start: %v\n%s", cmd.Path, err, text[max(0, len(text)-4000):])
	}
}

// Stop sends a signal, and waits for the end of the process.
func (p *Process) Stop(signal os.Signal) {
	if p.cmd.Process.Signal(signal) != nil {
		p.cmd.Process.Kill() // Windows has no other signal
	}
	<-p.exited
}

// Listens returns a function that reports whether a server accepts connections at addr.
func Listens(addr string) func() error {
	return func() error {
		conn, err := net.Dial("tcp", addr)
		if err == nil {
			conn.Close()
		}
		return err
	}
}

// Tool returns the path of a program that .ci/setup installs. It skips a test that is not asked for. If the program is
// missing, see Unavailable.
func Tool(t testing.TB, name string) string {
	t.Helper()
	skiptest.Needs(t, name)
	for _, place := range []string{name, "/usr/sbin/" + name} {
		if path, err := exec.LookPath(place); err == nil {
			return path
		}
	}
	Unavailable(t, "no %s: make setup installs it", name)
	return ""
}

// Mosquitto returns the path of that broker's program.
func Mosquitto(t testing.TB) string {
	t.Helper()
	return Tool(t, "mosquitto")
}
