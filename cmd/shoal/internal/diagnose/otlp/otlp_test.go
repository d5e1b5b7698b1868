package otlp_test

import (
	"bytes"
	"context"
	"encoding/hex"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/brokertest"
	"github.com/shoalmq/shoal/broker/test/heaptest"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/otlp"
)

// collector is an OpenTelemetry collector that keeps what it gets.
type collector struct {
	*httptest.Server
	refuses atomic.Int32 // how many requests it still refuses

	mu    sync.Mutex
	spans []*tracepb.Span
	names []string // attributes of the resources
}

func newCollector(t *testing.T) *collector {
	c := &collector{}
	c.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if c.refuses.Add(-1) >= 0 {
			http.Error(w, "not now", http.StatusServiceUnavailable)
			return
		}
		// ExportTraceServiceRequest has the same fields as TracesData.
		var data tracepb.TracesData
		body, err := io.ReadAll(r.Body)
		if err == nil {
			err = proto.Unmarshal(body, &data)
		}
		if err != nil || r.URL.Path != "/v1/traces" {
			t.Errorf("%s: %v", r.URL, err)
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		for _, of := range data.ResourceSpans {
			for _, a := range of.Resource.Attributes {
				c.names = append(c.names, a.Key+"="+a.Value.GetStringValue())
			}
			for _, s := range of.ScopeSpans {
				c.spans = append(c.spans, s.Spans...)
			}
		}
	}))
	t.Cleanup(c.Close)
	return c
}

// node is a broker that sends traces. stop ends it and sends what is left.
type node struct {
	t       *testing.T
	addr    string
	log     bytes.Buffer
	clients []*mqtttest.Client
	stop    func()
}

func start(t *testing.T, endpoint string, sample float64) *node {
	t.Helper()
	n := &node{t: t}
	tracer, err := otlp.Open(otlp.Config{Endpoint: endpoint, Sample: sample, Node: "a", Build: "v1", Log: slog.New(slog.NewTextHandler(&n.log, nil))})
	if err != nil {
		t.Fatal(err)
	}
	b := broker.New(broker.Config{Log: slog.New(slog.DiscardHandler), NodeID: "a", AllowAnonymous: true, Tracer: tracer})
	b.Attach(brokertest.New(b))
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	n.addr = l.Addr().String()
	var serving sync.WaitGroup
	serving.Go(func() {
		if err := b.Serve(context.Background(), &broker.Listener{Listener: l}); err != nil {
			t.Error(err)
		}
	})
	n.stop = sync.OnceFunc(func() {
		for _, c := range n.clients {
			c.Close() // else the broker waits for them to read why it stops
		}
		ctx, cancel := context.WithTimeout(context.Background(), mqtttest.Timeout)
		defer cancel()
		if err := b.Close(ctx); err != nil {
			t.Error(err)
		}
		serving.Wait()
		tracer.Close()
	})
	t.Cleanup(n.stop)
	return n
}

func (n *node) connect(id string, options ...mqtttest.Option) *mqtttest.Client {
	n.t.Helper()
	c := mqtttest.DialTest(n.t, n.addr, packet.V5)
	c.AutoAck = true
	c.Connect(append(options, mqtttest.ID(id))...)
	n.clients = append(n.clients, c)
	return c
}

const (
	traceID = "0af7651916cd43dd8448eb211c80319c"
	spanID  = "b7ad6b7169203331"
)

// traced returns User Properties with a trace context, as a publisher sends them.
func traced(flags string) []byte {
	p := packet.MessageProperties{UserProperties: []packet.UserProperty{
		{Key: "k", Value: "v"}, {Key: "traceparent", Value: "00-" + traceID + "-" + spanID + "-" + flags}, {Key: "tracestate", Value: "congo=t61"},
	}}
	return p.AppendForward(nil)
}

// publish publishes a message with these properties, and waits for its acknowledgement.
func publish(c *mqtttest.Client, topic string, qos packet.QoS, properties []byte) {
	p := &packet.Publish{Topic: []byte(topic), Payload: []byte("x"), QoS: qos, Forward: properties}
	if qos > 0 {
		p.PacketID = c.NextID()
	}
	c.Write(p)
	switch qos {
	case packet.QoS0:
		c.Ping()
	case packet.QoS1:
		c.ExpectAck(packet.TypePuback, p.PacketID, 0)
	case packet.QoS2:
		c.ExpectAck(packet.TypePubrec, p.PacketID, 0)
	}
}

// describe returns the spans as "name of parent", with names of operations and clients.
func (c *collector) describe() (list []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	names := map[string]string{spanID: "the publisher", "": "nobody"}
	for _, s := range c.spans {
		name := s.Name
		for _, a := range s.Attributes {
			if a.Key == "messaging.client.id" {
				name += " " + a.Value.GetStringValue()
			}
		}
		names[hex.EncodeToString(s.SpanId)] = name
	}
	for _, s := range c.spans {
		line := names[hex.EncodeToString(s.SpanId)] + " < " + names[hex.EncodeToString(s.ParentSpanId)]
		if s.Status.GetCode() == tracepb.Status_STATUS_CODE_ERROR {
			line += ": " + s.Status.Message
		}
		list = append(list, line)
		if s.EndTimeUnixNano < s.StartTimeUnixNano {
			list = append(list, s.Name+" ends before it begins")
		}
	}
	slices.Sort(list)
	return list
}

