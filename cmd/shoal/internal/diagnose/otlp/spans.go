package otlp

import (
	"bytes"
	"context"
	"encoding/binary"
	"hash/maphash"
	"strings"
	"sync"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	semconv "go.opentelemetry.io/otel/semconv/v1.43.0"
	"go.opentelemetry.io/otel/trace"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/packet"
)

// The User Properties with the trace context (W3C Trace Context for MQTT).
const (
	traceparent = "traceparent"
	tracestate  = "tracestate"
)

// The names of spans are those of the operations. Topics are not part of them, because there may
// be one for each device.
const (
	publishName = "publish"
	commitName  = "commit"
	deliverName = "deliver"
)

// parentContext returns a context with the trace context of a message's User Properties.
func parentContext(block []byte) context.Context {
	ctx := context.Background()
	if !bytes.Contains(block, []byte(traceparent)) {
		return ctx
	}
	return propagation.TraceContext{}.Extract(ctx, propagation.MapCarrier{
		traceparent: string(packet.FindUserProperty(block, traceparent)),
		tracestate:  string(packet.FindUserProperty(block, tracestate)),
	})
}

// maxTopicBytes limits the Topic Name in a span, because thousands of spans may wait for the collector.
const maxTopicBytes = 1 << 10

func attributes(operation string, m *event.TracedMessage) []attribute.KeyValue {
	name := m.Topic
	if len(name) > maxTopicBytes {
		name = strings.ToValidUTF8(name[:maxTopicBytes], "") + "…" // a copy: a substring would keep the whole name in memory
	}
	return []attribute.KeyValue{
		semconv.MessagingSystemKey.String("mqtt"), semconv.MessagingOperationName(operation),
		semconv.MessagingDestinationName(name), semconv.MessagingClientID(m.Client),
		semconv.MessagingMessageBodySize(m.Bytes), attribute.Int("mqtt.qos", int(m.QoS)),
	}
}

// Publish is part of event.Tracer.
func (t *Tracer) Publish(m event.TracedMessage) event.Span {
	ctx, span := t.tracer.Start(parentContext(m.Properties), publishName, trace.WithSpanKind(trace.SpanKindServer))
	if !span.IsRecording() {
		return nil
	}
	span.SetAttributes(attributes(publishName, &m)...)
	return &publishSpan{tracer: t.tracer, ctx: ctx, span: span}
}

// publishSpan is the span of a PUBLISH. Only one goroutine at a time uses it.
type publishSpan struct {
	tracer trace.Tracer
	ctx    context.Context // carries span
	span   trace.Span
	commit trace.Span // nil before Route
}

// Route is part of event.Span.
func (p *publishSpan) Route() { _, p.commit = p.tracer.Start(p.ctx, commitName) }

// Commit is part of event.Span.
func (p *publishSpan) Commit(err error) {
	if p.commit == nil {
		return
	}
	if err != nil {
		p.commit.SetStatus(codes.Error, err.Error())
	}
	p.commit.End()
}

// End is part of event.Span.
func (p *publishSpan) End(failure string) {
	if failure != "" {
		p.span.SetStatus(codes.Error, failure)
		p.span.SetAttributes(semconv.ErrorTypeKey.String(failure))
	}
	p.span.End()
}

// Deliver is part of event.Tracer. The span begins when the message began to wait for the
// subscriber.
func (t *Tracer) Deliver(m event.TracedMessage, waited time.Duration) {
	ctx := parentContext(m.Properties)
	parent := trace.SpanContextFromContext(ctx)
	now := time.Now()
	if !parent.IsSampled() || !t.deliveries.allow(parent.SpanID(), m.Topic, now) {
		return
	}
	_, span := t.tracer.Start(ctx, deliverName, trace.WithSpanKind(trace.SpanKindProducer), trace.WithTimestamp(now.Add(-waited)))
	if span.IsRecording() {
		span.SetAttributes(attributes(deliverName, &m)...)
	}
	span.End(trace.WithTimestamp(now))
}

// maxDeliverySpans limits the spans of one message, which may have many thousand subscribers.
const maxDeliverySpans = 32

// deliveryLimiter counts the spans of the latest messages. A message is identified by the span in its
// trace context, its topic and the present second. mu guards all fields.
type deliveryLimiter struct {
	mu     sync.Mutex
	latest [256]struct {
		message uint64
		second  int64
		spans   int
	}
}

var seed = maphash.MakeSeed()

// allow reports whether another delivery of a message may have a span.
func (d *deliveryLimiter) allow(parent trace.SpanID, topic string, now time.Time) bool {
	message, second := maphash.String(seed, topic)^binary.LittleEndian.Uint64(parent[:]), now.Unix()
	d.mu.Lock()
	defer d.mu.Unlock()
	l := &d.latest[message%uint64(len(d.latest))]
	if l.message != message || l.second != second {
		l.message, l.second, l.spans = message, second, 0
	}
	l.spans++
	return l.spans <= maxDeliverySpans
}
