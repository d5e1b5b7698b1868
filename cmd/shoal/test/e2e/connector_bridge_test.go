package e2e

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/mqttclient"
)

// cutConnections ends the connections of a relay, and loses what is on its way.
func cutConnections(r *targettest.Relay) {
	r.SetDown(true)
	r.SetDown(false)
}

// startStoringMosquitto starts a Mosquitto that keeps its sessions when restart stops and starts it.
func startStoringMosquitto(t testing.TB, settings string) (addr string, restart func()) {
	dir, addr := t.TempDir(), unusedAddr(t)
	_, port, _ := strings.Cut(addr, ":")
	file := filepath.Join(dir, "mosquitto.conf")
	must(t, os.WriteFile(file, fmt.Appendf(nil, "listener %s 127.0.0.1\nallow_anonymous true\nuser root\npersistence true\npersistence_location %s/\nmax_queued_messages 2000000\nset_tcp_nodelay true\n%s\n", port, dir, settings), 0o600))
	start := func() *targettest.Process {
		return targettest.StartProcess(t, exec.Command(targettest.Mosquitto(t), "-c", file), filepath.Join(dir, "log"), targettest.Listens(addr))
	}
	p := start()
	t.Cleanup(func() { p.Stop(os.Kill) })
	return addr, func() {
		p.Stop(syscall.SIGTERM)
		p = start()
	}
}

// openPersistent connects a client that continues its session at any of the servers. If filter is not empty, it
// passes the matching messages to got.
func openPersistent(t *testing.T, servers []string, id string, window int, filter string, got func(*packet.Publish), changes ...func(*packet.Connect)) *mqttclient.Client {
	o := mqttclient.Options{
		Dialer: mqttclient.Dialer{Network: "tcp"}, Servers: servers, Window: window,
		Connect: packet.Connect{Version: packet.V311, ClientID: id, KeepAlive: 60},
		Message: func(p *packet.Publish) bool { got(p); return true },
	}
	for _, change := range changes {
		change(&o.Connect)
	}
	if filter != "" {
		o.Subscribe.Subscriptions = []packet.Subscription{{Filter: filter, QoS: 2}}
	}
	return openClient(t, o)
}

// openClient returns a client that has its subscriptions, and closes with the test.
func openClient(t testing.TB, o mqttclient.Options) *mqttclient.Client {
	hub, subscribed := mqttclient.NewHub(), make(chan struct{})
	o.Subscribed = sync.OnceFunc(func() { close(subscribed) })
	var c *mqttclient.Client
	eventually(t, "a connection for "+o.Connect.ClientID, func() (err error) {
		c, err = mqttclient.Open(t.Context(), hub, o)
		return err
	})
	t.Cleanup(func() { c.Close(); hub.Close() })
	if len(o.Subscribe.Subscriptions) > 0 {
		select {
		case <-subscribed:
		case <-c.Done():
			t.Fatal(c.Err())
		}
	}
	return c
}

// oneAtATime is for a subscriber of a Mosquitto that restarts. With any larger window Mosquitto 2.0.11 sends more than it
// can restore, and doubles messages on their way to the subscriber.
func oneAtATime(p *packet.Connect) {
	p.Version, p.ReceiveMaximum, p.HasSessionExpiry, p.SessionExpiry = packet.V5, 1, true, math.MaxUint32
}

// numberedFlow publishes rising numbers with QoS 2 on some topics, and checks that they arrive once and in order.
type numberedFlow struct {
	mu             sync.Mutex
	sent, received int
	next           map[string]int
	mistakes       []string
	stop           func() // returns when all that was sent is acknowledged
}

