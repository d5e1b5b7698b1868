package e2e

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/logtest"
	"github.com/shoalmq/shoal/cluster/fencing"
)

// agents returns the child processes of a node that have not ended.
func (n *node) agents() (pids []int) {
	files, _ := filepath.Glob("/proc/[0-9]*/stat")
	for _, file := range files {
		pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(file)))
		if _, parent, lives := processState(pid); lives && parent == n.pid() {
			pids = append(pids, pid)
		}
	}
	return pids
}

func processState(pid int) (name string, parent int, lives bool) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return "", 0, false
	}
	_, rest, _ := strings.Cut(string(stat), "(")
	end := strings.LastIndexByte(rest, ')')
	fields := strings.Fields(rest[end+1:])
	parent, _ = strconv.Atoi(fields[1])
	return rest[:end], parent, fields[0] != "Z" && fields[0] != "X"
}

// awaitAgent returns the node's agent once it runs under its name, unless that is one of the former ones.
func (n *node) awaitAgent(former ...int) (pid int) {
	n.t.Helper()
	eventually(n.t, "the agent of "+n.name, func() error {
		pids := n.agents()
		if len(pids) != 1 || slices.Contains(former, pids[0]) {
			return fmt.Errorf("its children are %v", pids)
		}
		pid = pids[0]
		if name, _, _ := processState(pid); name != "fencing-agent" {
			return fmt.Errorf("its child is named %q", name)
		}
		return nil
	})
	return pid
}

func awaitGone(t testing.TB, pid int) {
	t.Helper()
	eventually(t, "the agent's end", func() error {
		if _, _, lives := processState(pid); lives {
			return errors.New("it runs")
		}
		return nil
	})
}

// statusDevice returns a client without a Client Identifier, whose retained Will says "offline".
func statusDevice(nodes []string, topic string) *person {
	p := newPerson(nodes, 0, packet.Connect{CleanStart: true, Will: &packet.Will{Topic: topic, Payload: []byte("offline"), QoS: 1, Retain: true}})
	p.version = packet.V311
	return p
}

// TestCrashIsReported: with default settings, the Wills of a killed node's clients do not wait for a grace. So they come before
// the "online" of a client that returns under another identifier. The directory's leader dies first.
func TestCrashIsReported(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := newCluster(t, 3, 1).serve()
	victim := c.leader("directory")
	others := slices.DeleteFunc(c.addrs(), func(a string) bool { return a == victim.mqtt })
	watcher := newPerson(others, 0, packet.Connect{ClientID: "watcher", HasSessionExpiry: true, SessionExpiry: 3600})
	must(t, watcher.online())
	must(t, watcher.subscribe(nil, packet.Subscription{Filter: "status/#", QoS: 1}))
	must(t, statusDevice([]string{victim.mqtt}, "status/1").online())

	// What scripts send to all processes of a service leaves the agent at work.
	agent := victim.awaitAgent()
	for _, s := range []syscall.Signal{syscall.SIGHUP, syscall.SIGUSR1, syscall.SIGINT, syscall.SIGTERM} {
		must(t, syscall.Kill(agent, s))
	}
	victim.kill()
	if will, err := watcher.nextPublish(); err != nil || string(will.Payload) != "offline" {
		t.Fatalf("the watcher gets %v, %v", will, err)
	}
	awaitGone(t, agent)
	if log := victim.tail(1 << 20); !strings.Contains(log, "the cluster knows that the process has ended") || strings.Contains(log, "has started another") {
		t.Errorf("the first agent has not reported the crash:\n%s", log)
	}
	for _, n := range c.nodes {
		if strings.Contains(n.tail(1<<20), "a node has not come back") {
			t.Errorf("node %s has waited for the grace", n.name)
		}
	}
}

