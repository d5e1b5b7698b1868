package broker_test

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/test/brokertest"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// limited serves a listener for two clients.
func (n *node) limited(t *testing.T) (dial func() *mqtttest.Client) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	limits := admission.ListenerLimits{Quota: admission.Quota{MaxConnections: 2}}
	go func() {
		if err := n.broker.Serve(context.Background(), &broker.Listener{Listener: l, Limits: limits}); err != nil && !errors.Is(err, broker.ErrClosed) {
			t.Errorf("serve: %v", err)
		}
	}()
	return func() *mqtttest.Client { return mqtttest.DialTest(t, l.Addr().String(), packet.V5) }
}

// TestFullListenerTakesItsClientsBack: a listener has as many clients as it may, and their network is gone
// without a word. They come back at once, not when their former connections have ended.
func TestFullListenerTakesItsClientsBack(t *testing.T) {
	dial := start(t).limited(t)
	for _, id := range []string{"1", "2"} {
		dial().Connect(mqtttest.ID(id))
	}
	if code := dial().TryConnect(mqtttest.ID("3")).Code; code != packet.CodeQuotaExceeded {
		t.Errorf("a third client: %s", code)
	}
	for _, id := range []string{"1", "2", "2"} {
		if code := dial().TryConnect(mqtttest.ID(id)).Code; code != 0 {
			t.Errorf("client %s comes back: %s", id, code)
		}
	}
}

// slowly is an Authenticator that never ends for clients with a password. It says when it begins.
type slowly chan struct{}

func (s slowly) Authenticate(ctx context.Context, c *access.Credentials) (*access.Identity, error) {
	if c.HasPassword {
		s <- struct{}{}
		<-ctx.Done()
		return nil, access.ErrBadCredentials
	}
	return &access.Identity{Username: c.Username}, nil
}

// TestStrangersTakeNoPlaceOfAListener: who has not proved who it is keeps nobody out.
func TestStrangersTakeNoPlaceOfAListener(t *testing.T) {
	asked := make(slowly)
	n := start(t, func(c *broker.Config) { c.Authenticator = asked })
	dial := n.limited(t)
	for range 2 {
		dial().Write(&packet.Connect{Version: packet.V5, ClientID: "x", CleanStart: true, HasUsername: true, Username: "u", HasPassword: true, Password: []byte("?")})
	}
	<-asked
	<-asked
	if code := dial().TryConnect(mqtttest.ID("c"), as("u")).Code; code != 0 {
		t.Errorf("a client while two strangers are looked at: %s", code)
	}
}

// TestOutageBansNobody: clients that try again and again while the node cannot serve them are let in as soon
// as it can.
func TestOutageBansNobody(t *testing.T) {
	rule := admission.BanRule{Events: 5, Window: time.Minute, Time: time.Hour}
	for name, set := range map[string]func(*broker.Config){
		"flapping":  func(c *broker.Config) { c.Flapping = rule },
		"addresses": func(c *broker.Config) { c.Addresses = rule },
	} {
		t.Run(name, func(t *testing.T) {
			n := start(t, set)
			for _, outage := range []func(error){
				n.cluster.SetReady, // the whole node has no lease
				func(err error) { n.cluster.Fail(brokertest.Open, err) }, // the client's shard has no leader
			} {
				outage(session.ErrUnavailable)
				for range 10 {
					c := n.dial(packet.V5)
					if code := c.TryConnect(mqtttest.ID("c")).Code; code != packet.CodeServerUnavailable {
						t.Fatalf("during the outage: %s", code)
					}
					c.Close()
				}
				outage(nil)
				n.connect(packet.V5, "c").Ping()
			}
		})
	}
}
