package bridge

import (
	"bufio"
	"context"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/nodetest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

const (
	patience  = time.Minute
	otherHost = nodetest.Host + 1
)

func TestMain(m *testing.M) { worldtest.Main(m) }

// rig is a real node with the bridge "b". Another connector passes the messages below local/ to the test.
type rig struct {
	t         *testing.T
	node      *cluster.Node
	manager   *connector.Manager
	near, far *worldtest.Stack
	listener  net.Listener // of the other broker, which the test plays
	local     recorder
	version   packet.Version

	maxAttempts int
	expiry      broker.ExpiryLimits
}

// recorder is a target.
type recorder chan target.Message

func (r recorder) Check(context.Context) error                                { return nil }
func (r recorder) Open(context.Context, target.Source) (target.Writer, error) { return r, nil }
func (r recorder) Position() (uint64, bool)                                   { return 0, false }
func (r recorder) Close()                                                     {}
func (r recorder) Write(_ context.Context, batch []target.Message) error {
	for _, m := range batch {
		r <- m
	}
	return nil
}

func startRig(t *testing.T, changes ...func(*cluster.Config)) *rig {
	t.Helper()
	network := worldtest.NewNetwork(1)
	r := &rig{t: t, near: network.Stack(nodetest.Host), far: network.Stack(otherHost), local: make(recorder, 1000)}
	var manager atomic.Pointer[connector.Manager]
	var err error
	r.listener, err = r.far.Listen(":0")
	targettest.Must(t, err)
	r.node = nodetest.Open(t, r.near, func() ([]byte, error) { return manager.Load().Answer() }, changes...)
	r.manager = connector.New(r.node, slog.New(slog.NewTextHandler(t.Output(), nil)), t.TempDir(), nil)
	r.manager.Expiry = &r.expiry
	manager.Store(r.manager)
	tasks := task.NewSet(context.Background())
	tasks.Run(r.manager.Run)
	t.Cleanup(func() {
		tasks.Wait()
		r.listener.Close()
	})
	nodetest.Eventually(r.t, "the start", r.node.Ready)
	return r
}

func (r *rig) newBridge(c Config) *bridge {
	r.t.Helper()
	kind, err := NewVia(c, r.near)
	targettest.Must(r.t, err)
	return kind.(*bridge)
}

// define starts the bridge, or starts it anew if hash differs. Without a URL it connects to the test.
func (r *rig) define(hash uint64, c Config) {
	r.t.Helper()
	if c.URL == "" {
		c.URL = "mqtt://" + r.listener.Addr().String()
	}
	kind := r.newBridge(c)
	r.version = kind.firstVersion
	queue := &shoalpb.QueueLimits{Messages: 10000, Bytes: 1 << 30}
	r.manager.Define([]connector.Definition{
		{Name: "b", Topics: c.Filters(), Queue: queue, Bridge: true, Hash: hash, KindName: "mqtt", Kind: kind, MaxAttempts: r.maxAttempts},
		{Name: "recorder", Topics: []string{"local/#"}, Queue: queue, Hash: 1, KindName: "test", Kind: connector.Writing{Target: r.local}},
	})
	nodetest.Eventually(r.t, "the subscriptions", r.manager.Starting)
}

func (r *rig) awaitStatus(what string, is func(connector.Status) bool) {
	r.t.Helper()
	nodetest.Eventually(r.t, what, func() error {
		s, err := r.manager.Status(r.t.Context(), "b")
		if err == nil && !is(s) {
			err = fmt.Errorf("the status is %+v", s)
		}
		return err
	})
}

// expectSetAside waits until the messages that are set aside are these, in the form "topic: part of the reason".
func (r *rig) expectSetAside(want ...string) (list []connector.SetAsideMessage) {
	r.t.Helper()
	nodetest.Eventually(r.t, "the messages that are set aside", func() error {
		page, err := r.manager.SetAside(r.t.Context(), "b", "", 100)
		if list = page.Items; err != nil || len(list) != len(want) {
			return fmt.Errorf("%.999s, %v", fmt.Sprint(list), err)
		}
		for i, m := range list {
			if name, reason, _ := strings.Cut(want[i], ": "); m.Topic != name || !strings.Contains(m.Reason, reason) {
				return fmt.Errorf("%s: %s instead of %s", m.Topic, m.Reason, want[i])
			}
		}
		return nil
	})
	return list
}

func (r *rig) publish(m *shoalpb.Message) {
	r.t.Helper()
	targettest.Must(r.t, r.node.Publish(r.t.Context(), m))
}

// expectLocal compares the next messages below local/ with texts of the form "topic payload".
func (r *rig) expectLocal(want ...string) {
	r.t.Helper()
	for _, text := range want {
		select {
		case m := <-r.local:
			if got := m.Topic + " " + string(m.Payload); got != text {
				r.t.Fatalf("the cluster has %.99q, not %q", got, text)
			}
		case <-time.After(patience):
			r.t.Fatalf("the cluster lacks %q", text)
		}
	}
}

// peer is the other broker's end of a connection.
type peer struct {
	*rig
	net.Conn
	reader  *bufio.Reader
	connect *packet.Connect
	// filters, unsubscribed and released are what the bridge has asked for before it was ready.
	filters      []packet.Subscription
	unsubscribed []string
	released     map[uint16]bool
}

// listen accepts the bridge's next connection, and reads its CONNECT.
func (r *rig) listen() *peer {
	r.t.Helper()
	defer time.AfterFunc(patience, func() { r.listener.Close() }).Stop()
	nc, err := r.listener.Accept()
	targettest.Must(r.t, err)
	r.t.Cleanup(func() { nc.Close() })
	p := &peer{rig: r, Conn: nc, reader: bufio.NewReader(nc), released: map[uint16]bool{}}
	p.connect = p.next().(*packet.Connect)
	return p
}

// accept accepts the bridge's next connection, and answers it until it is ready.
func (r *rig) accept(connack packet.Connack) *peer {
	r.t.Helper()
	p := r.listen()
	p.send(&connack)
	for pubcomps := []packet.Packet(nil); ; {
		switch x := p.next().(type) {
		case *packet.Subscribe:
			p.filters = append(p.filters, x.Subscriptions...)
			p.send(&packet.Suback{PacketID: x.PacketID, Codes: []packet.Code{packet.CodeGrantedQoS2}})
		case *packet.Unsubscribe:
			p.unsubscribed = append(p.unsubscribed, x.Filters...)
			p.send(&packet.Unsuback{PacketID: x.PacketID, Codes: []packet.Code{packet.CodeSuccess}})
		case *packet.Ack:
			p.released[x.PacketID], pubcomps = true, append(pubcomps, ack(packet.TypePubcomp, x.PacketID))
			if p.reader.Buffered() == 0 {
				p.send(pubcomps...)
				pubcomps = nil
			}
		case *packet.Pingreq:
			p.send(&packet.Pingresp{})
			return p
		}
	}
}

func (p *peer) send(list ...packet.Packet) {
	p.t.Helper()
	var b []byte
	for _, x := range list {
		b = x.Append(b, p.version)
	}
	_, err := p.Write(b)
	targettest.Must(p.t, err)
}

func (p *peer) next() packet.Packet {
	p.t.Helper()
	p.SetReadDeadline(time.Now().Add(patience))
	x, err := readPacket(p.reader, p.version)
	targettest.Must(p.t, err)
	return x
}

// expect compares the next packets, except PINGREQ and SUBSCRIBE, with descriptions. It returns the last PUBLISH.
func (p *peer) expect(want ...string) (last *packet.Publish) {
	p.t.Helper()
	for len(want) > 0 {
		var got string
		switch x := p.next().(type) {
		case *packet.Pingreq:
			p.send(&packet.Pingresp{})
			continue
		case *packet.Subscribe:
			p.send(&packet.Suback{PacketID: x.PacketID, Codes: []packet.Code{packet.CodeGrantedQoS2}})
			continue
		case *packet.Ack:
			got = fmt.Sprint(x.Type, " ", x.PacketID)
		case *packet.Publish:
			if last, got = x, fmt.Sprintf("%s %s q%d #%d", x.Topic, x.Payload, x.QoS, x.PacketID); x.Dup {
				got += " dup"
			}
			if x.Retain {
				got += " retain"
			}
		default:
			got = fmt.Sprintf("%T", x)
		}
		if got != want[0] {
			p.t.Fatalf("the bridge has sent %.99q, not %q", got, want[0])
		}
		want = want[1:]
	}
	return last
}

func ack(t packet.Type, id uint16) *packet.Ack { return &packet.Ack{Type: t, PacketID: id} }

func localMessage(topic, payload string, qos uint32) *shoalpb.Message {
	return &shoalpb.Message{Topic: topic, Payload: []byte(payload), Qos: qos}
}

func remoteMessage(topic, payload string, qos packet.QoS, id uint16) *packet.Publish {
	return &packet.Publish{Topic: []byte(topic), Payload: []byte(payload), QoS: qos, PacketID: id}
}
