//test:package norace
//test:package slow

package kube_test

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/skiptest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/internal/envtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/kube"
	"github.com/shoalmq/shoal/cmd/shoal/internal/dial"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

func TestMain(m *testing.M) {
	envtest.Clear()
	worldtest.Main(m)
}

const token = "0123456789abcdef"

// set is a StatefulSet.
type set struct {
	*servertest.Cluster
	t   *testing.T
	ctx context.Context
}

// run gives a test five nodes, which all have replicas.
func run(t *testing.T, test func(s set)) {
	skiptest.Slow(t)
	worldtest.Run(t, func(t *testing.T) {
		dir := t.TempDir()
		servertest.WriteFiles(t, dir, map[string]string{"token": token})
		c := servertest.NewCluster(t, servertest.Options{Founders: 5, Flags: []string{"--shards=3", "--http-token-file=" + dir + "/token"}})
		for i, m := range c.Machines() {
			m.Name = fmt.Sprint("shoal-", i)
		}
		c.Start().AwaitLeaders()
		connect := func(ctx context.Context, _, addr string) (net.Conn, error) {
			ctx, cancel := context.WithCancel(ctx) // net/http lets a connect outlast its request
			defer cancel()
			defer context.AfterFunc(t.Context(), cancel)()
			return c.Clients.Dial(ctx, addr)
		}
		ctx, cancel := context.WithTimeout(dial.With(t.Context(), connect), time.Hour)
		defer cancel()
		test(set{c, t, ctx})
	})
}

func (s set) job() *kube.Cluster {
	return &kube.Cluster{Set: "shoal", Token: token, Patience: 20 * time.Second, Out: io.Discard, Addrs: func(context.Context) (map[string]string, error) {
		addrs := map[string]string{}
		for _, m := range s.Machines() {
			addrs[m.Name] = m.Host.Addr(servertest.HTTPPort)
		}
		return addrs, nil
	}}
}

// expect fails unless err has the text want, or is nil if that is empty.
func (s set) expect(err error, want string) {
	s.t.Helper()
	if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
		s.t.Fatalf("%v; want %q", err, want)
	}
}

func (s set) operate(command, node string) {
	s.t.Helper()
	_, err := s.Process(0).Node().Operate(s.ctx, command, node, false)
	s.expect(err, "")
}

// state has a letter for each pod's node: m is a member, d drained, l leaving, and - none of these.
func (s set) state() string {
	state := []byte("-----")
	for _, n := range s.Process(0).Node().Status().Nodes {
		switch letter := &state[n.Node[len(n.Node)-1]-'0']; {
		case n.Leaving:
			*letter = 'l'
		case n.Drained:
			*letter = 'd'
		default:
			*letter = 'm'
		}
	}
	return string(state)
}

// settle starts the nodes that have ended, as Kubernetes does, and then expects a state.
func (s set) settle(want string) {
	s.t.Helper()
	for range 6 {
		time.Sleep(5 * time.Second)
		for _, p := range s.Processes() {
			if p.Err() != nil {
				p.Machine.Kill()
				_, err := p.Machine.Start()
				s.expect(err, "")
			}
		}
	}
	if got := s.state(); got != want {
		s.t.Fatalf("the nodes are %s, want %s", got, want)
	}
}

// startLoad starts persistent clients. finish checks that no message is lost, doubled or out of order.
func (s set) startLoad() (finish func()) {
	h, r := servertest.NewHistory(io.Discard), rand.New(rand.NewPCG(1, 1))
	ledger := servertest.NewLedger(h)
	l := servertest.NewLoad(ledger, servertest.LoadConfig{Backoff: time.Second / 2, Connect: func(ctx context.Context, r *rand.Rand, _ servertest.Role, hello *packet.Connect) *servertest.Conn {
		m := s.Machine(r.IntN(5))
		socket, err := s.Clients.Dial(ctx, m.Host.Addr(servertest.MQTTPort))
		if err != nil {
			return nil
		}
		if c := servertest.NewConn(h, socket, m.Name, servertest.Untimed{}); c.Connect(ctx, hello) {
			return c
		}
		socket.Close()
		return nil
	}})
	s.t.Cleanup(l.Stop)
	for i := range 3 {
		l.Add(r, servertest.Role{Name: fmt.Sprint("sub", i), Version: packet.V5, QoS: 2, Filter: "load/#"})
		l.Add(r, servertest.Role{Name: fmt.Sprint("pub", i), Version: packet.V5, QoS: packet.QoS(1 + i%2), Topic: fmt.Sprint("load/", i)})
	}
	servertest.Eventually(s.t, "the load begins", l.AllSubscribed)
	return func() {
		s.t.Helper()
		if err := l.Drain(time.Minute); err != nil || h.HasFailed() || ledger.Owed() < 100 {
			s.t.Fatalf("%d messages: %v\n%s", ledger.Owed(), err, h.Report())
		}
		l.Stop()
	}
}

// TestBothWays: from five nodes to three, and back with the old disks, twice. A restart alone brings no node back.
func TestBothWays(t *testing.T) {
	run(t, func(s set) {
		finish := s.startLoad()
		for range 2 {
			s.expect(s.job().Remove(s.ctx, 3, 0), "")
			for _, m := range s.Machines()[3:] {
				s.expect(m.Stop(), "")
				_, err := m.Start()
				s.expect(err, "")
			}
			s.expect(s.job().Recall(s.ctx, 3, 3), "")
			s.settle("mmm--")
			s.expect(s.job().Recall(s.ctx, 5, 3), "")
			s.settle("mmmmm")
			s.AwaitReady()
			s.operate("rebalance", "")
			time.Sleep(20 * time.Second)
		}
		finish()
	})
}

