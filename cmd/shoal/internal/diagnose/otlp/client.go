package otlp

import (
	"context"

	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
)

// newClient returns the exporter that sends spans to the collector. It makes no retries, so that
// the log tells at once that the collector does not answer.
func newClient(ctx context.Context, s *settings) (sdktrace.SpanExporter, error) {
	if !s.grpc {
		compression := otlptracehttp.NoCompression
		if s.gzip {
			compression = otlptracehttp.GzipCompression
		}
		return otlptracehttp.New(ctx, otlptracehttp.WithEndpointURL(s.endpoint.String()), otlptracehttp.WithTLSClientConfig(s.tls),
			otlptracehttp.WithHeaders(s.headers), otlptracehttp.WithCompression(compression), otlptracehttp.WithTimeout(s.timeout),
			otlptracehttp.WithRetry(otlptracehttp.RetryConfig{}), otlptracehttp.WithEncoding(otlptracehttp.EncodingProtobuf))
	}
	security := insecure.NewCredentials()
	if s.tls != nil {
		security = credentials.NewTLS(s.tls)
	}
	options := []otlptracegrpc.Option{
		otlptracegrpc.WithEndpoint(s.endpoint.Host), otlptracegrpc.WithTLSCredentials(security),
		otlptracegrpc.WithHeaders(s.headers), otlptracegrpc.WithTimeout(s.timeout), otlptracegrpc.WithRetry(otlptracegrpc.RetryConfig{}),
	}
	if s.gzip {
		options = append(options, otlptracegrpc.WithCompressor("gzip"))
	}
	return otlptracegrpc.New(ctx, options...)
}
