package broker_test

import (
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/test/brokertest"
	"github.com/shoalmq/shoal/broker/test/logtest"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// waited returns the count and the sum of a histogram of durations.
func (n *node) waited(name string) (count uint64, sum time.Duration) {
	n.t.Helper()
	families, err := n.metrics.Gather()
	if err != nil {
		n.t.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() == name {
			for _, m := range f.GetMetric() {
				count += m.GetHistogram().GetSampleCount()
				sum += time.Duration(m.GetHistogram().GetSampleSum() * float64(time.Second)).Round(time.Millisecond)
			}
		}
	}
	return count, sum
}

// TestDeliverySeconds: it measures how long messages wait for a client that is connected. It
// leaves out retained messages, those that are sent again, and those that came while the client
// was away.
func TestDeliverySeconds(t *testing.T) {
	for _, durable := range []bool{false, true} {
		t.Run(fmt.Sprintf("durable=%t", durable), func(t *testing.T) {
			inFakeTime(t, func(t *testing.T, n *node) {
				options := []mqtttest.Option{mqtttest.ID("s"), mqtttest.ReceiveMaximum(1)}
				if durable {
					options = append(options, mqtttest.Resume(), mqtttest.Expiry(100))
				}
				check := func(what string, count uint64, sum time.Duration) {
					t.Helper()
					for _, name := range []string{"shoal_delivery_seconds", "shoal_end_to_end_seconds"} {
						if c, s := n.waited(name); c != count || s != sum {
							t.Errorf("%s: %s has %d, %v together, want %d and %v", what, name, c, s, count, sum)
						}
					}
				}
				p := n.connect(packet.V5, "p")
				sub := n.dial(packet.V5)
				sub.Connect(options...)
				sub.Subscribe("a", 1)
				time.Sleep(time.Second)
				p.Publish("a", "1", 1)
				p.Publish("a", "2", 1)
				first := sub.ExpectPublish("a", "1")
				check("at once", 1, 0)
				time.Sleep(3 * time.Second)
				sub.Write(&packet.Ack{Type: packet.TypePuback, PacketID: first.PacketID})
				sub.ExpectPublish("a", "2")
				check("after a wait for the window", 2, 3*time.Second)
				sub.Close()
				n.awaitConnections(1)
				if durable {
					p.Publish("a", "3", 1)
					time.Sleep(time.Second)
					sub = n.dial(packet.V5)
					sub.AutoAck = true
					sub.Connect(options...)
					sub.ExpectPublish("a", "2")
					sub.ExpectPublish("a", "3")
					check("what came before the client", 2, 3*time.Second)
					sub.Close()
				}
				p.Close()
			})
		})
	}
}

// TestMessageSizes: payloads are measured, whatever happens to their messages.
func TestMessageSizes(t *testing.T) {
	t.Parallel()
	n := start(t)
	p := n.connect(packet.V5, "p")
	p.Publish("a", "12345", 0)
	p.Publish("a", "", 1)
	p.ExpectNothing()
	if got := n.metric("shoal_message_size_bytes"); got != 2 {
		t.Errorf("%v messages", got)
	}
}

// TestLoggedEnds: operators learn of each client that the server refuses or disconnects: which
// client, whose, from where and why.
func TestLoggedEnds(t *testing.T) {
	t.Parallel()
	as := func(user, password string) mqtttest.Option {
		return func(p *packet.Connect) {
			p.HasUsername, p.Username, p.HasPassword, p.Password = true, user, true, []byte(password)
		}
	}
	for _, c := range []struct {
		name string
		do   func(n *node)
		want []string
	}{
		{"login", func(n *node) { n.dial(packet.V5).TryConnect(mqtttest.ID("c"), as("me", "wrong")) }, []string{`msg="login refused"`, "client=c", "user=me", "reason="}},
		{"no quorum", func(n *node) {
			n.cluster.SetReady(session.ErrUnavailable)
			n.dial(packet.V5).TryConnect(mqtttest.ID("c"), as("me", "secret"))
		}, []string{`msg="client refused"`, "client=c", "user=me", "no quorum"}},
		{"takeover", func(n *node) {
			old := n.dial(packet.V5)
			old.Connect(mqtttest.ID("c"), as("me", "secret"))
			n.dial(packet.V5).Connect(mqtttest.ID("c"), as("me", "secret"))
			old.ExpectDisconnect(packet.CodeSessionTakenOver)
		}, []string{`msg="client disconnected by the server"`, "client=c", "another connection has the session"}},
		{"oversize packet", func(n *node) {
			c := n.dial(packet.V5)
			c.Connect(mqtttest.ID("c"), as("me", "secret"))
			c.Write(&packet.Publish{Topic: []byte("a"), Payload: make([]byte, 2000)})
			c.ExpectDisconnect(packet.CodePacketTooLarge)
		}, []string{`msg="client disconnected by the server"`, "client=c", "too large"}},
		{"kicked", func(n *node) {
			c := n.dial(packet.V5)
			c.Connect(mqtttest.ID("c"), as("me", "secret"))
			c.Write(&packet.Auth{})
			c.ExpectDisconnect(packet.CodeProtocolError)
		}, []string{`msg="client disconnected by the server"`, "client=c", "reason="}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			log := &logtest.Buffer{}
			n := start(t, func(config *broker.Config) {
				config.Log = slog.New(slog.NewTextHandler(log, nil))
				config.Authenticator, config.AllowAnonymous = authenticator{}, false
				config.Client.MaxPacketBytes = 1000
			})
			c.do(n)
			want := append(c.want, "level=INFO", "remote=127.0.0.1:", "listener=", "others=0")
			await(t, "the line", func() bool { return len(log.With(want...)) == 1 })
		})
	}
}

