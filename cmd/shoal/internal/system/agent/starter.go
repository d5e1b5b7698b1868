package agent

import (
	"context"
	"log/slog"
	"net"
	"os"
	"sync"
	"time"

	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cmd/shoal/internal/system"
)

const (
	// After an agent has ended, the next one starts after firstPause. The pause doubles up to longestPause while
	// agents cannot start, or live for less than that.
	firstPause   = 100 * time.Millisecond
	longestPause = time.Minute
)

// Starter is a net.Listener whose every connection leads to a new agent. One agent runs at a time, until its
// connection is closed. Only one goroutine may call Accept.
type Starter struct {
	logFormat string
	log       *slog.Logger
	ctx       context.Context // ends with Close
	cancel    context.CancelFunc

	// Accept owns these.
	ended chan struct{} // closed when the latest agent is gone; nil before the first
	began time.Time     // of the latest attempt
	pause time.Duration
}

// NewStarter returns a Starter whose agents log to this process's standard error, as text or json.
func NewStarter(logFormat string, log *slog.Logger) *Starter {
	ctx, cancel := context.WithCancel(context.Background())
	return &Starter{logFormat: logFormat, log: log, ctx: ctx, cancel: cancel}
}

// Accept waits until no agent runs, and starts one. It fails only after Close.
func (s *Starter) Accept() (net.Conn, error) {
	if s.ended != nil {
		select {
		case <-s.ended:
		case <-s.ctx.Done():
		}
	}
	for s.awaitTurn(); s.ctx.Err() == nil; s.awaitTurn() {
		c, end, err := system.StartCompanion(processName, append(os.Environ(), childEnv+"="+s.logFormat))
		if err != nil {
			s.log.Warn("cannot start the fencing agent: if this node crashes, failover takes seconds. To run without one, set fencing-agent: false", "err", err)
			continue
		}
		if s.ended != nil {
			s.log.Warn("the fencing agent had ended: this node has started another")
		}
		ended := make(chan struct{})
		s.ended = ended
		return &conn{c, sync.OnceFunc(func() { end(); close(ended) })}, nil
	}
	return nil, net.ErrClosed
}

// awaitTurn pauses before each attempt but the first.
func (s *Starter) awaitTurn() {
	if !s.began.IsZero() {
		if time.Since(s.began) > longestPause {
			s.pause = 0
		}
		s.pause = min(max(2*s.pause, firstPause), longestPause)
		task.Pause(s.ctx, s.pause)
	}
	s.began = time.Now()
}

// Close ends Accept. An agent runs on until its connection is closed.
func (s *Starter) Close() error {
	s.cancel()
	return nil
}

// Addr implements net.Listener.
func (s *Starter) Addr() net.Addr { return &net.UnixAddr{Net: "unix"} }

// conn is the node's end of the connection to an agent.
type conn struct {
	*net.UnixConn
	endAgent func()
}

// Close kills the agent first, also a frozen one, so that it never sees a living node close the connection.
func (c *conn) Close() error {
	c.endAgent()
	return c.UnixConn.Close()
}
