package servertest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/pflag"

	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/server"
)

// The ports of each node.
const (
	MQTTPort   = 1883
	HTTPPort   = 8080
	GossipPort = 7946
	RPCPort    = 7947
)

const (
	defaultMemoryBytes = 8 << 30
	// gracePeriod is how long a process has after SIGTERM, as in the chart.
	gracePeriod = time.Minute
)

// Machine is where a node runs. One goroutine at a time may start and end its processes.
type Machine struct {
	Name string
	Host worldtest.Host
	Disk *worldtest.Disk
	// Flags come after those of the cluster, at the next start.
	Flags []string
	// Skew is the time.Duration by which the wall clock is ahead.
	Skew atomic.Int64
	// LacksNTP: no time server answers. Otherwise the wall clock is synchronised whenever it is right.
	LacksNTP atomic.Bool
	// MemoryBytes is what the machine has, and UsedBytes what its node believes to use.
	MemoryBytes, UsedBytes atomic.Uint64

	cluster   *Cluster
	rand      *rand.Rand
	process   atomic.Pointer[Process]
	isFounder bool // it creates the cluster, or has the disk with which it did
	// boots counts how often it was turned on, and booted is when, by task.BootTime. booted is 0 while it is off.
	boots  uint64
	booted time.Duration
}

func (m *Machine) String() string { return m.Name }

// Process returns the process that runs, or nil.
func (m *Machine) Process() *Process { return m.process.Load() }

// IsOn reports whether the machine has power.
func (m *Machine) IsOn() bool { return m.booted != 0 }

// Start turns the machine on if it is off, and does what shoal serve does.
func (m *Machine) Start() (*Process, error) {
	if !m.IsOn() {
		m.boots, m.booted = m.boots+1, task.BootTime()-time.Second
	}
	c, err := m.loadConfig()
	if err != nil {
		return nil, err
	}
	p := &Process{Machine: m, Config: c, Stack: m.cluster.Net.Stack(m.Host), hangups: make(chan os.Signal), exited: make(chan struct{})}
	p.Alive, p.die = context.WithCancel(context.Background())
	env := p.env()
	if prepare := m.cluster.options.Prepare; prepare != nil {
		prepare(p, c, &env)
	}
	if p.Server, err = server.Open(c, env); err != nil {
		p.Stack.Kill()
		p.die()
		return nil, err
	}
	var running context.Context
	running, p.terminate = context.WithCancel(context.Background())
	m.cluster.tasks.Go(func() {
		p.err = p.Run(running)
		close(p.exited)
	})
	m.process.Store(p)
	return p, nil
}

func (m *Machine) loadConfig() (*config.Config, error) {
	o := &m.cluster.options
	args := []string{
		"--node-id=" + m.Name, "--data-dir=" + m.Disk.Dir(), "--allow-anonymous", fmt.Sprint("--min-free-bytes=", worldtest.MinFreeBytes),
		"--temporary-refusal=connack", // so that tests can judge why a client is refused
		"--mqtt-addr=" + m.Host.Addr(MQTTPort), "--http-addr=" + m.Host.Addr(HTTPPort),
		"--gossip-addr=" + m.Host.Addr(GossipPort), "--rpc-addr=" + m.Host.Addr(RPCPort),
	}
	if m.isFounder {
		args = append(args, fmt.Sprint("--bootstrap-expect=", o.Founders))
	}
	var others []string
	for _, other := range m.cluster.Machines() {
		if other.Name != m.Name {
			others = append(others, other.Host.Addr(GossipPort))
		}
	}
	if len(others) > 0 {
		args = append(args, "--join="+strings.Join(others, ","))
	}
	for _, name := range o.Without {
		args = slices.DeleteFunc(args, func(arg string) bool { return strings.HasPrefix(arg+"=", "--"+name+"=") })
	}
	if o.Config != "" {
		file := filepath.Join(m.cluster.t.TempDir(), "shoal.yaml")
		if err := os.WriteFile(file, []byte(o.Config), 0o600); err != nil {
			return nil, err
		}
		args = append(args, "--config="+file)
	}
	flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	config.AddFlags(flags)
	if err := flags.Parse(slices.Concat(args, o.Flags, m.Flags)); err != nil {
		return nil, err
	}
	return config.Load(flags, nil)
}

// Stop sends SIGTERM, waits until the process has ended, and returns its error. Like Kubernetes, it kills
// a process that takes too long.
func (m *Machine) Stop() error {
	p := m.Process()
	if p == nil {
		return nil
	}
	defer m.Kill()
	p.terminate()
	select {
	case <-p.exited:
		return p.err
	case <-time.After(gracePeriod):
		return errors.New("killed at the end of the grace period")
	}
}

// Kill ends the process as kill -9 does.
func (m *Machine) Kill() { m.end(false) }

// PowerOff is Kill, but nobody is told, and the disk may lose what was not flushed. It returns what that was.
func (m *Machine) PowerOff() (lost []string) {
	m.booted = 0
	return m.end(true)
}

// end cuts the process off from the network and its disk. That takes a nanosecond, so the ends of several
// machines are simultaneous for all that takes a packet or a flush.
func (m *Machine) end(powerLost bool) (lost []string) {
	time.Sleep(time.Nanosecond) // all other goroutines wait then, so the files do not change while they are copied
	p := m.process.Swap(nil)
	if p == nil {
		return nil
	}
	var err error
	if powerLost { // the disk goes first, because closed sockets wake the process
		lost, err = m.Disk.PowerOff(m.rand)
		p.Stack.PowerOff()
	} else {
		err = m.Disk.Kill()
		p.Stack.Kill()
	}
	if err != nil {
		m.cluster.t.Errorf("copy the disk of %s: %v", m, err)
	}
	p.discard()
	return lost
}

// Wipe gives a machine without a process an empty disk.
func (m *Machine) Wipe() {
	m.Disk.Wipe()
	m.isFounder = false
}
