package fencing

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"reflect"
	"sync"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/network/sockets"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/trust"
)

// updateInterval is how often a node checks whether its agents need an update.
const updateInterval = time.Second

// Process is what a node tells its agents. They report nothing for the zero value.
type Process struct {
	Node string
	Boot uint64
	// Cluster is the id of its cluster.
	Cluster string
	// Others has the other nodes, and the "host:port" at which they accept calls.
	Others map[string]string
	// Secrets has the files for calls to them.
	Secrets trust.Config
	// Stopped says that the process is ending cleanly, and has told the cluster itself.
	Stopped bool
}

// Socket is the node's end of the connections to its agents. It is safe for concurrent use.
type Socket struct {
	l        net.Listener
	describe func() Process
	changed  *task.Broadcast
	closing  chan struct{}
	agents   sync.WaitGroup
}

// Listen opens the socket, and replaces one that an ended process has left. now returns what the
// agents are told.
func Listen(path string, now func() Process) (*Socket, error) {
	if err := removeStale(path); err != nil {
		return nil, err
	}
	l, err := net.Listen("unix", path)
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(path, 0o600); err != nil {
		l.Close()
		return nil, err
	}
	return Serve(l, now), nil
}

// Serve is Listen for agents whose connections come from l. Only the kernel of this machine may carry them.
func Serve(l net.Listener, now func() Process) *Socket {
	s := &Socket{l: l, describe: now, changed: task.NewBroadcast(), closing: make(chan struct{})}
	s.agents.Go(s.accept)
	return s
}

// Update tells the agents at once what has changed.
func (s *Socket) Update() { s.changed.Wake() }

func removeStale(path string) error {
	switch st, err := os.Lstat(path); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case st.Mode().Type() != fs.ModeSocket:
		return fmt.Errorf("%s exists and is not a socket; remove it or choose another path", path)
	}
	if c, err := net.Dial("unix", path); err == nil {
		c.Close()
		return fmt.Errorf("%s: another process listens there", path)
	}
	return os.Remove(path)
}

func (s *Socket) accept() {
	for {
		c, err := s.l.Accept()
		if err != nil {
			return // closed
		}
		s.agents.Go(func() { s.serveAgent(sockets.Conn(c)) })
	}
}

// serveAgent sends the Process to an agent, and sends it again when it changes. It closes the
// connection only when the agent has, or when the node has stopped.
func (s *Socket) serveAgent(c net.Conn) {
	defer c.Close()
	gone := make(chan struct{})
	s.agents.Go(func() {
		defer close(gone)
		_, _ = io.Copy(io.Discard, c) // ends with the connection
	})
	for told := (Process{}); ; {
		changed := s.changed.Next()
		// A write that fails is no reason to close: the agent would take the node for dead.
		if p := s.describe(); !reflect.DeepEqual(p, told) && writeProcess(c, p) == nil {
			told = p
		}
		select {
		case <-task.NextBeat(updateInterval):
		case <-changed:
		case <-gone:
			return
		case <-s.closing:
			told.Stopped = true
			_ = writeProcess(c, told) // otherwise the agent tells the cluster, which is true as well
			return
		}
	}
}

// writeProcess writes p as a line of JSON. The newline comes first, so that the agent notices if
// the previous line was cut off.
func writeProcess(c net.Conn, p Process) error {
	line, err := json.Marshal(p)
	if err == nil {
		err = c.SetWriteDeadline(time.Now().Add(updateInterval))
	}
	if err == nil {
		_, err = c.Write(append([]byte("\n"), line...))
	}
	return err
}

// Close tells the agents that the node has stopped cleanly. The node calls it when nothing
// else of it runs.
func (s *Socket) Close() error {
	close(s.closing)
	err := s.l.Close()
	s.agents.Wait()
	return err
}
