package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// node is one node of a cluster. Its name, ports and data directory stay the same, while its
// process may be stopped and started again. Only the test's goroutine may call its methods.
// mqtt and dir never change, so any goroutine may read them.
type node struct {
	t           testing.TB
	name, dir   string
	mqtt, http  string
	gossip, rpc string
	flags       []string   // the same for all nodes
	program     string     // another binary than the one under test; "" for none
	pod         *container // if not nil, it replaces flags and the node's own arguments
	under       []string   // a command that runs the program, such as ip netns exec
	surface     *http.Client
	log         *os.File // of all processes, one after the other
	process     *exec.Cmd
	ended       chan error // receives the result of Wait for process
	frozen      bool
}

var httpClient = &http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}

// start starts the node's process. The kernel kills it if the test process ends.
func (n *node) start() {
	n.t.Helper()
	if testing.Short() && n.t.Name() != "TestAcknowledgedSurvivesKills" {
		n.t.Fatal("only one test starts nodes as processes in make test: begin this test with skipIfShort(t)")
	}
	args := append([]string{"serve", "--node-id=" + n.name, "--data-dir=" + n.dir, "--mqtt-addr=" + n.mqtt,
		"--http-addr=" + n.http, "--gossip-addr=" + n.gossip, "--rpc-addr=" + n.rpc}, n.flags...)
	env := environment()
	if n.pod != nil {
		args, env = n.pod.args, append(env, n.pod.env...)
	}
	binary := program
	if n.program != "" {
		binary = n.program
	}
	args = append(append(slices.Clone(n.under), binary), args...)
	fmt.Fprintf(n.log, "--- %s start %s\n", time.Now().Format(time.RFC3339Nano), strings.Join(args, " "))
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stdout, cmd.Stderr = n.log, n.log
	cmd.SysProcAttr = endWithParent()
	cmd.Env = env
	started, ended := make(chan error), make(chan error, 1)
	go func() {
		// Linux sends the parent-death signal when the thread that started the child ends, so
		// this thread must live as long as the child.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		started <- err
		if err == nil {
			ended <- cmd.Wait()
		}
	}()
	if err := <-started; err != nil {
		n.t.Fatalf("start node %s: %v", n.name, err)
	}
	n.process, n.ended, n.frozen = cmd, ended, false
}

// environment returns our environment without the variables for these tests, because the
// program would report them as unknown keys.
func environment() []string {
	return slices.DeleteFunc(os.Environ(), func(s string) bool { return strings.HasPrefix(s, "SHOAL_") })
}

func (n *node) running() bool { return n.process != nil }

func (n *node) pid() int { return n.process.Process.Pid }

// kill kills the process with SIGKILL and waits until it has ended.
func (n *node) kill() {
	n.t.Helper()
	n.signal(syscall.SIGKILL)
	n.wait()
}

// signal sends a signal and does not wait.
func (n *node) signal(s syscall.Signal) {
	n.t.Helper()
	n.ifEnded(func(err error) { n.t.Errorf("node %s has ended by itself: %v", n.name, err) })
	fmt.Fprintf(n.log, "--- %s %v\n", time.Now().Format(time.RFC3339Nano), s)
	n.process.Process.Signal(s)
	n.frozen = s == syscall.SIGSTOP
}

// ifEnded calls f with the result if the process has ended. It can be called again.
func (n *node) ifEnded(f func(error)) {
	select {
	case err := <-n.ended:
		n.ended <- err
		f(err)
	default:
	}
}

// wait waits until the process has ended, and returns its result.
func (n *node) wait() error {
	n.t.Helper()
	select {
	case err := <-n.ended:
		n.process = nil
		return err
	case <-time.After(patience):
		n.t.Fatalf("node %s does not end", n.name)
		return nil
	}
}

// stop stops the node with SIGTERM, as an operator does, and waits until it has ended.
func (n *node) stop() {
	n.t.Helper()
	n.signal(syscall.SIGTERM)
	if err := n.wait(); err != nil {
		n.t.Errorf("node %s, told to stop: %v", n.name, err)
	}
}

// restart stops the node and starts it with another binary. "" means the binary under test.
func (n *node) restart(with string) {
	n.t.Helper()
	n.stop()
	n.program = with
	n.start()
}

func (n *node) freeze() { n.signal(syscall.SIGSTOP) }
func (n *node) thaw()   { n.signal(syscall.SIGCONT) }

// operate runs "shoal cluster" with this node, as an operator does.
func (n *node) operate(args ...string) (string, error) {
	cmd := exec.Command(program, append(append([]string{"cluster"}, args...), "--http-addr="+n.http)...)
	cmd.Env = environment()
	out, err := cmd.CombinedOutput()
	if err != nil {
		return string(out), fmt.Errorf("shoal cluster %s: %w\n%s", strings.Join(args, " "), err, out)
	}
	return string(out), nil
}

