package broker_test

import (
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// TestRefusedExchangeIsRemembered: operators learn why a client with an Authentication Method is refused, as they do of
// others: "shoal explain" and the API's list of ended connections ask for these events.
func TestRefusedExchangeIsRemembered(t *testing.T) {
	events := event.New("n1")
	n, _ := scripted(t, func(c *broker.Config) {
		c.Events = events
		c.Users = map[string]*admission.UserLimits{"full": {Quota: admission.Quota{MaxConnections: 1}}}
	})
	first := n.begin("first", "user full")
	expectConnack(t, first, 0)
	for id, c := range map[string]struct {
		data string
		code packet.Code
		why  string
	}{
		"login": {"wrong", packet.CodeBadUserNameOrPassword, "bad user name or password"},
		"quota": {"user full", packet.CodeQuotaExceeded, "as many connections as it may"},
	} {
		expectConnack(t, n.begin(id, c.data), c.code)
		got := events.Recent(event.Filter{Client: id})
		if len(got) != 1 || got[0].Kind != event.Refuse || !strings.Contains(got[0].Reason, c.why) {
			t.Errorf("%s: remembered are %+v", id, got)
		}
	}
}

// shaking is a connection with a handshake, such as one with TLS.
type shaking struct{ net.Conn }

var _ access.Handshaker = shaking{}

func (shaking) Proxied() bool { return false }
func (shaking) Held() int     { return 0 }
func (c shaking) Handshake(func(net.Addr) error) (*access.Peer, error) {
	return &access.Peer{Remote: c.RemoteAddr()}, nil
}

type shakingListener struct{ net.Listener }

func (l shakingListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return shaking{nc}, nil
}

// TestAddressOfIPv4Client: a socket for IPv4 and IPv6 has the addresses of IPv4 clients in the form of IPv6. Operators see them
// as everywhere else.
func TestAddressOfIPv4Client(t *testing.T) {
	events := event.New("n1")
	var port string
	n := startOn(t, func(l net.Listener) net.Listener {
		l.Close()
		both, err := net.Listen("tcp", ":0")
		if err != nil {
			t.Fatal(err)
		}
		_, port, _ = net.SplitHostPort(both.Addr().String())
		return shakingListener{both}
	}, func(c *broker.Config) { c.Events = events })
	n.addr = "127.0.0.1:" + port
	n.connect(packet.V5, "c").Close()
	n.awaitConnections(0)
	got := events.Recent(event.Filter{Client: "c"})
	if len(got) != 1 || !strings.HasPrefix(got[0].Address.String(), "127.0.0.1:") {
		t.Errorf("%+v", got)
	}
}

// TestEventsHaveTrueFields: an event about a refused packet has the packet's QoS and identifier, and the
// client's address, so that a trace of that address shows it. An acknowledgement has the QoS of the copy.
func TestEventsHaveTrueFields(t *testing.T) {
	events := event.New("n1")
	n := start(t, func(c *broker.Config) {
		c.Events, c.Authorizer = events, &rules{publish: "no", subscribe: "no", receive: "no"}
	})
	seen, watching := make(chan event.Event, 100), make(chan struct{})
	go events.Watch(t.Context(), event.Filter{Address: netip.MustParsePrefix("127.0.0.0/8")}, time.Hour, func(list []event.Event, _ uint64) error {
		if list == nil {
			close(watching)
		}
		for _, e := range list {
			seen <- e
		}
		return nil
	})
	<-watching
	expect := func(want event.Event) {
		t.Helper()
		for {
			select {
			case e := <-seen:
				if e.Kind != want.Kind {
					continue
				}
				if e.Time, e.Node, e.Client, e.Publisher, e.Address, e.Reason = (time.Time{}), "", "", "", (netip.AddrPort{}), ""; e != want {
					t.Errorf("got %+v, want %+v", e, want)
				}
			case <-time.After(mqtttest.Timeout):
				t.Fatalf("no event %+v", want)
			}
			return
		}
	}
	c := n.connect(packet.V5, "c")
	c.Write(&packet.Publish{Topic: []byte("no"), QoS: 2, PacketID: 7, Retain: true})
	c.ExpectAck(packet.TypePubrec, 7, packet.CodeNotAuthorized)
	expect(event.Event{Kind: event.Deny, Topic: "no", QoS: 2, PacketID: 7, Retain: true, Code: 0x87})
	c.Write(&packet.Publish{Topic: []byte("$SYS/a"), QoS: 1, PacketID: 8})
	c.ExpectAck(packet.TypePuback, 8, packet.CodeTopicNameInvalid)
	expect(event.Event{Kind: event.Deny, Topic: "$SYS/a", QoS: 1, PacketID: 8, Code: 0x90})
	c.SubscribeAll(packet.Subscription{Filter: "no", QoS: 2}, packet.Subscription{Filter: "a#", QoS: 1}, packet.Subscription{Filter: "a", QoS: 1})
	expect(event.Event{Kind: event.Deny, Topic: "no", QoS: 2, Code: 0x87})
	expect(event.Event{Kind: event.Deny, Topic: "a#", QoS: 1, Code: 0x8F})
	n.connect(packet.V5, "p").Publish("a", "on", 2)
	id := c.ExpectPublish("a", "on").PacketID
	c.Write(&packet.Ack{Type: packet.TypePuback, PacketID: id})
	expect(event.Event{Kind: event.Ack, Topic: "a", QoS: 1, PacketID: id})
	c.Unsubscribe("a")
	expect(event.Event{Kind: event.Unsubscribe, Topic: "a"})
	c.Write(&packet.Publish{Topic: []byte("b"), QoS: 1, PacketID: 9, Retain: true})
	expect(event.Event{Kind: event.Clear, Topic: "b", QoS: 1, PacketID: 9, Retain: true})
}