func startNumberedFlow(t *testing.T, from []string, fromPrefix string, to []string, toPrefix string, reader ...func(*packet.Connect)) *numberedFlow {
	const topics, ahead = 3, 200
	f, room := &numberedFlow{next: map[string]int{}}, make(chan struct{}, ahead)
	name := strings.ReplaceAll(fromPrefix, "/", "-")
	openPersistent(t, to, name+"reader", 0, toPrefix+"#", func(p *packet.Publish) {
		f.mu.Lock()
		defer f.mu.Unlock()
		n, _ := strconv.Atoi(string(p.Payload))
		if want := f.next[string(p.Topic)]; n != want {
			f.mistakes = append(f.mistakes, fmt.Sprintf("%s: %d instead of %d", p.Topic, n, want))
		}
		f.next[string(p.Topic)], f.received = n+1, f.received+1
		select {
		case <-room:
		default:
		}
	}, reader...)
	writer := openPersistent(t, from, name+"writer", 10, "", nil)
	ctx, cancel := context.WithCancel(t.Context())
	var publishing sync.WaitGroup
	publishing.Go(func() {
		for i := 0; ; i++ {
			select {
			case room <- struct{}{}:
			case <-ctx.Done():
				return
			}
			if writer.Publish(ctx, &packet.Publish{Topic: fmt.Appendf(nil, "%s%d", fromPrefix, i%topics), QoS: 2, Payload: fmt.Append(nil, i/topics)}) != nil {
				return
			}
			f.mu.Lock()
			f.sent++
			f.mu.Unlock()
		}
	})
	f.stop = func() {
		cancel()
		publishing.Wait()
		must(t, writer.Settle(t.Context()))
	}
	return f
}

// await waits until more messages have arrived than were sent by now, or all if the flow is stopped.
func (f *numberedFlow) await(t *testing.T, what string, more int) {
	t.Helper()
	f.mu.Lock()
	least := f.sent + more
	f.mu.Unlock()
	eventually(t, what, func() error {
		f.mu.Lock()
		defer f.mu.Unlock()
		if len(f.mistakes) > 0 {
			t.Fatalf("%s: %.2000s", what, strings.Join(f.mistakes, "\n"))
		}
		if f.received < least {
			return fmt.Errorf("%d of %d messages have arrived", f.received, least)
		}
		return nil
	})
}

// TestBridgeExactlyOnce: in both directions, each message of QoS 2 arrives once and in order, although connections
// are cut, the bridge's node is frozen and killed, and the other broker restarts.
//
//test:long
func TestBridgeExactlyOnce(t *testing.T) {
	skipIfShort(t)
	type other struct {
		name, version, addr string
		restart             func()
		relay               *targettest.Relay
	}
	shoal := newCluster(t, 1, 1).serve()
	mosquitto, restartMosquitto := startStoringMosquitto(t, "")
	others := []*other{
		{name: "shoal", version: "5", addr: shoal.nodes[0].mqtt, restart: func() { shoal.nodes[0].kill(); shoal.serve() }},
		{name: "mosquitto5", version: "5", addr: mosquitto, restart: restartMosquitto},
		{name: "mosquitto3", version: "3.1.1", addr: mosquitto, restart: func() {}},
	}
	config := "connectors:\n"
	for _, o := range others {
		o.relay = targettest.StartRelay(t, o.addr)
		config += fmt.Sprintf(`- name: %s
  mqtt:
    url: mqtt://%s
    version: %s
    out: [{topic: "#", qos: 2, local-prefix: %[1]s/, remote-prefix: site/%[1]s/}]
    in: [{topic: "#", qos: 2, local-prefix: %[1]s/, remote-prefix: site/%[1]s/}]
`, o.name, o.relay.Addr, o.version)
	}
	c := newCluster(t, 3, 1) // with one shard, all bridges run on one node
	for _, n := range c.nodes {
		n.configure(config)
	}
	c.serve()
	owner := func() *node { return c.byName(c.nodes[0].awaitConnector("shoal", "it runs", isRunning).Node) }
	c.awaitPreferredLeaders()
	frozen := owner() // clients avoid it, because they would need long to notice
	addrs := slices.DeleteFunc(c.addrs(), func(addr string) bool { return addr == frozen.mqtt })
	flows := map[string]*numberedFlow{}
	for _, o := range others {
		c.nodes[0].awaitConnector(o.name, "it runs", isRunning)
		flows["to "+o.name] = startNumberedFlow(t, addrs, o.name+"/up/", []string{o.addr}, "site/"+o.name+"/up/", oneAtATime)
		flows["from "+o.name] = startNumberedFlow(t, []string{o.addr}, "site/"+o.name+"/down/", addrs, o.name+"/down/")
	}
	progress := func(after string, more int) {
		t.Helper()
		for name, f := range flows {
			f.await(t, name+" after "+after, more)
		}
	}
	progress("the start", 20)
	for range 3 {
		for _, o := range others {
			cutConnections(o.relay)
		}
		progress("a cut", 20)
	}
	frozen.freeze()
	progress("a freeze", 20)
	frozen.thaw()
	c.awaitReady()
	progress("a thaw", 20)
	owner().kill()
	progress("a kill", 20)
	c.serve()
	for _, o := range others {
		o.restart()
	}
	progress("a restart of the other broker", 20)
	for _, f := range flows {
		f.stop()
	}
	for _, o := range others {
		c.nodes[0].awaitConnector(o.name, "an empty queue", func(s connector.Status) bool { return isRunning(s) && s.Queued+s.SetAside == 0 })
	}
	progress("the end", 0)
	for name, f := range flows {
		t.Logf("%s: %d messages", name, f.sent)
	}
}