// TestAgentIsNoBurden: an agent holds nothing of its node's and has another name. Its death fences nobody, and it is replaced.
// None stays behind, not even a frozen one.
func TestAgentIsNoBurden(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := newCluster(t, 3, 1)
	a, b, off := c.nodes[0], c.nodes[1], c.nodes[2]
	off.flags = append(off.flags, "--fencing-agent=false")
	c.serve()

	first := a.awaitAgent()
	must(t, syscall.Kill(first, syscall.SIGKILL))
	second := a.awaitAgent(first) // it was started while the node had all its files open
	files, err := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", second))
	must(t, err)
	for _, file := range files {
		if target, _ := os.Readlink(file); strings.HasPrefix(target, a.dir+"/") || strings.HasPrefix(target, "socket:") && filepath.Base(file) != "0" {
			t.Errorf("the agent holds %s", target)
		}
	}
	if line, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", second)); err != nil || strings.Contains(string(line), "shoal") {
		t.Errorf("a search for shoal finds the agent: %q, %v", line, err)
	}
	if pids := off.agents(); len(pids) > 0 {
		t.Errorf("with the key off, a node has the children %v", pids)
	}
	for _, n := range c.nodes {
		if strings.Contains(n.tail(1<<20), "a node has stopped") {
			t.Errorf("node %s was told of the end of a living node", n.name)
		}
	}

	must(t, syscall.Kill(second, syscall.SIGSTOP))
	a.stop()
	if _, _, lives := processState(second); lives {
		t.Error("a frozen agent has outlived the node's stop")
	}
	if log := a.tail(1 << 20); strings.Contains(log, "was killed") {
		t.Errorf("a stop in order is reported as a crash:\n%s", log)
	}

	// Nobody is left who could take the report.
	last := b.awaitAgent()
	c.kill(b, off)
	awaitGone(t, last)
}

// TestKillsWithoutAgent: nothing is lost if the agent is dead or frozen when its node dies.
//
//test:long
func TestKillsWithoutAgent(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	r, c := chaosConfig(t, 0, 0), newCluster(t, 3, 3).serve()
	l := startLoad(t, c, r.load())
	for i := range 6 {
		n := c.nodes[i%3]
		agent := n.awaitAgent()
		n.freeze() // so that it starts no other agent
		must(t, syscall.Kill(agent, []syscall.Signal{syscall.SIGKILL, syscall.SIGSTOP}[i%2]))
		n.kill()
		awaitAcked(l, l.ackedNow()+1000)
		c.serve()
		if name, _, lives := processState(agent); lives && name == "fencing-agent" { // its late report must not harm the new process
			must(t, syscall.Kill(agent, syscall.SIGCONT))
		}
		awaitGone(t, agent)
	}
	l.finish()
	c.awaitEqual()
}

// TestRefusedCopyFencesNobody: a copy of a data directory starts with the boot that its original runs with, and is refused.
// It starts no agent, and an agent at its socket reports nothing when it is killed.
func TestRefusedCopyFencesNobody(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := newCluster(t, 3, 1).serve()
	original := c.nodes[0]
	original.stop()
	sockets, err := os.MkdirTemp("", "shoal") // the path of a socket must be short
	must(t, err)
	defer os.RemoveAll(sockets)
	socket := filepath.Join(sockets, "s")
	withChild, withSocket := c.plan("child"), c.plan("socket")
	c.nodes = c.nodes[:3]
	for _, n := range []*node{withChild, withSocket} {
		must(t, exec.Command("cp", "-a", "--sparse=always", original.dir, n.dir).Run())
		n.name, n.flags = original.name, original.flags
	}
	withSocket.flags = append(slices.Clone(original.flags), "--fencing-socket="+socket)
	c.serve()
	c.nodes = append(c.nodes, withChild, withSocket)

	for _, n := range []*node{withChild, withSocket} {
		n.start()
		eventually(t, "the refusal", func() error {
			if !strings.Contains(n.tail(1<<20), "this data directory is a copy") {
				return errors.New("not in the log")
			}
			return nil
		})
	}
	if pids := withChild.agents(); len(pids) > 0 {
		t.Errorf("a refused copy has the children %v", pids)
	}
	conn, err := net.Dial("unix", socket)
	must(t, err)
	defer conn.Close()
	must(t, withSocket.read("/api/v1/status", new(any))) // meanwhile it accepts the agent
	c.kill(withChild, withSocket)
	var log logtest.Buffer
	if err := (&fencing.Agent{Log: slog.New(slog.NewTextHandler(&log, nil))}).Watch(t.Context(), conn); err == nil {
		t.Errorf("the agent has reported the end of a copy: %v", log.With("process"))
	}
	if fenced := original.metric("shoal_cluster_fenced_total"); fenced > 0 {
		t.Errorf("the original was fenced %v times", fenced)
	}
}
