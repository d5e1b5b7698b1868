package main

import (
	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/cmd/shoal/otlp"
)

// openTracer gives the broker a tracer, if the configuration or OpenTelemetry's variables name a
// collector. A key overrides these variables, even if tracing-endpoint is set to "".
func (d *daemon) openTracer(b *broker.Config) (err error) {
	c := d.config
	if c.TracingEndpoint == "" && c.Origin("tracing-endpoint") != "default" {
		return nil
	}
	d.tracer, err = otlp.Open(otlp.Config{
		Endpoint: c.TracingEndpoint, Sample: c.TracingSample, SampleIsDefault: c.Origin("tracing-sample") == "default",
		Node: c.NodeID, Build: build(), Log: b.Log,
	})
	if d.tracer != nil {
		b.Tracer = d.tracer
	}
	return err
}
