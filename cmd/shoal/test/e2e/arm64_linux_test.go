package e2e

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// emulator runs programs for arm64. It keeps the host's order of memory accesses, which is stricter than an ARM's.
const emulator = "qemu-aarch64-static"

// emulate gives it 512 GiB of addresses, as small ARM computers have. It needs memory for each page that a program
// reserves, and a node reserves terabytes where it can.
const emulate = "prlimit --as=549755813888 " + emulator

// needTCPInfo are the tests that read TCP_INFO, of which the emulator passes on only four bytes.
const needTCPInfo = "^(TestLastMoved|TestKernelKeepsToTheLimit)$"

// goForARM runs a command of Go for arm64, at the root of the module.
func goForARM(t *testing.T, args ...string) {
	t.Helper()
	if _, err := exec.LookPath(emulator); err != nil {
		unavailable(t, "no %s: apt-get install qemu-user-static", emulator)
	}
	cmd := exec.CommandContext(t.Context(), "go", args...)
	cmd.Dir, cmd.Env = "../../../..", append(os.Environ(), "GOARCH=arm64", "CGO_ENABLED=0", "HEAPTEST_EXEC="+emulator)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("go %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

// moveToARM lets the next process of a node be one for arm64.
func moveToARM(t *testing.T, n *node) {
	t.Helper()
	n.program, n.under = filepath.Join(t.TempDir(), "shoal"), strings.Fields(emulate)
	goForARM(t, "build", "-o", n.program, "./cmd/shoal")
}

// TestARMPackages runs the short tests of the packages with raw system calls, the poller and the stored formats.
//
//test:long
func TestARMPackages(t *testing.T) {
	skipIfShort(t)
	goForARM(t, "test", "-short", "-count=1", "-vet=off", "-tags=virtualtime", "-ldflags=-checklinkname=0", "-exec="+emulate, "-skip="+needTCPInfo,
		"./broker", "./broker/transport", "./broker/listener", "./cluster/internal/network/sockets", "./cluster/internal/network/raftnet", "./cluster/task", "./storage/...")
}

// TestARMBesideOthers: each of three nodes is killed under load, so the one for arm64 is twice needed for a majority.
// It computes the same state as the others.
//
//test:long
func TestARMBesideOthers(t *testing.T) {
	skipIfShort(t)
	r, c := chaosConfig(t, 3, 0), newCluster(t, 3, 3)
	moveToARM(t, c.nodes[0])
	l := startLoad(t, c.serve(), r.load())
	r.repeat(l, func(round int, _ *rand.Rand) {
		c.kill(c.nodes[round%3])
		awaitAcked(l, l.ackedNow()+1000) // more than the windows of all publishers
		c.serve()
	})
	t.Log(l.finish())
	c.awaitEqual()
}

// TestARMOpensDataDirectory: it finds a queue and a retained message, of which a part is in a checkpoint and a part only in the log.
//
//test:long
func TestARMOpensDataDirectory(t *testing.T) {
	skipIfShort(t)
	c := newCluster(t, 1, 3).serve()
	n := c.nodes[0]
	host, port, _ := strings.Cut(n.mqtt, ":")
	client := func(input string, args ...string) string {
		return command(t, input, program, slices.Concat(args, []string{"-h", host, "-p", port, "-q", "2", "-t", "jobs"})...)
	}
	var jobs []string
	for i := range 2000 {
		jobs = append(jobs, fmt.Sprintln("job", i))
	}
	client("", "sub", "-i", "away", "-c", "-E")
	client(strings.Join(jobs[:1000], ""), "pub", "-l", "-r")
	n.stop()
	c.serve()
	client(strings.Join(jobs[1000:], ""), "pub", "-l", "-r")
	n.kill()

	moveToARM(t, n)
	c.serve()
	wait := fmt.Sprint(patience.Seconds())
	if got := client("", "sub", "-i", "away", "-c", "-C", "2000", "-W", wait); got != strings.Join(jobs, "") {
		t.Errorf("the queue has:\n%s", got)
	}
	if got := client("", "sub", "-C", "1", "-W", wait); got != jobs[1999] {
		t.Errorf("the retained message is %q", got)
	}
}
