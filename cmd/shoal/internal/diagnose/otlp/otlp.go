// Package otlp sends traces of messages to an OpenTelemetry collector, by OTLP. It follows the
// semantic conventions for messaging.
//
// A message that was published with the User Properties traceparent and tracestate belongs to the
// trace that they name. The broker forwards these properties unchanged, so the spans of the
// publisher, of this node, of the nodes that deliver the message, and of the subscribers are in
// one trace. A message without them starts a trace, which has only the span of its PUBLISH.
//
// Spans are sent in the background. A span is lost if the bounded queue is full, or if the
// collector does not accept it.
package otlp

import (
	"context"
	"fmt"
	"log/slog"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-logr/logr"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	semconv "go.opentelemetry.io/otel/semconv/v1.43.0"
	"go.opentelemetry.io/otel/trace"

	"github.com/shoalmq/shoal/broker/event"
)

// flushTimeout limits how long Close waits for the collector.
const flushTimeout = 2 * time.Second

// Config configures a Tracer. The standard variables OTEL_* hold for everything else, such as
// headers, certificates, resource attributes and the sizes of batches.
type Config struct {
	// Endpoint is the URL of a collector for OTLP over HTTP. Without a path it gets /v1/traces.
	// If it is empty, the variables decide whether traces are sent, where, and how.
	Endpoint string
	// Sample is the share of the messages to trace, of those without trace context. If it is
	// negative, OTEL_TRACES_SAMPLER decides.
	Sample float64
	// SampleIsDefault says that Sample holds only if OTEL_TRACES_SAMPLER names no sampler.
	SampleIsDefault bool
	// Node and Build describe this process.
	Node, Build string
	Log         *slog.Logger
}

// Tracer is an event.Tracer. Close ends it.
type Tracer struct {
	provider   *sdktrace.TracerProvider
	tracer     trace.Tracer
	deliveries deliveryLimiter
}

var _ event.Tracer = (*Tracer)(nil)

// Open starts to send traces. It does not connect to the collector yet. The Tracer is nil if
// neither c nor the variables name a collector. No variable causes an error, only a warning.
func Open(c Config) (*Tracer, error) {
	var configured *url.URL
	if c.Endpoint != "" {
		var err error
		if configured, err = url.Parse(c.Endpoint); err != nil {
			return nil, fmt.Errorf("open traces: %w", err)
		}
		if configured.Path == "" || configured.Path == "/" {
			configured.Path = tracesPath
		}
	}
	env := environment{c.Log}
	s := env.settings(configured)
	if s == nil {
		return nil, nil
	}
	silenceLibrary()
	ctx := context.Background()
	client, err := newClient(ctx, s)
	if err != nil {
		c.Log.Warn("no traces are sent", "endpoint", s.endpoint.String(), "error", err)
		return nil, nil
	}
	res, err := resource.New(ctx, resource.WithTelemetrySDK(), resource.WithAttributes(
		semconv.ServiceName("shoal"), semconv.ServiceVersion(c.Build), semconv.ServiceInstanceID(c.Node)), resource.WithFromEnv())
	if err != nil {
		c.Log.Warn("traces lack some of the attributes in OTEL_RESOURCE_ATTRIBUTES", "error", err)
	}
	sampler := c.sampler(env)
	t := &Tracer{provider: sdktrace.NewTracerProvider(
		sdktrace.WithBatcher(&loggingExporter{SpanExporter: client, log: c.Log, endpoint: s.endpoint.String()}, func(o *sdktrace.BatchSpanProcessorOptions) { *o = s.batches }),
		sdktrace.WithResource(res), sdktrace.WithSampler(sampler),
	)}
	t.tracer = t.provider.Tracer("github.com/shoalmq/shoal", trace.WithInstrumentationVersion(c.Build), trace.WithSchemaURL(semconv.SchemaURL))
	if configured == nil { // the configuration does not show it
		c.Log.Info("sending traces", "endpoint", s.endpoint.String(), "grpc", s.grpc, "sampler", samplerName(sampler))
	}
	return t, nil
}

func (c *Config) sampler(env environment) sdktrace.Sampler {
	if c.Sample < 0 || c.SampleIsDefault {
		if s := env.sampler(); s != nil {
			return s
		}
	}
	if c.Sample < 0 { // the default of the specification
		return sdktrace.ParentBased(sdktrace.AlwaysSample())
	}
	return sdktrace.ParentBased(sdktrace.TraceIDRatioBased(c.Sample))
}

// samplerName describes a sampler without what all parent-based ones have in common.
func samplerName(s sdktrace.Sampler) string {
	if name, _, cut := strings.Cut(s.Description(), ",remoteParentSampled"); cut {
		return name + "}"
	}
	return s.Description()
}

// silenceLibrary keeps the library from writing to the standard error, outside the log's format.
// The types environment and loggingExporter log the same problems.
var silenceLibrary = sync.OnceFunc(func() {
	otel.SetLogger(logr.Discard())
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(error) {}))
})

// Close sends the spans that are left, for at most flushTimeout.
func (t *Tracer) Close() {
	ctx, cancel := context.WithTimeout(context.Background(), flushTimeout)
	defer cancel()
	_ = t.provider.Shutdown(ctx) // the exporter has logged why
}

// loggingExporter logs when the collector begins to fail, and when it accepts spans again.
type loggingExporter struct {
	sdktrace.SpanExporter
	log      *slog.Logger
	endpoint string
	failing  atomic.Bool
}

// ExportSpans is part of sdktrace.SpanExporter.
func (e *loggingExporter) ExportSpans(ctx context.Context, spans []sdktrace.ReadOnlySpan) error {
	err := e.SpanExporter.ExportSpans(ctx, spans)
	switch failed := err != nil; {
	case failed == e.failing.Swap(failed):
	case failed:
		e.log.Warn("traces are lost until the collector accepts them (tracing-endpoint, or OTEL_EXPORTER_OTLP_ENDPOINT)", "endpoint", e.endpoint, "error", err)
	default:
		e.log.Info("the collector accepts traces again", "endpoint", e.endpoint)
	}
	return nil
}
