//test:package slow

package fencing_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc"

	"github.com/shoalmq/shoal/broker/test/logtest"
	"github.com/shoalmq/shoal/cluster/fencing"
	"github.com/shoalmq/shoal/cluster/internal/network/raftnet"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	shoalpb "github.com/shoalmq/shoal/proto"
	peerpb "github.com/shoalmq/shoal/proto/peer"
)

// nodeVar makes the test binary run as a node, which opens the socket of this path and waits to
// be killed. whoVar has what it tells its agents.
const nodeVar, whoVar = "FENCING_TEST_SOCKET", "FENCING_TEST_PROCESS"

func TestMain(m *testing.M) {
	path := os.Getenv(nodeVar)
	if path == "" {
		os.Exit(m.Run())
	}
	var p fencing.Process
	if err := json.Unmarshal([]byte(os.Getenv(whoVar)), &p); err != nil {
		panic(err)
	}
	if _, err := fencing.Listen(path, func() fencing.Process { return p }); err != nil {
		panic(err)
	}
	fmt.Println("listening")
	select {}
}

// startNode returns a running node that can be killed.
func startNode(t *testing.T, path string, p fencing.Process) *exec.Cmd {
	t.Helper()
	who, err := json.Marshal(p)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), nodeVar+"="+path, whoVar+"="+string(who))
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Process.Kill() })
	if _, err := out.Read(make([]byte, 1)); err != nil {
		t.Fatalf("the node does not listen: %v", err)
	}
	return cmd
}

// directory answers for the other nodes, of which one leads the directory. It fences a process
// when it has heard of its end twice.
type directory struct {
	peerpb.UnimplementedPeerServer
	leads bool
	mu    sync.Mutex
	heard []string
}

func (d *directory) Lease(s grpc.BidiStreamingServer[shoalpb.LeaseRequest, shoalpb.LeaseReply]) error {
	for {
		r, err := s.Recv()
		if err != nil {
			return err
		}
		if !d.leads {
			return s.Send(&shoalpb.LeaseReply{NotLeader: true, Leader: "c"})
		}
		d.mu.Lock()
		d.heard = append(d.heard, fmt.Sprint(r.Node, r.Boot, r.Over))
		fenced := len(d.heard)%2 == 0
		d.mu.Unlock()
		if err := s.Send(&shoalpb.LeaseReply{Fenced: fenced, Reason: "the process is being declared dead"}); err != nil {
			return err
		}
	}
}

func (d *directory) all() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return strings.Join(d.heard, " ")
}

// serve returns the address at which s answers for a node.
func serve(t *testing.T, node string, s peerpb.PeerServer) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer(raftnet.ServerOptions(node, nil, nil)...)
	peerpb.RegisterPeerServer(server, s)
	go server.Serve(l)
	t.Cleanup(server.Stop)
	return l.Addr().String()
}

// TestAgent: the agent tells the directory's leader of each process that was killed, and of none
// that has stopped in order. It stays until the last one has ended.
func TestAgent(t *testing.T) {
	t.Parallel()
	leader := &directory{leads: true}
	a := fencing.Process{Node: "a", Boot: 1, Others: map[string]string{"b": serve(t, "b", &directory{}), "c": serve(t, "c", leader), "d": "127.0.0.1:1"}}
	path := filepath.Join(t.TempDir(), "s")
	ctx, cancel := context.WithCancel(t.Context())
	log := &logtest.Buffer{}
	has := func(text string) bool { return len(log.With(text, fmt.Sprintf(" boot=%d", a.Boot))) > 0 }
	agent, ended := fencing.Agent{Socket: path, Log: slog.New(slog.NewTextHandler(log, nil))}, make(chan struct{})
	go func() {
		defer close(ended)
		agent.Run(ctx)
	}()

	for _, killed := range []string{"a1 true a1 true", "a1 true a1 true a2 true a2 true"} {
		node := startNode(t, path, a)
		clustertest.Eventually(t, "the agent is connected", func() bool { return has("watching") })
		if err := node.Process.Kill(); err != nil {
			t.Fatal(err)
		}
		clustertest.Eventually(t, "the cluster knows", func() bool { return has("the cluster knows") })
		if heard := leader.all(); heard != killed {
			t.Errorf("the leader has heard %s, want %s", heard, killed)
		}
		a.Boot++
	}

	s, err := fencing.Listen(path, func() fencing.Process { return a })
	if err != nil {
		t.Fatal(err)
	}
	clustertest.Eventually(t, "the agent is connected", func() bool { return has("watching") })
	cancel()
	if _, err := fencing.Listen(path, nil); err == nil || !strings.Contains(err.Error(), "another process listens there") {
		t.Errorf("a second node on the socket gets %v", err)
	}
	select {
	case <-ended:
		t.Error("the agent has ended before the node")
	default:
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	<-ended
	if heard := leader.all(); strings.Contains(heard, "a3") {
		t.Errorf("the leader has heard of a process that stopped in order: %s", heard)
	}
}

// TestAgentNeedsProof: a line that cannot be read does not prove that the process has ended. The
// agent connects again.
func TestAgentNeedsProof(t *testing.T) {
	t.Parallel()
	leader := &directory{leads: true}
	path := filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	who, err := json.Marshal(fencing.Process{Node: "a", Boot: 1, Others: map[string]string{"c": serve(t, "c", leader)}})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		(&fencing.Agent{Socket: path, Log: slog.New(slog.DiscardHandler)}).Run(ctx)
	}()
	for range 3 {
		c, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if _, err := c.Write(append(who, "{\"Node\":\"a\n"...)); err != nil {
			t.Fatal(err)
		}
	}
	if heard := leader.all(); heard != "" {
		t.Errorf("the leader has heard %s", heard)
	}
	cancel()
	l.Close()
	<-ended
}

// TestNoSocket: a file of another kind is not removed.
func TestNoSocket(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte("text"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := fencing.Listen(path, nil); err == nil || !strings.Contains(err.Error(), "is not a socket") {
		t.Errorf("Listen returned %v", err)
	}
	if text, err := os.ReadFile(path); err != nil || string(text) != "text" {
		t.Errorf("the file has %q, %v", text, err)
	}
}