// TestInterrupted: wherever the job ends, the change can be repeated or reverted.
func TestInterrupted(t *testing.T) {
	for _, isReverted := range []bool{false, true} {
		for _, at := range []string{"mmmdm", "mmmdd", "mmmll", "mmm--"} {
			t.Run(fmt.Sprint(at, isReverted), func(t *testing.T) {
				run(t, func(s set) {
					ctx, kill := context.WithCancel(s.ctx)
					defer kill()
					job, orders := s.job(), map[string]int{"mmmdm": 1, "mmmdd": 2, "mmmll": 2}[at]
					job.Out = writerFunc(func(line string) {
						if strings.Contains(line, map[bool]string{true: "is leaving", false: "is drained"}[at == "mmmll"]) {
							if orders--; orders == 0 {
								kill()
							}
						}
					})
					s.expect(job.Remove(ctx, 3, 0), map[bool]string{false: "Repeat the change"}[at == "mmm--"])
					if isReverted {
						s.expect(s.job().Recall(s.ctx, 5, 5), "")
						s.settle("mmmmm")
						s.AwaitReady()
					} else {
						s.expect(s.job().Remove(s.ctx, 3, 0), "")
						s.settle("mmm--")
					}
				})
			})
		}
	}
}

type writerFunc func(string)

func (f writerFunc) Write(b []byte) (int, error) { f(string(b)); return len(b), nil }

// TestSecondJob: two jobs for the same change both succeed. One that reverts the change ends the first.
func TestSecondJob(t *testing.T) {
	run(t, func(s set) {
		first := make(chan error)
		go func() { first <- s.job().Remove(s.ctx, 3, 0) }()
		time.Sleep(time.Second)
		s.expect(s.job().Recall(s.ctx, 5, 5), "")
		s.expect(<-first, "cancelled the drain")
		s.settle("mmmmm")

		go func() { first <- s.job().Remove(s.ctx, 3, 0) }()
		s.expect(s.job().Remove(s.ctx, 3, 0), "")
		s.expect(<-first, "")
		s.settle("mmm--")
	})
}

// TestAbandoned: a job that Helm has given up removes no node.
func TestAbandoned(t *testing.T) {
	run(t, func(s set) {
		job := s.job()
		job.Out = writerFunc(func(string) {
			job.Addrs = func(context.Context) (map[string]string, error) { return nil, kube.ErrAbandoned }
		})
		s.expect(job.Remove(s.ctx, 3, 0), "given up")
		s.settle("mmmdd")
	})
}

// TestOperatorsDrainStays: also if the job has meant to remove that node, or has done so.
func TestOperatorsDrainStays(t *testing.T) {
	run(t, func(s set) {
		s.operate("drain", "shoal-4")
		ctx, kill := context.WithTimeout(s.ctx, time.Second)
		defer kill()
		s.expect(s.job().Remove(ctx, 3, 0), "Repeat the change")
		s.settle("mmmdd")
		s.expect(s.job().Recall(s.ctx, 5, 5), "")
		s.settle("mmmmd")

		s.expect(s.job().Remove(s.ctx, 3, 0), "")
		s.expect(s.job().Recall(s.ctx, 5, 5), "shoal cluster readmit shoal-4")
		s.settle("mmmm-")
		s.expect(s.job().Recall(s.ctx, 5, 4), "")
		s.settle("mmmmm")
	})
}

// TestRefusesFirst: the job changes nothing unless the remaining nodes can take over.
func TestRefusesFirst(t *testing.T) {
	run(t, func(s set) {
		s.expect(s.job().Remove(s.ctx, 2, 0), "each shard has 3 replicas")
		s.expect(s.job().Remove(s.ctx, 3, 1<<60), "lacks disk space")
		job := s.job()
		job.Token = "another-token-altogether"
		s.expect(job.Remove(s.ctx, 3, 0), "wrong token")
		s.settle("mmmmm")

		s.operate("drain", "shoal-1")
		s.expect(s.job().Remove(s.ctx, 3, 0), "shoal cluster undrain shoal-1")
		s.settle("mdmmm")
		s.operate("undrain", "shoal-1")
		s.Machine(2).PowerOff()
		s.expect(s.job().Remove(s.ctx, 3, 0), "shoal-2 would stay, and is down")
		s.settle("mmmmm")

		s.Start().Machine(4).PowerOff() // a surplus node need not run
		s.expect(s.job().Remove(s.ctx, 3, 0), "")
		s.settle("mmm--")
	})
}

// TestMembers: without a token, the job finds the members, also one that has been down for long. Without a majority
// it says so, and does not hold up an upgrade that brings the nodes back.
func TestMembers(t *testing.T) {
	run(t, func(s set) {
		s.expect(s.job().Remove(s.ctx, 4, 0), "")
		s.Machine(3).PowerOff()
		time.Sleep(11 * time.Minute)
		job := s.job()
		job.Token = ""
		if members, err := job.Members(s.ctx); err != nil || !slices.Equal(members, []string{"shoal-0", "shoal-1", "shoal-2", "shoal-3"}) {
			s.t.Errorf("the members are %q: %v", members, err)
		}
		s.Machine(1).PowerOff()
		s.Machine(2).PowerOff()
		time.Sleep(10 * time.Second)
		_, err := job.Members(s.ctx)
		s.expect(err, "no node that answers leads")
		s.expect(s.job().Recall(s.ctx, 5, 1), "")
	})
}
