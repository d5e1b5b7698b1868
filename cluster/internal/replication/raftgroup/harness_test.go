//test:package slow

package raftgroup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"

	"github.com/shoalmq/shoal/cluster/internal/network/raftnet"
	"github.com/shoalmq/shoal/cluster/internal/state/lease"
	"github.com/shoalmq/shoal/cluster/logformat"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
	"github.com/shoalmq/shoal/storage"
)

func TestMain(m *testing.M) { worldtest.Main(m) }

// patience is how long a test waits for what must come.
const patience = time.Minute

// numbers is a machine that keeps the WallMs of the Ticks it gets, in their order.
type numbers struct {
	list  []uint64
	index uint64
	saved int // of list
	bytes int // of batches since the last checkpoint
	// unreadable: Fresh fails.
	unreadable bool
}

func (n *numbers) Apply(index, _ uint64, e *shoalpb.Entry) ([]Result, error) {
	n.index = index
	results := make([]Result, len(e.Proposals))
	for i, p := range e.Proposals {
		switch {
		case p.Tick != nil:
			n.list = append(n.list, p.Tick.WallMs)
			results[i].Refused = fmt.Sprint(len(n.list))
		case p.Batch != nil:
			n.bytes += len(p.Batch.Node)
			results[i].Batch = &shoalpb.BatchAnswer{Index: index}
		}
	}
	return results, nil
}

func (n *numbers) Check(e *shoalpb.Entry) error {
	if e.Format > logformat.LastFormat {
		return fmt.Errorf("format %d", e.Format)
	}
	return nil
}

func (n *numbers) Applied() uint64            { return n.index }
func (n *numbers) Dirty() (refs, bytes int)   { return 0, n.bytes }
func (n *numbers) Held(func(string, int))     {}
func (n *numbers) Adopted(index, term uint64) { n.index = max(n.index, index) }
func (n *numbers) Publish()                   {}

func (n *numbers) Digest() [32]byte { return sha256.Sum256(fmt.Append(nil, n.list)) }

func (n *numbers) Freeze() Checkpoint {
	from, list := n.saved, slices.Clone(n.list)
	return Checkpoint{
		Write: func(rows storage.Rows, _ func(func())) error {
			for i := from; i < len(list); i++ {
				k, v := binary.BigEndian.AppendUint64(nil, uint64(i)), binary.BigEndian.AppendUint64(nil, list[i])
				if err := errors.Join(rows.Put("numbers", k, v), writeParts(rows, list[i]), writeBallast(rows, list[i])); err != nil {
					return err
				}
			}
			return nil
		},
		Done: func(err error) {
			if err == nil {
				n.saved, n.bytes = len(list), 0
			}
		},
	}
}

func (n *numbers) Fresh(scan Scan) (Machine, error) {
	if n.unreadable {
		return nil, errors.New("the state cannot be read")
	}
	m := &numbers{}
	err := scan("numbers", func(_, v []byte) error {
		m.list = append(m.list, binary.BigEndian.Uint64(v))
		return nil
	})
	m.saved = len(m.list)
	return m, err
}

// group is one raft group on several servers in this process.
type group struct {
	t       *testing.T
	dir     string
	names   []string
	mu      sync.Mutex
	addrs   map[string]string
	servers map[string]*server
	net     *worldtest.Stack
	fault   raftnet.Fault // nil for none
	// fatal gets what stops a server. If it is nil, the test fails.
	fatal chan error
	// unwilling has the nodes that want no leadership.
	unwilling sync.Map
	// down has the nodes that are stopped.
	down sync.Map
	// flushTimes has the time.Duration that the log of a node takes for a commit.
	flushTimes sync.Map
	// isOld: the group has an older format, which lacks some kinds of proposals.
	isOld atomic.Bool
}

func (g *group) format() uint32 {
	if g.isOld.Load() {
		return logformat.FormatLoans
	}
	return logformat.LastFormat
}

// server is one of them; its replica is open.
type server struct {
	Group[*numbers]
	dir  *storage.Dir
	logs *storage.Log
	mux  *raftnet.Mux
	pool *raftnet.Pool
	grpc *grpc.Server
}

func newGroup(t *testing.T, names ...string) *group {
	return newGroupWith(t, nil, names...)
}

func newGroupWith(t *testing.T, fault raftnet.Fault, names ...string) *group {
	g := &group{
		t: t, dir: t.TempDir(), names: names, addrs: make(map[string]string), servers: make(map[string]*server),
		net: worldtest.NewNetwork(1).Stack(1), fault: fault,
	}
	g.startAll()
	return g
}

// startAll starts all servers. The first one with the longest log stands at once, so a test knows who leads.
func (g *group) startAll() {
	g.t.Helper()
	for _, name := range g.names {
		g.start(name)
	}
	if len(g.names) == 1 {
		return
	}
	last := func(name string) uint64 {
		i, err := g.servers[name].logs.Group(1).LastIndex()
		if err != nil {
			g.t.Fatal(err)
		}
		return i
	}
	names := slices.SortedStableFunc(slices.Values(g.names), func(a, b string) int { return cmp.Compare(last(b), last(a)) })
	now := &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}}
	by := g.servers[names[1]].mux.Group(1)
	_ = by.TimeoutNow("", raft.ServerAddress(names[0]+"/d"), now, &raft.TimeoutNowResponse{}) // a deleted replica refuses
}

