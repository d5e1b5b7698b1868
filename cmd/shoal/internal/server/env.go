package server

import (
	"cmp"
	"context"
	"io"
	"math"
	"net"
	"os"
	"runtime/debug"
	"time"

	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/dial"
	"github.com/shoalmq/shoal/cmd/shoal/internal/system"
)

// Env is what a server uses of its process and machine.
type Env struct {
	Log io.Writer
	// Net, Disk and Clocks replace the real ones, unless they are nil. Net also carries MQTT and the HTTP API.
	Net    *cluster.NetHooks
	Disk   *cluster.DiskHooks
	Clocks *task.ClockHooks
	Memory Memory
	// Throttling is system.Throttling. nil means that there is no processor limit.
	Throttling func() (periods, throttled uint64)
	// FileLimit returns how many files may be open now, 0 if that is unknown. InheritedFiles are open already.
	FileLimit      func() int
	InheritedFiles int
	// IsOwnAccount is system.IsOwnAccount. nil means that the machine has no other accounts.
	IsOwnAccount func(net.Conn) (bool, error)
	// Hangups asks for a reload. It may be nil.
	Hangups <-chan os.Signal
	// ChildMayOutlive says that this program can run as a fencing agent, and that a child would survive this process.
	ChildMayOutlive bool
	// NotifySocket is where a service manager listens, or "".
	NotifySocket string
	// Connectors run beside the configured ones. The simulator's have a model as their target.
	Connectors []connector.Definition
	// NewKind replaces kinds.New, unless it is nil.
	NewKind func(*config.Connector) (key string, kind connector.Kind, err error)
	// Version lets a test play a node of the previous release: see cluster.Config.
	Version uint32
	// Tails lets tests make short queues continue on disk.
	Tails cluster.TailSizes
}

// Memory is the memory of a process.
type Memory struct {
	// Available returns what the machine or container has, as system.Memory does.
	Available func() (uint64, error)
	// Preset is the limit that GOMEMLIMIT has set: 0 for none, and math.MaxInt64 for off.
	Preset int64
	// SetLimit gives a limit to the garbage collector.
	SetLimit func(bytes int64)
	// Tune, if not nil, adjusts the garbage collector until its context ends.
	Tune func(context.Context, task.Place)
	// Used is broker.Config.MemoryUsed. nil asks the Go runtime.
	Used func() (bytes, held, cycles uint64)
}

// ProcessEnv returns the Env of a server that has this process to itself.
func ProcessEnv(log io.Writer) Env {
	memory := Memory{
		Available: func() (uint64, error) { return system.Memory("/") },
		SetLimit:  func(bytes int64) { debug.SetMemoryLimit(bytes) },
	}
	if os.Getenv("GOMEMLIMIT") != "" {
		memory.Preset = cmp.Or(debug.SetMemoryLimit(-1), math.MaxInt64) // -1 only reads the limit
	}
	if os.Getenv("GOGC") == "" {
		memory.Tune = tuneCollector
	}
	return Env{
		Log: log, Memory: memory, Throttling: func() (periods, throttled uint64) { return system.Throttling("/") },
		FileLimit: system.FileLimit, InheritedFiles: system.OpenFiles(), NotifySocket: os.Getenv("NOTIFY_SOCKET"),
		IsOwnAccount: system.IsOwnAccount,
	}
}

func (e *Env) listen(hostport string) (net.Listener, error) {
	if e.Net != nil && e.Net.Listen != nil {
		return e.Net.Listen(hostport)
	}
	return net.Listen("tcp", hostport)
}

// dial returns how to reach servers outside the cluster; nil for TCP.
func (e *Env) dial() func(ctx context.Context, network, address string) (net.Conn, error) {
	if e.Net == nil || e.Net.Dial == nil {
		return nil
	}
	return func(ctx context.Context, _, address string) (net.Conn, error) {
		return e.Net.Dial(ctx, cluster.DialTarget{Addr: address})
	}
}

// now reads the wall clock.
func (e *Env) now() time.Time {
	if e.Clocks != nil && e.Clocks.Wall != nil {
		return e.Clocks.Wall()
	}
	return time.Now()
}

// context returns one in which bridges connect the environment's network.
func (e *Env) context() context.Context {
	if connect := e.dial(); connect != nil {
		return dial.With(context.Background(), connect)
	}
	return context.Background()
}