// TestRingOfBridges: each broker of a ring gets a message once, whichever Shoal it begins at. The ring is closed by a
// rule of in for the first one, and by a rule of out for the second.
//
//test:long
func TestRingOfBridges(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	a, b := newCluster(t, 1, 1), newCluster(t, 1, 1)
	mosquitto, _ := startStoringMosquitto(t, "")
	const rule = `[{topic: "ring/#", qos: 2}]`
	a.nodes[0].configure(fmt.Sprintf("connectors: [{name: next, mqtt: {url: 'mqtt://%s', out: %s}}, {name: last, mqtt: {url: 'mqtt://%s', in: %[2]s}}]", b.nodes[0].mqtt, rule, mosquitto))
	b.nodes[0].configure(fmt.Sprintf("connectors: [{name: next, mqtt: {url: 'mqtt://%s', out: %s}}]", mosquitto, rule))
	b.serve()
	a.serve().nodes[0].awaitConnector("last", "it runs", isRunning)
	var readers []*ringReader
	for _, addr := range []string{a.nodes[0].mqtt, b.nodes[0].mqtt, mosquitto} {
		readers = append(readers, startRingReader(t, addr))
	}
	// Each message starts when the one before has been everywhere, and where that one has stopped or before. So it
	// would come after a second copy of that one.
	want := ""
	for i, first := range []int{0, 1, 1, 0, 0} {
		must(t, readers[first].client.Publish(t.Context(), &packet.Publish{Topic: []byte("ring/x"), QoS: 2, Payload: fmt.Append(nil, i)}))
		want += fmt.Sprint(i)
		for _, r := range readers {
			r.await(t, want)
		}
	}
}

// ringReader joins the payloads below ring/.
type ringReader struct {
	client *mqttclient.Client
	mu     sync.Mutex
	got    string
}

func startRingReader(t *testing.T, addr string) *ringReader {
	r := &ringReader{}
	r.client = openPersistent(t, []string{addr}, "reader", 0, "ring/#", func(p *packet.Publish) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.got += string(p.Payload)
	})
	return r
}

func (r *ringReader) await(t *testing.T, want string) {
	t.Helper()
	eventually(t, "the messages "+want, func() error {
		r.mu.Lock()
		defer r.mu.Unlock()
		if !strings.HasPrefix(want, r.got) {
			t.Fatalf("a broker has got %s instead of %s", r.got, want)
		}
		if r.got != want {
			return fmt.Errorf("only %q", r.got)
		}
		return nil
	})
}

