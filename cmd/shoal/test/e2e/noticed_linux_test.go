package e2e

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// noticed is what clients notice of a move. A pod's are sent as JSON.
type noticed struct {
	Clients []mover
	Tries   int // connects, ten in a second
	Refused []refused
}

// mover is a client that publishes all the time: how long it was without a node at most, if it
// ever was, and without a PUBACK.
type mover struct {
	ID           string
	Stuck        bool // it got no PUBACK after the move
	Moved        bool
	Away, Silent time.Duration
	Longest      string // what the time away was made of
	SilentFrom   time.Time
}

type refused struct {
	At  time.Time
	Why string
}

func (n *noticed) add(more noticed) {
	n.Clients = append(n.Clients, more.Clients...)
	n.Tries += more.Tries
	n.Refused = append(n.Refused, more.Refused...)
}

// longest are the worst of all clients; silent may be that of the clients that stay.
func (n *noticed) longest(stays bool) (away, silent time.Duration) {
	for _, c := range n.Clients {
		away = max(away, c.Away)
		if !stays || !c.Moved {
			silent = max(silent, c.Silent)
		}
	}
	return away, silent
}

// stuck returns the clients that were not served after the move.
func (n *noticed) stuck() (ids []string) {
	for _, c := range n.Clients {
		if c.Stuck {
			ids = append(ids, c.ID)
		}
	}
	return ids
}

func (n noticed) String() string {
	away, silent := n.longest(false)
	how, from := "", ""
	for _, c := range n.Clients {
		if c.Away == away && c.Longest != "" {
			how = " (" + c.Longest + ")"
		}
		if c.Silent == silent {
			from = c.SilentFrom.UTC().Format("15:04:05.000") // to look it up in the nodes' logs
		}
	}
	return fmt.Sprintf("%d clients, away for %v%s, without PUBACK for %v from %s, %d of %d connects refused", len(n.Clients), away, how, silent, from, len(n.Refused), n.Tries)
}

// watchClients has clients at work until the context ends, and then until each has had one more message
// acknowledged. A client that waits longer than limit for that is stuck.
func watchClients(ctx context.Context, name, balancer string, a *access, limit time.Duration) (n noticed) {
	working, stop := context.WithCancel(context.Background())
	var tasks sync.WaitGroup
	all := make([]moving, 8)
	for i := range all {
		all[i] = moving{id: fmt.Sprint(name, "-", i), nodes: []string{balancer}, access: a, keepAlive: keepAlive, pause: 200 * time.Millisecond}
		if i%2 == 0 {
			all[i].expiry = 3600
		}
		tasks.Go(func() { all[i].run(working) })
	}
	for ctx.Err() == nil {
		begin := time.Now()
		n.Tries++
		if err := tryConnect(balancer, name, a); err != nil {
			n.Refused = append(n.Refused, refused{begin, err.Error()})
		}
		time.Sleep(time.Until(begin.Add(100 * time.Millisecond)))
	}
	stuck, before, end := make([]bool, len(all)), make([]int64, len(all)), time.Now().Add(limit)
	for i := range all {
		before[i] = all[i].acked.Load()
	}
	for i := range all {
		for all[i].acked.Load() == before[i] && time.Now().Before(end) {
			time.Sleep(20 * time.Millisecond)
		}
		stuck[i] = all[i].acked.Load() == before[i]
	}
	stop()
	tasks.Wait()
	for i := range all {
		m := &all[i]
		n.Clients = append(n.Clients, mover{m.id, stuck[i], len(m.away) > 0, slices.Max(append(m.away, 0)), m.silent, m.longest, m.silentFrom})
	}
	return n
}

func tryConnect(balancer, name string, a *access) error {
	w, err := a.dial(balancer, packet.V5)
	if err != nil {
		return err
	}
	defer w.Close()
	ack, err := mqtttest.NewConn(w.Conn, packet.V5).Connect(*a.sign(&packet.Connect{ClientID: name + "-anew", CleanStart: true}), dialTimeout)
	if err == nil && ack.Code.Failed() {
		err = fmt.Errorf("CONNACK %s", ack.Code)
	}
	return err
}

// TestStuckClientsAreNoticed checks, without Kubernetes, what fails a move of TestKubernetes: clients that are
// not served after it, but not those that only have to wait.
func TestStuckClientsAreNoticed(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := newCluster(t, 1, 1)
	moved, end := context.WithCancel(t.Context())
	end()
	watch := func(limit time.Duration) noticed { return watchClients(moved, "watcher", c.nodes[0].mqtt, nil, limit) }
	if n := watch(100 * time.Millisecond); len(n.Clients) == 0 || len(n.stuck()) != len(n.Clients) {
		t.Errorf("without a node, only %q of %d clients are stuck", n.stuck(), len(n.Clients))
	}
	result := make(chan noticed, 1)
	go func() { result <- watch(patience) }()
	c.serve()
	if n := <-result; len(n.stuck()) > 0 {
		t.Errorf("with a node that comes late, %q are stuck", n.stuck())
	}
}

// watchOutside has clients at work here, until the result is asked for.
func (k *kube) watchOutside() (result func() noticed) {
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan noticed, 1)
	go func() { done <- watchClients(ctx, "outside", k.balancer, k.access, patience) }()
	return func() noticed { stop(); return <-done }
}

// watchInside does the same in a pod of the first machine, which no move turns off.
func (k *kube) watchInside() (result func() noticed) {
	k.t.Helper()
	cmd := k.onMachine(k.machines[0].name, watchCommand)
	in, err := cmd.StdinPipe()
	if err != nil {
		k.t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		k.t.Fatal(err)
	}
	cmd.Stderr = os.Stderr
	if err := cmd.Start(); err != nil {
		k.t.Fatal(err)
	}
	if err := json.NewEncoder(in).Encode(way{"shoal." + releaseNamespace + ".svc:8883", k.access.user, k.access.password, k.secret("shoal-tls")["ca.crt"]}); err != nil {
		k.t.Fatal(err)
	}
	over := make(chan struct{})
	go func() {
		for {
			select {
			case <-over:
				in.Close()
				return
			case <-time.After(10 * time.Second):
				in.Write([]byte("\n")) // kubectl gives a silent stream up after a minute
			}
		}
	}()
	return func() (n noticed) {
		k.t.Helper()
		close(over)
		if err := json.NewDecoder(out).Decode(&n); err != nil {
			k.t.Fatalf("what clients in a pod noticed: %v", err)
		}
		cmd.Wait()
		return n
	}
}

// way is how the clients in a pod get in.
type way struct {
	Door, User, Password string
	Authority            []byte
}

const watchCommand = "watch"

func init() {
	commands[watchCommand] = func([]string) int {
		var w way
		in := json.NewDecoder(os.Stdin)
		if err := in.Decode(&w); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(w.Authority)
		ctx, stop := context.WithCancel(context.Background())
		go func() { io.Copy(io.Discard, os.Stdin); stop() }()
		n := watchClients(ctx, "inside", w.Door, &access{tls: &tls.Config{RootCAs: roots}, user: w.User, password: w.Password}, patience)
		if err := json.NewEncoder(os.Stdout).Encode(n); err != nil {
			return 1
		}
		return 0
	}
}