// ask requests a path of the node's HTTP server.
func (n *node) ask(path string) (code int, body string, err error) {
	r, err := n.surface.Get("http://" + n.http + path)
	if err != nil {
		return 0, "", err
	}
	defer r.Body.Close()
	b, err := io.ReadAll(r.Body)
	return r.StatusCode, string(b), err
}

// read requests a path and decodes the JSON answer.
func (n *node) read(path string, into any) error {
	code, body, err := n.ask(path)
	if err != nil {
		return err
	}
	if code != http.StatusOK {
		return fmt.Errorf("%s of node %s: %d %s", path, n.name, code, body)
	}
	return json.Unmarshal([]byte(body), into)
}

// ready returns nil if /readyz answers 200, else an error with the answer.
func (n *node) ready() error {
	code, body, err := n.ask("/readyz")
	if err == nil && code != http.StatusOK {
		err = fmt.Errorf("node %s: %d %s", n.name, code, strings.TrimSpace(body))
	}
	return err
}

// status contains the fields of /api/v1/status that the tests use.
type status struct {
	ClusterID string `json:"cluster_id"`
	Version   uint32 `json:"version"`
	Ready     bool   `json:"ready"`
	Nodes     []struct {
		Node string `json:"node"`
		Disk string `json:"disk"`
		Up   bool   `json:"up"`
		Host string `json:"host"`
		Zone string `json:"zone"`
	} `json:"nodes"`
	Groups    []groupStatus `json:"groups"`
	Placement []struct {
		Group    string   `json:"group"`
		Replicas []string `json:"replicas"`
		Joining  string   `json:"joining"`
		Leaving  string   `json:"leaving"`
		Slots    int      `json:"slots"`
	} `json:"placement"`
}

type groupStatus struct {
	Group    string `json:"group"`
	State    string `json:"state"`
	Term     uint64 `json:"term"`
	Applied  uint64 `json:"applied"`
	Leader   string `json:"leader"`
	Sessions int    `json:"sessions"`
	Queued   int    `json:"queued"`
	Outbox   int    `json:"outbox"`
	// Replicas have the form "node (voter)". The preferred leader is the first.
	Replicas []string `json:"replicas"`
}

func (n *node) status() (status, error) {
	var s status
	err := n.read("/api/v1/status", &s)
	return s, err
}

// replica is the hash of a group's state on one node.
type replica struct {
	Group   string `json:"group"`
	Applied uint64 `json:"applied"`
	Digest  string `json:"digest"`
}

func (n *node) digests() (list []replica, err error) {
	err = n.read("/api/v1/digest", &list)
	return list, err
}

// metric returns the sum of a metric over all its labels, or over those that contain a text.
func (n *node) metric(name string, text ...string) (sum float64) {
	n.t.Helper()
	for series, value := range n.series(name) {
		if len(text) == 0 || strings.Contains(series, text[0]) {
			sum += value
		}
	}
	return sum
}

// series returns the values of a metric by their labels, such as {group="shard-1"}.
func (n *node) series(name string) map[string]float64 {
	n.t.Helper()
	values := map[string]float64{}
	var body string
	eventually(n.t, "metrics of node "+n.name, func() (err error) {
		_, body, err = n.ask("/metrics")
		return err
	})
	for line := range strings.Lines(body) {
		rest, ok := strings.CutPrefix(strings.TrimSpace(line), name)
		if !ok || (rest[0] != '{' && rest[0] != ' ') {
			continue
		}
		blank := strings.LastIndexByte(rest, ' ')
		value, err := strconv.ParseFloat(rest[blank+1:], 64)
		if err != nil {
			n.t.Fatalf("metric %q: %v", line, err)
		}
		values[rest[:blank]] = value
	}
	return values
}

// tail returns the last lines of the node's log.
func (n *node) tail(bytesMost int64) string {
	f, err := os.Open(n.log.Name())
	if err != nil {
		return err.Error()
	}
	defer f.Close()
	if st, err := f.Stat(); err == nil && st.Size() > bytesMost {
		f.Seek(-bytesMost, io.SeekEnd)
	}
	b, _ := io.ReadAll(f)
	if int64(len(b)) == bytesMost {
		b = b[bytes.IndexByte(b, '\n')+1:]
	}
	return string(b)
}

// keepLog moves the log to dir, so that it is not deleted with the test, and returns its new
// name.
func (n *node) keepLog(dir string) string {
	to := filepath.Join(dir, filepath.Base(n.log.Name()))
	if err := os.Rename(n.log.Name(), to); err != nil {
		return err.Error()
	}
	return to
}
