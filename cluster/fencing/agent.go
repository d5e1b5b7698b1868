package fencing

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/network/raftnet"
	"github.com/shoalmq/shoal/cluster/internal/state/lease"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/trust"
	shoalpb "github.com/shoalmq/shoal/proto"
	peerpb "github.com/shoalmq/shoal/proto/peer"
)

// retryDelay is the pause between two tries to reach the node, or the directory's leader.
const retryDelay = 50 * time.Millisecond

// reportTimeout limits a report to the cluster. After that time the lease has run out anyway. Tests
// change it.
var reportTimeout = lease.Slow.Silence()

// Agent runs in a separate process, which outlives the node's process and reports its end.
type Agent struct {
	// Socket is the path of the node's socket, for Run.
	Socket string
	Log    *slog.Logger
}

// Run waits for the end of the node's process, tells the cluster, and begins again with the
// next process, until ctx ends. It does not return while a node's process runs, because a pod that
// ends tells the agent to stop together with the node.
func (a *Agent) Run(ctx context.Context) {
	for ctx.Err() == nil {
		if err := a.watchSocket(ctx); err != nil {
			a.Log.Debug("the node does not run", "socket", a.Socket, "err", err)
			task.Pause(ctx, retryDelay)
		}
	}
}

func (a *Agent) watchSocket(ctx context.Context) error {
	c, err := new(net.Dialer).DialContext(ctx, "unix", a.Socket)
	if err != nil {
		return err
	}
	defer c.Close()
	return a.watch(ctx, c, slog.LevelInfo)
}

// Watch is Run for one process, on a connection that the agent has inherited from it. It logs nothing unless the
// process was killed, because it shares the node's log.
func (a *Agent) Watch(ctx context.Context, node io.Reader) error {
	return a.watch(ctx, node, slog.LevelDebug)
}

// watch returns when the node's process has ended and the cluster was told. routine is the level of ordinary events.
func (a *Agent) watch(ctx context.Context, node io.Reader, routine slog.Level) (err error) {
	var last Process
	for in := json.NewDecoder(node); ; {
		var p Process // decoding into the last one would keep departed nodes in its map
		if err = in.Decode(&p); err != nil {
			break
		}
		if p.Boot != last.Boot {
			a.Log.Log(ctx, routine, "watching the node's process", "peer", p.Node, "boot", p.Boot)
		}
		last = p
	}
	// Only the end of the connection proves the end of the process.
	ended := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET)
	switch {
	case !ended || last.Node == "":
		return fmt.Errorf("read from the node's socket: %w", err)
	case last.Stopped:
		a.Log.Log(ctx, routine, "the node has shut down cleanly", "peer", last.Node, "boot", last.Boot)
	default:
		a.Log.Warn("the node's process was killed: telling the cluster", "peer", last.Node, "boot", last.Boot)
		a.report(context.WithoutCancel(ctx), last)
	}
	return nil
}

// report tells the other nodes that a process has ended, until the cluster has fenced it.
func (a *Agent) report(ctx context.Context, p Process) {
	p.Secrets.Log = a.Log
	t, err := trust.Open(p.Secrets)
	if err != nil {
		a.Log.Error("cannot tell the cluster that the node's process has ended", "err", err)
		return
	}
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	pool := raftnet.NewPool(raftnet.PoolConfig{Credentials: t.Client(), Log: a.Log, Cluster: func() string { return p.Cluster }, Resolve: func(node string) ([]string, error) {
		return []string{p.Others[node]}, nil
	}})
	defer pool.Close()
	var telling sync.WaitGroup
	for node := range p.Others {
		telling.Go(func() {
			for ctx.Err() == nil {
				if err := reportTo(ctx, pool, node, p); err == nil {
					a.Log.Info("the cluster knows that the process has ended", "peer", p.Node, "boot", p.Boot, "after", time.Since(began))
					cancel()
				} else {
					a.Log.Debug("could not report the end of the process to a peer", "peer", node, "err", err)
				}
				task.Pause(ctx, retryDelay)
			}
		})
	}
	telling.Wait()
}

var errNotFenced = errors.New("the process is not fenced yet")

// reportTo reports the end of the process to one node. It returns nil if that node leads the
// directory and the process is fenced.
func reportTo(ctx context.Context, pool *raftnet.Pool, node string, p Process) error {
	conn, err := pool.Conn(node, raftnet.Data)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := peerpb.NewPeerClient(conn).Lease(ctx)
	if err != nil {
		return err
	}
	if err := stream.Send(&shoalpb.LeaseRequest{Node: p.Node, Boot: p.Boot, Over: true, Renew: true}); err != nil {
		return err
	}
	for {
		switch r, err := stream.Recv(); {
		case err != nil:
			return err
		case r.Fenced:
			return nil
		case r.NotLeader, r.Reason != "":
			return errNotFenced
		}
	}
}
