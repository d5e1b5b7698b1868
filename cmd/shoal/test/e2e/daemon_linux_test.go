package e2e

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/shoalmq/shoal/broker/packet"
)

// inShell makes the node run in a shell, as "$@" in this script, and log much.
func inShell(t *testing.T, script string) (*cluster, *node) {
	c := newCluster(t, 1, 1)
	n := c.nodes[0]
	n.under, n.flags = []string{"sh", "-c", script, "sh"}, append(n.flags, "--log-level=debug")
	return c, n
}

// fillLog makes a node with the level debug log 200 KB, and checks that it acknowledges messages.
func fillLog(t *testing.T, c *cluster) {
	t.Helper()
	for i := range 100 {
		p := newPerson(c.addrs(), 0, packet.Connect{ClientID: fmt.Sprintf("%01000d", i), CleanStart: true})
		must(t, p.publish(packet.Publish{Topic: []byte("a"), QoS: 1, Retain: true, Payload: []byte("x")}, nil))
		p.offline()
	}
}

// newFIFO returns the path of a named pipe, and a function that opens it for a reader.
func newFIFO(t *testing.T) (path string, open func() *os.File) {
	path = filepath.Join(t.TempDir(), "fifo")
	must(t, unix.Mkfifo(path, 0o600))
	return path, func() *os.File {
		r, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0)
		must(t, err)
		t.Cleanup(func() { r.Close() })
		return r
	}
}

// TestBrokenOutput: whatever the output of its log is, a node serves and stops in order.
//
//test:long
func TestBrokenOutput(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	for name, script := range map[string]string{
		"closed":                `exec "$@" <&- >&- 2>&-`,
		"full disk":             `exec "$@" >/dev/full 2>&1`,
		"pipe that is not read": `exec "$@" >FIFO 2>&1`,
		"file at ulimit -f":     `truncate -s 1G FIFO.log; ulimit -f 1000000; exec "$@" >>FIFO.log 2>&1`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			fifo, open := newFIFO(t)
			open()
			c, n := inShell(t, strings.ReplaceAll(script, "FIFO", fifo))
			fillLog(t, c.serve())
			n.stop()
		})
	}
}

// TestLogReaderLeaves: as with "shoal serve | head", or a log collector that is restarted.
//
//test:long
func TestLogReaderLeaves(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	fifo, open := newFIFO(t)
	r := open()
	c, n := inShell(t, `exec "$@" >`+fifo+` 2>&1`)
	c.serve()
	r.Close()
	fillLog(t, c)
	eventually(t, "dropped lines are counted", func() error {
		if dropped := n.metric("shoal_log_lines_dropped_total"); dropped < 100 {
			return fmt.Errorf("%v lines", dropped)
		}
		return nil
	})
	r, log := open(), make(chan []byte)
	go func() { text, _ := io.ReadAll(r); log <- text }()
	n.stop()
	if text := <-log; !regexp.MustCompile(`(?s)log lines were dropped[^\n]*lines\W+\d{3}.*msg\W+stopped`).Match(text) {
		t.Errorf("the new reader gets\n%.3000s", text)
	}
}

// TestSecondSignalWithFullOutput: it ends the process although nobody reads its last line.
//
//test:long
func TestSecondSignalWithFullOutput(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	fifo, open := newFIFO(t)
	open()
	c, n := inShell(t, `exec "$@" --drain-delay=1m >`+fifo+` 2>&1`)
	fillLog(t, c.serve())
	eventually(t, "the end", func() error {
		if n.process.Process.Signal(syscall.SIGTERM) == nil {
			return errors.New("it runs")
		}
		return nil
	})
	if err := n.wait(); fmt.Sprint(err) != "exit status 1" {
		t.Errorf("the process ended with %v", err)
	}
}

var harmlessSignals = []syscall.Signal{
	syscall.SIGHUP, syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGPIPE, syscall.SIGTTOU, syscall.SIGWINCH, syscall.SIGXFSZ, syscall.SIGALRM, syscall.SIGCHLD,
}