func (g *group) dial(ctx context.Context, _ string, _ raftnet.Class, hostport string) (net.Conn, error) {
	return g.net.Dial(ctx, hostport)
}

func (g *group) resolve(node string) ([]string, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if addr := g.addrs[node]; addr != "" {
		return []string{addr}, nil
	}
	return nil, fmt.Errorf("nobody knows %s", node)
}

// start opens a server, for the first time or on what it has left on its disk.
func (g *group) start(name string) *server {
	g.t.Helper()
	s := &server{}
	log := slog.New(slog.NewTextHandler(io.Discard, nil))
	fail := func(err error) {
		if err != nil {
			g.t.Fatal(err)
		}
	}
	var err error
	s.dir, err = storage.Open(filepath.Join(g.dir, name), storage.Options{NodeID: name, Logger: log, BeforeSync: func(file string) {
		if took, ok := g.flushTimes.Load(name); ok && strings.HasPrefix(file, "log") {
			time.Sleep(took.(time.Duration))
		}
	}})
	fail(err)
	s.logs, err = s.dir.OpenLog(storage.LogOptions{})
	fail(err)
	state, err := s.dir.OpenState(1)
	fail(err)
	l, err := g.net.Listen(":0")
	fail(err)
	g.mu.Lock()
	g.addrs[name] = l.Addr().String()
	g.mu.Unlock()
	s.pool = raftnet.NewPool(raftnet.PoolConfig{Resolve: g.resolve, Dial: g.dial, Log: log, Fault: g.fault})
	s.grpc = grpc.NewServer(raftnet.ServerOptions(name, nil, nil)...)
	s.mux = raftnet.NewMux(name+"/d", func() string { return "c" }, s.pool, s.grpc, log)
	go s.grpc.Serve(l)
	members := make([]string, len(g.names))
	for i, n := range g.names {
		members[i] = n + "/d"
	}
	s.Replica, err = Open(context.Background(), Config{
		ID: 1, Self: raft.ServerID(name + "/d"), Founders: Voters(members), Logs: s.logs.Group(1), State: state, Mux: s.mux,
		Election: lease.Normal.Election, Format: g.format,
		Unwilling:  func(node string) bool { _, is := g.unwilling.Load(node); return is },
		Down:       func(node string) bool { _, is := g.down.Load(node); return is },
		Fresh:      (&numbers{}).Fresh,
		Lead:       func(context.Context, *Replica, uint64) func() { return func() {} },
		DirtyLimit: CheckpointBytes, Unsaved: task.NewSignal(),
		Took: func(time.Duration) {}, Log: log, Fatal: func(err error) {
			if g.fatal == nil {
				g.t.Error(err)
				return
			}
			g.fatal <- err
		},
	})
	fail(err)
	g.servers[name] = s
	g.down.Delete(name)
	g.t.Cleanup(func() { g.stop(name) })
	return s
}

func (g *group) stop(name string) {
	s := g.servers[name]
	if s == nil {
		return
	}
	delete(g.servers, name)
	g.down.Store(name, true)
	if err := s.Close(); err != nil {
		g.t.Error(err)
	}
	_ = s.mux.Close()
	s.grpc.Stop()
	_ = s.pool.Close()
	if err := s.logs.Close(); err != nil {
		g.t.Error(err)
	}
	if err := s.dir.Close(); err != nil {
		g.t.Error(err)
	}
}

// leader waits for a server that leads.
func (g *group) leader() (leader *server) {
	g.t.Helper()
	eventually(g.t, "there is a leader", func() bool {
		for _, s := range g.servers {
			if s.Leads() {
				leader = s
			}
		}
		return leader != nil
	})
	return leader
}

// commit commits a number, by whoever leads.
func (g *group) commit(number uint64) (place string) {
	g.t.Helper()
	eventually(g.t, fmt.Sprint(number, " is committed"), func() bool {
		var err error
		place, err = g.leader().Commit(g.t.Context(), &shoalpb.Proposal{Tick: &shoalpb.Tick{WallMs: number}})
		return err == nil
	})
	return place
}

// expect waits until all replicas have these numbers.
func (g *group) expect(want ...uint64) {
	g.t.Helper()
	for name, s := range g.servers {
		eventually(g.t, fmt.Sprint(name, " has ", want), func() (same bool) {
			s.Read(func(m *numbers) { same = slices.Equal(m.list, want) })
			return same
		})
	}
}

func eventually(t *testing.T, what string, f func() bool) {
	t.Helper()
	for end := time.Now().Add(patience); !f(); {
		if time.Now().After(end) {
			t.Fatalf("not in time: %s", what)
		}
		task.Pause(context.Background(), 2*time.Millisecond)
	}
}
