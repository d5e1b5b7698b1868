package mqttclient

import (
	"context"
	"errors"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

func TestMain(m *testing.M) { worldtest.Main(m) }

// server is a server that the test plays itself.
type server struct {
	t        *testing.T
	stack    *worldtest.Stack
	l        net.Listener
	accepted []net.Conn
}

func newServer(t *testing.T) *server { return newServerOn(t, worldtest.NewNetwork(1).Stack(1)) }

func newServerOn(t *testing.T, stack *worldtest.Stack) *server {
	l, err := stack.Listen(":0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return &server{t: t, stack: stack, l: l}
}

// accept answers the CONNECT of the next connection.
func (s *server) accept(v packet.Version, ack packet.Connack) (*mqtttest.Client, *packet.Connect) {
	s.t.Helper()
	nc, err := s.l.Accept()
	if err != nil {
		s.t.Fatal(err)
	}
	s.accepted = append(s.accepted, nc)
	c := mqtttest.Over(s.t, nc, v)
	connect := mqtttest.Expect[*packet.Connect](c)
	c.Write(&ack)
	return c, connect
}

// open connects a client in the background, because the test has to answer it.
func (s *server) open(change func(*Options)) (client func() *Client) {
	s.t.Helper()
	o := Options{
		Dialer: Dialer{Network: "tcp", Via: s.stack}, Servers: []string{s.l.Addr().String()},
		Connect: packet.Connect{Version: packet.V5, ClientID: "me", CleanStart: true, RequestProblemInfo: true},
		Message: func(*packet.Publish) bool { return true },
	}
	change(&o)
	hub := NewHub()
	opened := make(chan *Client, 1)
	go func() {
		c, err := Open(context.Background(), hub, o)
		if err != nil {
			s.t.Error(err)
		}
		opened <- c
	}()
	return sync.OnceValue(func() *Client {
		s.t.Helper()
		c := <-opened
		if c == nil {
			s.t.FailNow()
		}
		s.t.Cleanup(func() {
			s.l.Close()
			for _, nc := range s.accepted { // the client would wait for it
				nc.Close()
			}
			c.Close()
			hub.Close()
		})
		return c
	})
}

// TestExchangeOutlivesConnections cuts the connection after every step of QoS 2, in both
// directions.
func TestExchangeOutlivesConnections(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		s := newServer(t)
		var got []string
		open := s.open(func(o *Options) {
			o.Message = func(p *packet.Publish) bool { got = append(got, string(p.Payload)); return true }
		})
		c, connect := s.accept(packet.V5, packet.Connack{})
		if !connect.CleanStart {
			t.Error("the first connection resumes a session")
		}
		client := open()
		if err := client.Publish(t.Context(), &packet.Publish{Topic: []byte("t"), Payload: []byte("x"), QoS: packet.QoS2}); err != nil {
			t.Fatal(err)
		}
		sent := mqtttest.Expect[*packet.Publish](c)
		incoming := &packet.Publish{Topic: []byte("in"), Payload: []byte("y"), QoS: packet.QoS2, PacketID: 7}
		c.Write(incoming)
		c.ExpectAck(packet.TypePubrec, 7, packet.CodeSuccess)
		c.Close()

		c, connect = s.accept(packet.V5, packet.Connack{SessionPresent: true})
		if connect.CleanStart {
			t.Error("the second connection ends the session")
		}
		again := mqtttest.Expect[*packet.Publish](c)
		if !again.Dup || again.PacketID != sent.PacketID {
			t.Errorf("sent again as %s", mqtttest.Describe(again))
		}
		incoming.Dup = true
		c.Write(incoming, &packet.Ack{Type: packet.TypePubrec, PacketID: sent.PacketID})
		c.ExpectAck(packet.TypePubrec, 7, packet.CodeSuccess)
		c.ExpectAck(packet.TypePubrel, sent.PacketID, packet.CodeSuccess)
		c.Close()

		c, _ = s.accept(packet.V5, packet.Connack{SessionPresent: true})
		c.ExpectAck(packet.TypePubrel, sent.PacketID, packet.CodeSuccess)
		c.Write(&packet.Ack{Type: packet.TypePubcomp, PacketID: sent.PacketID})
		if err := client.Settle(t.Context()); err != nil {
			t.Error(err)
		}
		closed := make(chan error, 1)
		go func() { closed <- client.Close() }()
		c.Write(&packet.Ack{Type: packet.TypePubrel, PacketID: 7}) // Close waits for it
		c.ExpectAck(packet.TypePubcomp, 7, packet.CodeSuccess)
		mqtttest.Expect[*packet.Disconnect](c)
		c.Close()
		if err := <-closed; err != nil {
			t.Error(err)
		}
		if !slices.Equal(got, []string{"y"}) {
			t.Errorf("got %q", got)
		}
	})
}

