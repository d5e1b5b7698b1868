package webhook

import (
	"bytes"
	"context"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/mapping"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
)

// Mapping returns how the target reads messages.
func (e *endpoint) Mapping() *mapping.Mapping { return e.mapping }

// Preview implements target.Previewer.
func (e *endpoint) Preview(_ context.Context, m *target.Message) target.Preview {
	text, err := e.format.encode(target.Source{}, m)
	if err != nil {
		return target.Preview{Rejection: err.Error()}
	}
	p := target.Preview{Columns: []string{e.config.Format}}
	if e.config.Format == "raw" {
		p.Add(text)
		return p
	}
	for line := range bytes.Lines(text) {
		p.Add(bytes.TrimRight(line, ",\n"))
	}
	return p
}
