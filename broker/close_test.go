package broker_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// TestCloseLetsClientsGo: at a pace, and with the address of another server.
func TestCloseLetsClientsGo(t *testing.T) {
	t.Parallel()
	n := start(t, func(c *broker.Config) {
		c.LetGoRate = 100
		c.Elsewhere = func([]string) string { return "other:1883" }
	})
	var clients []*mqtttest.Client
	for i := range 30 {
		clients = append(clients, n.connect(packet.V5, fmt.Sprint("c", i)))
	}
	begin := time.Now()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := n.broker.Close(ctx); err != nil {
		t.Fatal(err)
	}
	// One in ten milliseconds: thirty cannot be faster.
	if took := time.Since(begin); took < 200*time.Millisecond {
		t.Errorf("30 clients were let go within %v", took)
	}
	for _, c := range clients {
		d := mqtttest.Expect[*packet.Disconnect](c)
		if d.Code != packet.CodeUseAnotherServer || d.ServerReference != "other:1883" {
			t.Errorf("got DISCONNECT %s, server reference %q", d.Code, d.ServerReference)
		}
	}
}

// TestLetGo: clients are sent away for good, and the broker goes on.
func TestLetGo(t *testing.T) {
	n := start(t, func(c *broker.Config) { c.Elsewhere = func([]string) string { return "other:1883" } })
	c := n.connect(packet.V5, "c")
	n.broker.LetGo(t.Context(), true)
	if d := mqtttest.Expect[*packet.Disconnect](c); d.Code != packet.CodeServerMoved || d.ServerReference != "other:1883" {
		t.Errorf("got DISCONNECT %s, server reference %q", d.Code, d.ServerReference)
	}
	n.connect(packet.V5, "c").Ping()
}

// TestMove: clients with durable sessions go first, and nobody goes who connected later.
func TestMove(t *testing.T) {
	n := start(t, func(c *broker.Config) {
		c.Elsewhere = func(names []string) string { return strings.Join(names, "") }
	})
	transient, old := n.connect(packet.V5, "transient"), n.connect(packet.V311, "old")
	durable := n.connect(packet.V5, "durable", mqtttest.Expiry(60))
	count, before := n.broker.Population()
	late := n.connect(packet.V5, "late", mqtttest.Expiry(60))
	if count != 3 {
		t.Errorf("%d clients are connected", count)
	}
	move := func(clients, want int, to ...string) {
		t.Helper()
		if got := n.broker.Move(broker.Move{Clients: clients, Before: before, To: to}); got != want {
			t.Errorf("%d clients go, want %d", got, want)
		}
	}
	move(1, 1, "b:1883")
	if d := mqtttest.Expect[*packet.Disconnect](durable); d.Code != packet.CodeUseAnotherServer || d.ServerReference != "b:1883" {
		t.Errorf("got DISCONNECT %s, server reference %q", d.Code, d.ServerReference)
	}
	move(5, 2)
	if d := mqtttest.Expect[*packet.Disconnect](transient); d.Code != packet.CodeUseAnotherServer || d.ServerReference != "" {
		t.Errorf("got DISCONNECT %s, server reference %q", d.Code, d.ServerReference)
	}
	old.ExpectClosed()
	move(5, 0)
	late.Ping()
}

// slowRules is an Authorizer that says when it is asked, and answers when it is
// told to.
type slowRules struct {
	asked  chan struct{}
	answer chan struct{}
}

func (r *slowRules) Permissions(*access.Client) (access.Permissions, error) {
	r.asked <- struct{}{}
	<-r.answer
	return nil, nil
}

// TestCloseWhileConnectIsDecided: what CONNECT sets belongs to those who decide
// about it, while the connection is ended by somebody else. The race detector
// tells. Ending a connection reads nothing that CONNECT is still writing, such as the client's name.
func TestCloseWhileConnectIsDecided(t *testing.T) {
	t.Parallel()
	const clients = 20
	rules := &slowRules{asked: make(chan struct{}, clients), answer: make(chan struct{})}
	n := start(t, func(c *broker.Config) {
		c.Authorizer = rules
		c.LetGoRate = 1000
	})
	for i := range clients {
		n.dial(packet.V5).Write(&packet.Connect{Version: packet.V5, CleanStart: true, ClientID: fmt.Sprint("c", i)})
		<-rules.asked
	}
	closed := make(chan error)
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		closed <- n.broker.Close(ctx)
	}()
	close(rules.answer)
	if err := <-closed; err != nil {
		t.Fatal(err)
	}
}