// TestSubscribesAgain: only if the server has forgotten the session.
func TestSubscribesAgain(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		for _, v := range []packet.Version{packet.V5, packet.V311} {
			s := newServer(t)
			granted := make(chan struct{}, 3)
			open := s.open(func(o *Options) {
				o.Connect.Version, o.Connect.CleanStart = v, false
				o.Subscribe.Subscriptions = []packet.Subscription{{Filter: "a"}}
				o.Unsubscribe.Filters = []string{"b"}
				o.Subscribed = func() { granted <- struct{}{} }
			})
			for _, present := range []bool{false, true, false} {
				c, _ := s.accept(v, packet.Connack{SessionPresent: present})
				if !present {
					sub, unsub := mqtttest.Expect[*packet.Subscribe](c), mqtttest.Expect[*packet.Unsubscribe](c)
					c.Write(&packet.Suback{PacketID: sub.PacketID, Codes: []packet.Code{0}}, &packet.Unsuback{PacketID: unsub.PacketID, Codes: []packet.Code{0}})
					<-granted
				}
				if err := open().Publish(t.Context(), &packet.Publish{Topic: []byte("next"), QoS: packet.QoS1}); err != nil {
					t.Fatal(err)
				}
				next := mqtttest.Expect[*packet.Publish](c) // nothing came before it
				c.Write(&packet.Ack{Type: packet.TypePuback, PacketID: next.PacketID})
				if err := open().Settle(t.Context()); err != nil {
					t.Error(err)
				}
				c.Close()
			}
		}
	})
}

// TestWhatEndsAClient: it does not come back when it would only be refused again.
func TestWhatEndsAClient(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		for _, tc := range []struct {
			send packet.Packet
			want string
		}{
			{&packet.Disconnect{Code: packet.CodeSessionTakenOver}, "disconnected by the server with 0x8E: session taken over"},
			{&packet.Suback{PacketID: subscribeID, Codes: []packet.Code{packet.CodeNotAuthorized}}, `subscribe to "a": refused with 0x87: not authorized`},
			{&packet.Suback{PacketID: subscribeID, Codes: []packet.Code{packet.CodeUnspecifiedError}}, `subscribe to "a": refused with 0x80: unspecified error`},
			{&packet.Publish{HasAlias: true, TopicAlias: 3}, "PUBLISH: unknown topic alias (0x94)"},
			{&packet.Pingreq{}, "PINGREQ: protocol error: unexpected packet from the server (0x82)"},
		} {
			s := newServer(t)
			open := s.open(func(o *Options) { o.Subscribe.Subscriptions = []packet.Subscription{{Filter: "a"}} })
			c, _ := s.accept(packet.V5, packet.Connack{})
			client := open()
			c.Write(tc.send)
			<-client.Done()
			if err := client.Err(); err == nil || err.Error() != tc.want {
				t.Errorf("got %v, want %s", err, tc.want)
			}
		}
	})
}

// TestServersInTurn: a server that refuses for now is passed over, and one that refuses for good
// is believed.
func TestServersInTurn(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		busy := newServer(t)
		good := newServerOn(t, busy.stack)
		open := good.open(func(o *Options) {
			o.Servers = []string{worldtest.Host(1).Addr(1), busy.l.Addr().String(), o.Servers[0]}
		})
		busy.accept(packet.V5, packet.Connack{Code: packet.CodeServerBusy})
		good.accept(packet.V5, packet.Connack{})
		open()

		hub := NewHub()
		defer hub.Close()
		refused := make(chan error, 1)
		go func() {
			_, err := Open(t.Context(), hub, Options{
				Dialer: Dialer{Network: "tcp", Via: busy.stack}, Servers: []string{busy.l.Addr().String(), good.l.Addr().String()}, Connect: packet.Connect{Version: packet.V5},
			})
			refused <- err
		}()
		busy.accept(packet.V5, packet.Connack{Code: packet.CodeBanned})
		if err := <-refused; err == nil || !strings.HasPrefix(err.Error(), "connect: refused with 0x8A: banned") {
			t.Error(err)
		}
	})
}