// TestTrace: the spans of a message belong to the publisher's trace, on its way in and to each
// subscriber, whose application sees the publisher's context unchanged.
func TestTrace(t *testing.T) {
	t.Parallel()
	for qos := packet.QoS0; qos <= packet.QoS2; qos++ {
		t.Run(fmt.Sprint("QoS ", qos), func(t *testing.T) {
			t.Parallel()
			c := newCollector(t)
			n := start(t, c.URL, 0)
			durable, transient, p := n.connect("durable", mqtttest.Expiry(100)), n.connect("transient"), n.connect("p")
			durable.Subscribe("#", 1)
			transient.Subscribe("#", 2)
			publish(p, "a/b", qos, traced("01"))
			for _, s := range []*mqtttest.Client{durable, transient} {
				if got := s.ExpectPublish("a/b", "x"); !bytes.Equal(got.Forward, traced("01")) {
					t.Errorf("the properties are %q", got.Forward)
				}
			}
			n.stop()
			want := []string{"deliver durable < the publisher", "deliver transient < the publisher", "publish p < the publisher"}
			if qos > 0 {
				want = slices.Insert(want, 0, "commit < publish p")
			}
			if got := c.describe(); !slices.Equal(got, want) {
				t.Errorf("got %q, want %q", got, want)
			}
			for _, s := range c.spans {
				if hex.EncodeToString(s.TraceId) != traceID || s.TraceState != "congo=t61" {
					t.Errorf("%s is in the trace %x with the state %q", s.Name, s.TraceId, s.TraceState)
				}
			}
			for _, name := range []string{"service.name=shoal", "service.instance.id=a", "service.version=v1"} {
				if !slices.Contains(c.names, name) {
					t.Errorf("no %s in %q", name, c.names)
				}
			}
		})
	}
}

// TestSample: the publisher decides about its trace, and the configured share about messages
// without one.
func TestSample(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		sample     float64
		properties []byte
		want       []string
	}{
		{1, traced("00"), nil},
		{0, nil, nil},
		{1, nil, []string{"commit < publish p", "publish p < nobody"}},
		{1, (&packet.MessageProperties{UserProperties: []packet.UserProperty{{Key: "traceparent", Value: "?"}}}).AppendForward(nil), []string{"commit < publish p", "publish p < nobody"}},
	} {
		to := newCollector(t)
		n := start(t, to.URL, c.sample)
		p := n.connect("p")
		p.Subscribe("a", 0)
		p.Write(&packet.Publish{Topic: []byte("a"), QoS: 1, PacketID: 1, Forward: c.properties})
		p.Next()
		p.Next() // the message and its PUBACK
		n.stop()
		if got := to.describe(); !slices.Equal(got, c.want) {
			t.Errorf("%v, %q: got %q, want %q", c.sample, c.properties, got, c.want)
		}
	}
}

// TestRefusedMessage: the span says why.
func TestRefusedMessage(t *testing.T) {
	t.Parallel()
	c := newCollector(t)
	n := start(t, c.URL, 1)
	p := n.connect("p")
	p.Write(&packet.Publish{Topic: []byte("$SYS/a"), QoS: 1, PacketID: 1})
	p.ExpectAck(packet.TypePuback, 1, packet.CodeTopicNameInvalid)
	n.stop()
	if got, want := c.describe(), []string{"publish p < nobody: " + packet.CodeTopicNameInvalid.String()}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestManySubscribers: a message has a limited number of spans.
func TestManySubscribers(t *testing.T) {
	t.Parallel()
	c := newCollector(t)
	n := start(t, c.URL, 0)
	var subs []*mqtttest.Client
	for i := range 80 {
		s := n.connect(fmt.Sprint("s", i))
		s.Subscribe("a", 0)
		subs = append(subs, s)
	}
	publish(n.connect("p"), "a", 0, traced("01"))
	for _, s := range subs {
		s.ExpectPublish("a", "x")
	}
	n.stop()
	// The limit holds for a second, and another one may have begun meanwhile.
	if got := len(c.describe()); got < 33 || got > 65 {
		t.Errorf("%d spans", got)
	}
}

// TestCollectorDown: messages go on, and the log says once that traces are lost, and once that
// they are not any more.
func TestCollectorDown(t *testing.T) {
	t.Setenv("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", "1")
	c := newCollector(t)
	c.refuses.Store(3)
	n := start(t, c.URL, 1)
	p := n.connect("p")
	for range 5 {
		publish(p, "a", 1, nil)
	}
	n.stop()
	if got := n.log.String(); strings.Count(got, "\n") != 2 || !strings.Contains(got, "level=WARN") || !strings.Contains(got, "not now") || !strings.Contains(got, "accepts traces again") {
		t.Errorf("the log says\n%s", got)
	}

	n = start(t, "http://127.0.0.1:1", 1) // nobody listens there
	publish(n.connect("p"), "a", 1, nil)
	n.stop()
	if got := n.log.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, "refused") {
		t.Errorf("the log says\n%s", got)
	}
}

// TestLongTopic: spans wait by the thousand while the collector is slow. So they must not have topics of 64 KiB each, which
// any client can publish to, and with traceparent it also decides that they are traced.
func TestLongTopic(t *testing.T) {
	if heaptest.RanInChild(t) {
		return
	}
	answer := make(chan struct{})
	slow := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-answer }))
	defer slow.Close()
	defer close(answer)
	n := start(t, slow.URL, 0)
	p, before := n.connect("p"), heaptest.Live()
	for i := range 2000 {
		p.Write(&packet.Publish{Topic: fmt.Append(nil, i, strings.Repeat("t", 60_000)), Forward: traced("01")})
	}
	p.Ping()
	if grown := heaptest.Live() - before; grown > 30<<20 {
		t.Errorf("%d MiB are held", grown>>20)
	}
}
