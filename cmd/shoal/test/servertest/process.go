package servertest

import (
	"context"
	"io"
	"net"
	"net/http"
	"os"
	"syscall"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/logtest"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/dial"
	"github.com/shoalmq/shoal/cmd/shoal/internal/server"
)

// Process is one run of a node, from its start until it is stopped or killed.
type Process struct {
	*server.Server
	Machine *Machine
	Config  *config.Config
	Stack   *worldtest.Stack
	Log     logtest.Buffer
	// Alive ends when the process is killed or has stopped.
	Alive context.Context

	die, terminate context.CancelFunc
	hangups        chan os.Signal
	exited         chan struct{}
	err            error // of Run, once exited is closed
}

func (p *Process) env() server.Env {
	m, booted, disk := p.Machine, p.Machine.booted, p.Machine.Disk.Mount(p.Alive)
	return server.Env{
		Log: &p.Log, Hangups: p.hangups, FileLimit: func() int { return 1 << 20 }, Tails: m.cluster.Tails,
		Net: &cluster.NetHooks{
			Listen: p.Stack.Listen, Gossip: p.Stack.Gossip,
			Dial: func(ctx context.Context, to cluster.DialTarget) (net.Conn, error) {
				if to.HasSmallPackets() {
					return p.Stack.DialSmall(ctx, to.Addr)
				}
				return p.Stack.Dial(ctx, to.Addr)
			},
		},
		Disk: &cluster.DiskHooks{BeforeSync: disk.BeforeSync, Free: disk.Free, Size: disk.Size},
		Clocks: &task.ClockHooks{
			Machine: uint64(m.Host)<<32 | m.boots,
			Boot:    func() time.Duration { return task.BootTime() - booted },
			Wall:    func() time.Time { return time.Now().Add(time.Duration(m.Skew.Load())) },

			Synchronised: func() bool { return m.Skew.Load() == 0 && !m.LacksNTP.Load() },
		},
		Memory: server.Memory{
			Available: func() (uint64, error) { return m.MemoryBytes.Load(), nil },
			SetLimit:  func(int64) {},
			Used:      func() (bytes, held, cycles uint64) { return m.UsedBytes.Load(), m.UsedBytes.Load(), 0 },
		},
	}
}

// discard lets the goroutines of a dead process end, unheard, and removes the files that they write to.
func (p *Process) discard() {
	p.die()
	p.Machine.cluster.tasks.Go(func() {
		_ = p.Close()
		_ = os.RemoveAll(p.Config.DataDir)
	})
}

// Err returns the error with which the server has ended, nil while it runs.
func (p *Process) Err() error {
	select {
	case <-p.exited:
		return p.err
	default:
		return nil
	}
}

// Reload sends SIGHUP, and returns when the node has acted on it.
func (p *Process) Reload() {
	p.hangups <- syscall.SIGHUP
	time.Sleep(time.Nanosecond)
}

// Dial opens a connection to MQTTPort, and sends nothing yet.
func (p *Process) Dial(v packet.Version) *mqtttest.Client {
	p.Machine.cluster.t.Helper()
	return p.DialPort(MQTTPort, v)
}

// DialPort is Dial for another listener.
func (p *Process) DialPort(port uint16, v packet.Version) *mqtttest.Client {
	c := p.Machine.cluster
	c.t.Helper()
	nc, err := c.Clients.Dial(p.Alive, p.Machine.Host.Addr(port))
	if err != nil {
		c.t.Fatal(err)
	}
	return mqtttest.New(c.t, mqtttest.NewConn(nc, v))
}

// Context returns a context in which commands dial the cluster's network. 127.0.0.1 and localhost lead to
// this process's machine. It ends with the test, or after ten minutes.
func (p *Process) Context() context.Context {
	c := p.Machine.cluster
	ctx, cancel := context.WithTimeout(c.t.Context(), 10*time.Minute)
	c.t.Cleanup(cancel)
	return dial.With(ctx, func(ctx context.Context, _, addr string) (net.Conn, error) {
		if host, port, _ := net.SplitHostPort(addr); host == "127.0.0.1" || host == "localhost" {
			host, _, _ = net.SplitHostPort(p.Machine.Host.Addr(0))
			addr = net.JoinHostPort(host, port)
		}
		return c.Clients.Dial(ctx, addr)
	})
}

// Get asks the node's HTTP API.
func (p *Process) Get(path string) (status int, body string) {
	c := p.Machine.cluster
	c.t.Helper()
	answer, err := c.HTTPClient().Get("http://" + p.HTTPAddr() + path)
	if err != nil {
		c.t.Fatal(err)
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if err != nil {
		c.t.Fatal(err)
	}
	return answer.StatusCode, string(text)
}

// HTTPClient returns a client that reaches the nodes.
func (c *Cluster) HTTPClient() *http.Client {
	dial := func(ctx context.Context, _, hostport string) (net.Conn, error) { return c.Clients.Dial(ctx, hostport) }
	return &http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
}
