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
	"time"

	"github.com/shoalmq/shoal/broker/mqtttest"
	"github.com/shoalmq/shoal/broker/packet"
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

// watchClients has clients at work until the context ends.
func watchClients(ctx context.Context, name, balancer string, a *access) (n noticed) {
	var tasks sync.WaitGroup
	all := make([]moving, 8)
	for i := range all {
		all[i] = moving{id: fmt.Sprint(name, "-", i), nodes: []string{balancer}, access: a, keepAlive: keepAlive, pause: 200 * time.Millisecond}
		if i%2 == 0 {
			all[i].expiry = 3600
		}
		tasks.Go(func() { all[i].run(ctx) })
	}
	for ctx.Err() == nil {
		begin := time.Now()
		n.Tries++
		if err := tryConnect(balancer, name, a); err != nil {
			n.Refused = append(n.Refused, refused{begin, err.Error()})
		}
		time.Sleep(time.Until(begin.Add(100 * time.Millisecond)))
	}
	tasks.Wait()
	for i := range all {
		n.Clients = append(n.Clients, mover{len(all[i].away) > 0, slices.Max(append(all[i].away, 0)), all[i].silent, all[i].longest, all[i].silentFrom})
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

// watchOutside has clients at work here, until the result is asked for.
func (k *kube) watchOutside() (result func() noticed) {
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan noticed, 1)
	go func() { done <- watchClients(ctx, "outside", k.balancer, k.access) }()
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
		n := watchClients(ctx, "inside", w.Door, &access{tls: &tls.Config{RootCAs: roots}, user: w.User, password: w.Password})
		if err := json.NewEncoder(os.Stdout).Encode(n); err != nil {
			return 1
		}
		return 0
	}
}
