package servertest

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/server"
)

// Options describe a cluster.
type Options struct {
	// Founders is the number of machines that create the cluster.
	Founders int
	Seed     uint64
	// Flags are those of shoal serve, for all nodes.
	Flags []string
	// Without names flags that nodes do not get by default, such as allow-anonymous.
	Without []string
	// Config, if not empty, is the text of their configuration file.
	Config string
	// Prepare, if not nil, may change what a process is about to open its server with.
	Prepare func(*Process, *config.Config, *server.Env)
}

// Cluster is machines and the network between them. It is safe for concurrent use.
type Cluster struct {
	Net *worldtest.Network
	// Clients is the network as clients and operators see it.
	Clients *worldtest.Stack
	// Tails is for all nodes. Set it before they start.
	Tails cluster.TailSizes

	t       testing.TB
	options Options
	tasks   sync.WaitGroup // run and close the servers

	mu       sync.Mutex
	machines []*Machine
	copies   []*Machine
}

// Start starts a cluster, and waits until all its nodes are ready.
func Start(t testing.TB, nodes int, flags ...string) *Cluster {
	t.Helper()
	return NewCluster(t, Options{Founders: nodes, Flags: flags}).Start()
}

// TinyTails put a queue of a hundred small messages into several files.
var TinyTails = cluster.TailSizes{HeadMessages: 8, HeadBytes: 4 << 10, BlockBytes: 256, PartBytes: 1 << 10}

// StartTiny is Start with TinyTails.
func StartTiny(t testing.TB, nodes int, flags ...string) *Cluster {
	t.Helper()
	c := NewCluster(t, Options{Founders: nodes, Flags: flags})
	c.Tails = TinyTails
	return c.Start()
}

// NewCluster returns a cluster whose founders are still off. It closes with the test.
func NewCluster(t testing.TB, o Options) *Cluster {
	c := &Cluster{Net: worldtest.NewNetwork(o.Seed), t: t, options: o}
	c.Clients = c.Net.Stack(0)
	t.TempDir() // so that it is removed after Close
	t.Cleanup(c.Close)
	for range o.Founders {
		c.AddMachine().isFounder = true
	}
	return c
}

// AddMachine adds a machine with an empty disk, which is still off. Machines are named n1, n2 and so on.
func (c *Cluster) AddMachine() *Machine {
	c.mu.Lock()
	defer c.mu.Unlock()
	h := worldtest.Host(len(c.machines) + 1)
	m := &Machine{
		Name: fmt.Sprint("n", h), Host: h, Disk: worldtest.NewDisk(c.t.TempDir()),
		cluster: c, rand: rand.New(rand.NewPCG(uint64(h), c.options.Seed)),
	}
	m.MemoryBytes.Store(defaultMemoryBytes)
	c.machines = append(c.machines, m)
	return m
}

// CopyMachine returns a copy of a machine that is still off, with the same name and another address. It is not among Machines.
func (c *Cluster) CopyMachine(of *Machine) *Machine {
	const firstHost, hosts = 100, 50
	disk := worldtest.NewDisk(c.t.TempDir())
	time.Sleep(time.Nanosecond) // all other goroutines wait then, so the files do not change while they are copied
	if err := os.CopyFS(disk.Dir(), os.DirFS(of.Disk.Dir())); err != nil {
		c.t.Errorf("copy the disk of %s: %v", of, err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	h := worldtest.Host(firstHost + len(c.copies)%hosts)
	m := &Machine{
		Name: of.Name, Host: h, Disk: disk, Flags: slices.Clone(of.Flags),
		cluster: c, rand: rand.New(rand.NewPCG(uint64(h), c.options.Seed)), isFounder: of.isFounder,
	}
	m.MemoryBytes.Store(defaultMemoryBytes)
	c.copies = append(c.copies, m)
	return m
}

// Machines returns all machines, in the order in which they were added.
func (c *Cluster) Machines() []*Machine {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.machines)
}

// Machine returns one of Machines.
func (c *Cluster) Machine(i int) *Machine { return c.Machines()[i] }

// Process returns the process of one of Machines, nil if none runs.
func (c *Cluster) Process(i int) *Process { return c.Machine(i).Process() }

// Processes returns those that run.
func (c *Cluster) Processes() (list []*Process) {
	for _, m := range c.Machines() {
		if p := m.Process(); p != nil {
			list = append(list, p)
		}
	}
	return list
}

// Start starts a node on each machine that has none, and waits until all are ready.
func (c *Cluster) Start() *Cluster {
	c.t.Helper()
	for _, m := range c.Machines() {
		if m.Process() != nil {
			continue
		}
		if _, err := m.Start(); err != nil {
			c.t.Fatalf("%s does not start: %v", m, err)
		}
	}
	c.AwaitReady()
	return c
}

// AwaitReady waits until all nodes that run are ready.
func (c *Cluster) AwaitReady() {
	c.t.Helper()
	for _, p := range c.Processes() {
		Eventually(c.t, p.Machine.Name+" is ready", p.Ready)
	}
}

// AwaitLeaders waits until each shard is led by its preferred replica. Without faults, no leader moves after that.
func (c *Cluster) AwaitLeaders() {
	c.t.Helper()
	Eventually(c.t, "leaders are where they belong", func() error {
		for _, p := range c.Processes() {
			for _, g := range p.Node().Status().Groups {
				if g.Group != "directory" && (len(g.Replicas) == 0 || !strings.HasPrefix(g.Replicas[0], g.Leader+" ")) {
					return fmt.Errorf("%s: %q leads %v", g.Group, g.Leader, g.Replicas)
				}
			}
		}
		return nil
	})
}

// Close ends all processes. If the test has failed, it prints the end of their logs.
func (c *Cluster) Close() {
	const shownBytes = 4 << 10
	c.mu.Lock()
	all := slices.Concat(c.machines, c.copies)
	c.mu.Unlock()
	for _, m := range all {
		p := m.process.Swap(nil)
		if p == nil {
			continue
		}
		if log := p.Log.String(); c.t.Failed() && log != "" {
			c.t.Logf("the log of %s ends with:\n%s", m, log[max(0, len(log)-shownBytes):])
		}
		p.Stack.Kill()
		p.discard()
	}
	c.tasks.Wait()
}

// Eventually waits until check returns nil, and fails the test after a minute.
func Eventually(t testing.TB, what string, check func() error) {
	t.Helper()
	for end := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
		if err := check(); err == nil {
			return
		} else if time.Now().After(end) {
			t.Fatalf("not within a minute: %s: %v", what, err)
		}
	}
}