// TestErrorIsOfServerThatRuns: where most nodes are off, the one that is left says what is wrong.
func TestErrorIsOfServerThatRuns(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		left, hub := newServer(t), NewHub()
		defer hub.Close()
		refused := make(chan error, 1)
		go func() {
			servers := []string{worldtest.Host(1).Addr(1), left.l.Addr().String(), worldtest.Host(1).Addr(2)}
			_, err := Open(t.Context(), hub, Options{Dialer: Dialer{Network: "tcp", Via: left.stack}, Servers: servers, Connect: packet.Connect{Version: packet.V5}})
			refused <- err
		}()
		left.accept(packet.V5, packet.Connack{Code: packet.CodeServerUnavailable})
		if err := <-refused; err == nil || !strings.HasPrefix(err.Error(), "connect: refused with 0x88") {
			t.Error(err)
		}
	})
}

// TestLimitsOfTheServer: what the server has said that it does not take is not sent.
func TestLimitsOfTheServer(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		s := newServer(t)
		open := s.open(func(*Options) {})
		c, _ := s.accept(packet.V5, packet.Connack{ReceiveMaximum: 1, HasMaximumQoS: true, MaximumQoS: 1, MaximumPacketSize: 20, RetainUnavailable: true})
		client := open()
		topic := []byte("t")
		for _, tc := range []struct {
			p    packet.Publish
			want string
		}{
			{packet.Publish{Topic: topic, QoS: 2}, "publish: the server accepts QoS 1 at most"},
			{packet.Publish{Topic: topic, Retain: true}, "publish: the server keeps no retained messages"},
			{packet.Publish{Topic: topic, Payload: make([]byte, 20)}, "publish: the message has 26 bytes with its topic, and the server accepts 20"},
			{packet.Publish{Topic: make([]byte, 1<<16)}, "publish: the topic or the message is too long for MQTT"},
			{packet.Publish{Topic: topic, QoS: 1}, ""},
			{packet.Publish{Topic: topic, QoS: 1}, ErrBusy.Error()},
		} {
			if err := client.TryPublish(&tc.p); err == nil && tc.want != "" || err != nil && err.Error() != tc.want {
				t.Errorf("%v, want %q", err, tc.want)
			}
		}
		p := mqtttest.Expect[*packet.Publish](c)
		c.Write(&packet.Ack{Type: packet.TypePuback, PacketID: p.PacketID, Code: packet.CodeQuotaExceeded, ReasonString: "disk full"})
		if err := client.Settle(t.Context()); err == nil || err.Error() != `publish to "t": refused with 0x97: quota exceeded (disk full)` {
			t.Error(err)
		}
	})
}

// TestSilentServer: a server that answers no PINGREQ has lost its client.
func TestSilentServer(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		s := newServer(t)
		lost := make(chan error, 1)
		open := s.open(func(o *Options) {
			o.Connect.KeepAlive, o.Probe = 60, time.Millisecond
			o.Lost = func(err error) { lost <- err }
		})
		c, _ := s.accept(packet.V5, packet.Connack{})
		open()
		mqtttest.Expect[*packet.Pingreq](c)
		if err := <-lost; !errors.Is(err, errPingTimeout) {
			t.Error(err)
		}
	})
}

// TestShortKeepAlive: a client sends PINGREQ as often as its Keep Alive, or the server's, asks for.
func TestShortKeepAlive(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		s := newServer(t)
		open := s.open(func(o *Options) { o.Connect.KeepAlive = 60 })
		c, _ := s.accept(packet.V5, packet.Connack{HasServerKeepAlive: true, ServerKeepAlive: 1})
		open()
		for range 3 {
			last := time.Now()
			mqtttest.Expect[*packet.Pingreq](c)
			if silent := time.Since(last); silent > time.Second {
				t.Fatalf("the client was silent for %v; its Keep Alive is 1 s", silent)
			}
			c.Write(&packet.Pingresp{})
		}
	})
}

// TestWebSocketToIPv6: an address with colons needs brackets in a URL.
func TestWebSocketToIPv6(t *testing.T) {
	l, err := net.Listen("tcp", "[::1]:0")
	if err != nil {
		t.Skip(err)
	}
	s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if ws, err := websocket.Accept(w, r, &websocket.AcceptOptions{Subprotocols: []string{"mqtt"}}); err == nil {
			ws.CloseNow()
		}
	})}
	go s.Serve(l)
	defer s.Close()
	nc, err := (&Dialer{Network: "tcp", WebSocket: true}).Dial(t.Context(), l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	nc.Close()
}
