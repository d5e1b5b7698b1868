package server

import (
	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/otlp"
	"github.com/shoalmq/shoal/cmd/shoal/internal/system/buildinfo"
)

// openTracer gives the broker a tracer, if the configuration or OpenTelemetry's variables name a
// collector. A key overrides these variables, even if tracing-endpoint is set to "".
func (s *Server) openTracer(b *broker.Config) (err error) {
	c := s.config
	if c.TracingEndpoint == "" && c.Origin("tracing-endpoint") != "default" {
		return nil
	}
	s.tracer, err = otlp.Open(otlp.Config{
		Endpoint: c.TracingEndpoint, Sample: c.TracingSample, SampleIsDefault: c.Origin("tracing-sample") == "default",
		Node: c.NodeID, Build: buildinfo.Version(), Log: b.Log,
	})
	if s.tracer != nil {
		b.Tracer = s.tracer
	}
	return err
}
