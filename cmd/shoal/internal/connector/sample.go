package connector

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/mapping"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
)

// previewTimeout is how long a test waits for the target.
const previewTimeout = 10 * time.Second

// MappingOf returns how a Kind reads messages. It is empty for one without fields.
func MappingOf(k Kind) *mapping.Mapping {
	w, _ := k.(Writing)
	if t, ok := w.Target.(interface{ Mapping() *mapping.Mapping }); ok {
		return t.Mapping()
	}
	return new(mapping.Mapping)
}

// Tested is what a connector would make of a message. Its texts quote the message.
type Tested struct {
	Topic string `json:"topic"`
	// Ignored says why the connector would not get the message.
	Ignored string `json:"ignored,omitempty"`
	target.Preview
	// Absent: fields of the configuration that the message lacks.
	Absent []string `json:"absent,omitempty"`
}

func matchesAny(filters []string, name string) bool {
	return slices.ContainsFunc(filters, func(filter string) bool { return topic.MatchOne(filter, name) })
}

// Test shows what a connector would make of a message. It writes nothing, and needs no node.
func (d *Definition) Test(ctx context.Context, m *target.Message) (Tested, error) {
	w, _ := d.Kind.(Writing)
	previewer, ok := w.Target.(target.Previewer)
	if !ok {
		return Tested{}, Conflict{errors.New("a bridge passes messages on as they are; shoal explain --connector shows whether it gets a topic")}
	}
	ctx, cancel := context.WithTimeout(ctx, previewTimeout)
	defer cancel()
	m.MaxRowsBytes = d.MaxRowsBytes
	t := Tested{Topic: m.Topic, Preview: previewer.Preview(ctx, m), Absent: MappingOf(w).Absent(m)}
	if !matchesAny(d.Topics, m.Topic) {
		t.Ignored = "none of its topics matches"
	} else if matchesAny(d.Excluded, m.Topic) {
		t.Ignored = "its exclude-topics leave that topic out"
	}
	return t, nil
}

// Test is Definition.Test with the definition of this node.
func (m *Manager) Test(ctx context.Context, name string, message *target.Message) (Tested, error) {
	for _, d := range m.definitions() {
		if d.Name == name {
			return d.Test(ctx, message)
		}
	}
	return Tested{}, NotFound{fmt.Errorf("this node has no definition of connector %q: see shoal connector list", name)}
}