// TestLoggedEndsAreFew: nobody can fill the log.
func TestLoggedEndsAreFew(t *testing.T) {
	log := &logtest.Buffer{}
	inFakeTime(t, func(t *testing.T, n *node) {
		for range 20 {
			c := n.connect(packet.V5, "c")
			c.Write(&packet.Auth{})
			c.ExpectDisconnect(packet.CodeProtocolError)
			c.Close()
		}
		if got := log.With("disconnected by the server"); len(got) != 1 {
			t.Errorf("%d lines", len(got))
		}
		time.Sleep(time.Second)
		c := n.connect(packet.V5, "c")
		c.Write(&packet.Auth{})
		c.ExpectDisconnect(packet.CodeProtocolError)
		c.Close()
		if got := log.With("disconnected by the server", "others=19"); len(got) != 1 {
			t.Errorf("the log says\n%s", log)
		}
	}, func(config *broker.Config) { config.Log = slog.New(slog.NewTextHandler(log, nil)) })
}

// TestSetLimits: new limits hold for new connections, and those that are open keep theirs, but count.
func TestSetLimits(t *testing.T) {
	t.Parallel()
	n := start(t, func(c *broker.Config) { c.Authenticator = anyone{} })
	before := n.connect(packet.V5, "before", as("ann"))
	n.broker.SetLimits(admission.Config{
		Client: admission.Limits{MaxPacketBytes: 100},
		Users:  map[string]*admission.UserLimits{"ann": {Quota: admission.Quota{MaxConnections: 2}, Each: admission.Limits{MaxPacketBytes: 300}}},
	})
	large := func(bytes int) *packet.Publish {
		return &packet.Publish{Topic: []byte("a"), Payload: make([]byte, bytes)}
	}
	for _, c := range []struct {
		user      string
		fits, not int
	}{{"bob", 50, 200}, {"ann", 200, 400}} {
		after := n.connect(packet.V5, c.user, as(c.user))
		after.Write(large(c.fits))
		after.ExpectNothing()
		if c.user == "ann" {
			if ack := n.dial(packet.V5).TryConnect(mqtttest.ID("third"), as("ann")); ack.Code != packet.CodeQuotaExceeded {
				t.Errorf("the third connection of a user: %v", ack.Code)
			}
		}
		after.Write(large(c.not))
		after.ExpectDisconnect(packet.CodePacketTooLarge)
	}
	before.Write(large(1000))
	before.ExpectNothing()
	n.broker.SetLimits(admission.Config{})
	again := n.connect(packet.V5, "again", as("ann"))
	again.Write(large(1000))
	again.ExpectNothing()
}

// outcomes is a Tracer that records how the spans of published messages end.
type outcomes chan string

func (o outcomes) Publish(m event.TracedMessage) event.Span   { return &outcome{o, m.Topic} }
func (o outcomes) Deliver(event.TracedMessage, time.Duration) {}

type outcome struct {
	to    outcomes
	topic string
}

func (*outcome) Route()               {}
func (*outcome) Commit(error)         {}
func (o *outcome) End(failure string) { o.to <- o.topic + ": " + failure }

// TestSpanWithoutAck: the span of a message ends as a success only if the publisher got an
// acknowledgement. Here the Cluster loses the first of two messages, so the connection ends, and the
// second one is not acknowledged either.
func TestSpanWithoutAck(t *testing.T) {
	t.Parallel()
	for _, v := range []packet.Version{packet.V311, packet.V5} {
		spans := make(outcomes, 9)
		n := start(t, func(c *broker.Config) { c.Tracer = spans })
		pub := n.connect(v, "p")
		pub.Write(publish("stored", "x", 1, 1))
		pub.ExpectAck(packet.TypePuback, 1, 0)
		n.cluster.Hold(brokertest.Publish)
		n.cluster.Fail(brokertest.Publish, session.ErrUnavailable)
		pub.Write(publish("lost", "x", 1, 2))
		await(t, "publish", func() bool { return n.cluster.Held(brokertest.Publish) == 1 })
		n.cluster.Fail(brokertest.Publish, nil)
		pub.Write(publish("later", "x", 1, 3))
		await(t, "publish", func() bool { return n.cluster.Held(brokertest.Publish) == 2 })
		n.cluster.ReleaseAll(brokertest.Publish)
		got := []string{<-spans, <-spans, <-spans}
		if want := []string{"stored: ", "lost: " + session.ErrUnavailable.Error(), "later: connection closed"}; !slices.Equal(got, want) {
			t.Errorf("%v: the spans end with %q, want %q", v, got, want)
		}
	}
}

// TestSpanOfLostConnection: the Link of a closed connection answers nothing any more, and the spans of
// its messages end all the same.
func TestSpanOfLostConnection(t *testing.T) {
	t.Parallel()
	spans := make(outcomes, 9)
	n := start(t, func(c *broker.Config) { c.Tracer = spans })
	n.cluster.Hold(brokertest.Publish)
	pub := n.connect(packet.V5, "p")
	pub.Write(publish("a", "x", 1, 1), publish("b", "x", 2, 2))
	await(t, "publish", func() bool { return n.cluster.Held(brokertest.Publish) == 2 })
	pub.Close()
	await(t, "the end", func() bool { return len(n.cluster.Closes()) == 1 })
	n.cluster.ReleaseAll(brokertest.Publish)
	n.awaitConnections(0)
	for _, want := range []string{"a: connection closed", "b: connection closed"} {
		select {
		case got := <-spans:
			if got != want {
				t.Errorf("a span ends with %q, want %q", got, want)
			}
		case <-time.After(mqtttest.Timeout):
			t.Errorf("no span ends with %q", want)
		}
	}
}