// TestBridgeIsRestored: Mosquitto still waits for the PUBRELs of a cluster that is lost, and so has no room for more. The
// restored bridge frees it.
//
//test:long
func TestBridgeIsRestored(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	mosquitto, _ := startStoringMosquitto(t, "max_inflight_messages 1")
	relay, reader := targettest.StartRelay(t, mosquitto), startRingReader(t, mosquitto)
	start := func() (*cluster, *node) {
		c := newCluster(t, 1, 1)
		c.nodes[0].configure("{}")
		return c.serve(), c.nodes[0]
	}
	config := fmt.Sprintf("connectors: [{name: up, mqtt: {url: 'mqtt://%s', client-id: edge, out: [{topic: 'plant/#', qos: 2, remote-prefix: ring/}]}}]", relay.Addr)
	c, n := start()
	n.configure(config)
	n.awaitConnector("up", "it runs", isRunning)
	n.shoal("connector", "pause", "up")
	publishAll(t, c, 2, "q")
	file := filepath.Join(t.TempDir(), "backup")
	n.shoal("backup", file)
	n.shoal("connector", "resume", "up")
	reader.await(t, "q")
	isOpen := make(chan struct{})
	relay.Trap(targettest.Text("\x62\x02"), func(client, _ net.Conn, _ []byte) { // PUBREL
		relay.SetDown(true)
		close(isOpen)
	})
	publishAll(t, c, 2, "o")
	<-isOpen
	n.kill()
	relay.SetDown(false)

	c, n = start()
	n.shoal("restore", file)
	n.configure(config)
	n.awaitConnector("up", "it is as in the backup", func(s connector.Status) bool { return s.State == connector.Paused && s.Queued == 1 })
	publishAll(t, c, 2, "n")
	n.shoal("connector", "resume", "up")
	reader.await(t, "qoqn")
}

// TestBridgeConfirmsOwnerAfterConnack: a node that may have a successor sends nothing on a new connection. If the other
// broker has begun a session that the cluster cannot record, the node ends that session.
//
//test:long
func TestBridgeConfirmsOwnerAfterConnack(t *testing.T) {
	skipIfShort(t)
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	must(t, err)
	defer l.Close()
	c := newCluster(t, 3, 1)
	for _, n := range c.nodes {
		n.configure(fmt.Sprintf("connectors: [{name: up, mqtt: {url: 'mqtt://%s', out: [{topic: 'plant/#'}]}}]", l.Addr()))
	}
	for _, isPresent := range []bool{true, false} {
		eventually(t, "DISCONNECT", func() error { // on a slow machine the node may give up before it has read CONNACK
			c.serve().awaitPreferredLeaders()
			owner := c.leader("shard-1")
			l.SetDeadline(time.Now().Add(patience))
			nc, err := l.Accept()
			must(t, err)
			defer nc.Close()
			nc.SetDeadline(time.Now().Add(patience))
			if _, err := nc.Read(make([]byte, 1000)); err != nil {
				return err
			}
			for _, n := range c.nodes {
				if n != owner {
					n.freeze()
				}
			}
			time.Sleep(50 * time.Millisecond) // signals take a moment
			nc.Write((&packet.Connack{SessionPresent: isPresent}).Append(nil, packet.V5))
			got, _ := io.ReadAll(nc)
			want := (&packet.Disconnect{Code: packet.CodeDisconnectWithWill, HasSessionExpiry: !isPresent}).Append(nil, packet.V5)
			if !bytes.Equal(got, want) {
				return fmt.Errorf("it has sent % x, not % x", got, want)
			}
			return nil
		})
	}
}

// TestConvertedBridgeToABrokerOfQoS0: messages of QoS 0 cross, as from Mosquitto, although the rule has QoS 1.
func TestConvertedBridgeToABrokerOfQoS0(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	mosquitto, _ := startStoringMosquitto(t, "max_qos 0")
	converted := command(t, "", program, "config", "from-mosquitto", targettest.File(t, "connection up\naddress "+mosquitto+"\ntopic x out 1\nnotifications false\n"))
	c := newCluster(t, 1, 1)
	c.nodes[0].configure(converted[strings.Index(converted, "connectors:"):])
	c.serve().nodes[0].awaitConnector("up", "it runs", isRunning)
	var got atomic.Int32
	openPersistent(t, []string{mosquitto}, "reader", 0, "x", func(*packet.Publish) { got.Add(1) })
	writer := openPersistent(t, c.addrs(), "writer", 10, "", nil)
	for range 10 {
		must(t, writer.Publish(t.Context(), &packet.Publish{Topic: []byte("x")}))
	}
	eventually(t, "the messages", func() error {
		if n := got.Load(); n != 10 {
			return fmt.Errorf("%d of 10 have crossed", n)
		}
		return nil
	})
}