// TestSignalsOfSurroundings: they neither end nor suspend a node, also while it waits for other nodes.
// SIGTERM stops such a node in order, and without the drain delay.
//
//test:long
func TestSignalsOfSurroundings(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	for name, script := range map[string]string{"usual": `exec "$@"`, "nohup": `trap "" HUP; exec "$@"`} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := newCluster(t, 3, 1).nodes[0]
			n.under = []string{"sh", "-c", script + " --drain-delay=1m", "sh"}
			n.start()
			eventually(t, "a probe", func() error { _, _, err := n.ask("/livez"); return err })
			for _, s := range harmlessSignals {
				n.signal(s)
			}
			eventually(t, "the reload", func() error {
				if log := n.tail(1 << 20); !strings.Contains(log, "SIGHUP: reloading") {
					return fmt.Errorf("the log is\n%s", log)
				}
				return nil
			})
			n.stop()
			if log := n.tail(1 << 20); strings.Contains(log, "still serving clients") {
				t.Errorf("a node that never had clients waits for load balancers:\n%s", log)
			}
		})
	}
}

// TestDevOutlivesItsReader: as with "shoal dev | head". Then it still starts a killed node again, and
// leaves nothing behind. A short command ends when its reader has gone.
//
//test:long
func TestDevOutlivesItsReader(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	piped := func(args ...string) (*exec.Cmd, *os.File) {
		r, w, err := os.Pipe()
		must(t, err)
		defer w.Close()
		cmd := exec.Command(program, args...)
		cmd.Stdout, cmd.Env = w, environment()
		t.Cleanup(func() { r.Close(); cmd.Process.Kill() })
		cmd.Env = append(cmd.Env, "TMPDIR="+t.TempDir())
		must(t, cmd.Start())
		return cmd, r
	}
	dev, r := piped("dev", "--base-port=0", "--shards=1", "--log-level=info", "--restart-after=1ms")
	var ready []string
	for lines := bufio.NewScanner(r); ready == nil; {
		if !lines.Scan() {
			t.Fatalf("dev has ended: %v", dev.Wait())
		}
		ready = regexp.MustCompile(`^node \w  mqtt \S+:(\d+)  http \S+  pid (\d+)$`).FindStringSubmatch(lines.Text())
	}
	r.Close()
	for _, s := range harmlessSignals {
		must(t, dev.Process.Signal(s))
	}
	pid, _ := strconv.Atoi(ready[2])
	must(t, syscall.Kill(pid, syscall.SIGKILL))
	pub := func() error {
		return exec.Command(program, "pub", "-p", ready[1], "-q", "1", "-r", "-t", "a", "-m", "x").Run()
	}
	eventually(t, "the node again", pub)

	sub, r := piped("sub", "-p", ready[1], "-t", "a")
	r.Close()
	if err := sub.Wait(); fmt.Sprint(err) != "signal: broken pipe" {
		t.Errorf("sub ended with %v", err)
	}

	must(t, dev.Process.Signal(syscall.SIGTERM))
	must(t, dev.Wait())
	if left, _ := os.ReadDir(strings.TrimPrefix(dev.Env[len(dev.Env)-1], "TMPDIR=")); len(left) > 0 {
		t.Errorf("dev has left %v", left)
	}
}

// TestArbitraryUser: OpenShift runs the image with a user id that has no name and no home, and the group 0.
// Only that group may use /data.
//
//test:long
func TestArbitraryUser(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	setpriv, err := exec.LookPath("setpriv")
	if err != nil || os.Getuid() != 0 {
		unavailable(t, "needs root and setpriv")
	}
	dockerfile, err := os.ReadFile("../../../../deploy/Dockerfile")
	must(t, err)
	if !regexp.MustCompile(`(?s)chmod 0770 /out/root/data\s.*--chown=65532:0 /out/root/ /\n`).Match(dockerfile) {
		t.Error("the image's /data is not as this test has it")
	}
	root, err := os.MkdirTemp("", "shoal-user-")
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(root) })
	must(t, exec.Command("sh", "-c", `cd "$1" && chmod 755 . && install -m 755 "$2" shoal && install -d -o 65532 -g 0 -m 770 data`, "sh", root, program).Run())
	c := newCluster(t, 1, 1)
	n := c.nodes[0]
	n.dir, n.program = root+"/data", root+"/shoal"
	n.under = []string{setpriv, "--reuid=1000710000", "--regid=0", "--clear-groups", "--pdeathsig=keep", "env", "-i", "-C", "/"}
	for range 2 {
		p := newPerson(c.serve().addrs(), 0, packet.Connect{ClientID: "p", CleanStart: true})
		must(t, p.publish(packet.Publish{Topic: []byte("a"), QoS: 1, Retain: true, Payload: []byte("x")}, nil))
		p.offline()
		n.stop()
	}
}
