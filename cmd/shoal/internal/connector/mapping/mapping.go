package mapping

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/message/field"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// Options are the keys that say how a target reads payloads. The sections of all targets have them.
type Options struct {
	Each           string `yaml:"each,omitempty" doc:"a list, such as json.values, or sparkplug: each item or metric is written by itself, and is the field item"`
	RequestRebirth bool   `yaml:"request-rebirth,omitempty" doc:"ask a Sparkplug edge node for its births if the connector has missed them"`
	TimeFormat     string `yaml:"time-format,omitempty" doc:"form of the times in messages, such as '%d.%m.%Y %H:%M:%S', or unix, unix-ms, unix-us or unix-ns"`
	TimeZone       string `yaml:"time-zone,omitempty" doc:"zone of the times that name none, such as Europe/Berlin, UTC or '+01:00'"`
	DecimalComma   bool   `yaml:"decimal-comma,omitempty" doc:"numbers in text may have a decimal comma, as in 21,5"`
}

// IsSparkplug reports whether payloads are Sparkplug B.
func (o Options) IsSparkplug() bool {
	return slices.Contains([]string{"sparkplug", "sparkplug-b", "sparkplugb"}, strings.ToLower(strings.TrimSpace(o.Each)))
}

// Mapping is how one target reads messages: its Options, and the fields that its configuration names. When these are
// parsed, it is safe for concurrent use.
type Mapping struct {
	Options Options

	list        *Field // nil if a message is one row
	isSparkplug bool
	times       field.TimeReader
	fields      []Field
	deviations  deviations
}

// NewMapping checks the options.
func NewMapping(o Options) (*Mapping, error) {
	m := &Mapping{Options: o, isSparkplug: o.IsSparkplug()}
	var err error
	var unit time.Duration
	if m.isSparkplug {
		unit = time.Millisecond
	}
	if m.times, err = field.NewTimeReader(o.TimeFormat, o.TimeZone, unit); err != nil {
		return nil, err
	}
	switch {
	case m.isSparkplug:
		m.list = new(MustParse("json.metrics"))
	case o.RequestRebirth:
		return nil, errors.New("request-rebirth: is only for each: sparkplug")
	case o.Each != "":
		if !strings.HasPrefix(strings.TrimSpace(o.Each), "json") {
			return nil, fmt.Errorf("each: %s: want the path of a list, such as json.values; json if the payload is the list; or sparkplug", value.Quoted(o.Each))
		}
		list, err := Parse(o.Each)
		if err != nil {
			return nil, fmt.Errorf("each: %w", err)
		}
		m.list = &list
	}
	return m, nil
}

// HasItems reports whether each item of a list is a row.
func (m *Mapping) HasItems() bool { return m.list != nil }

// ReadsUser reports whether a field is the publisher's user.
func (m *Mapping) ReadsUser() bool {
	return slices.ContainsFunc(m.fields, func(f Field) bool { return f.source == fromUser })
}

// Field parses a field of the configuration.
func (m *Mapping) Field(name string) (Field, error) {
	f, err := Parse(name)
	if err == nil {
		err = m.add(&f)
	}
	return f, err
}

// Template parses a template of the configuration.
func (m *Mapping) Template(text string) (Template, error) {
	t, err := ParseTemplate(text)
	if err == nil {
		err = m.add(&Field{template: &t})
	}
	return t, err
}

// Named is a field with the name that it has in the target.
type Named struct {
	Name  string
	Field Field
}

// Fields parses a mapping from names in the target to fields. The result is sorted by name.
func (m *Mapping) Fields(byName map[string]string) ([]Named, error) {
	var all []Named
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		f, err := m.Field(byName[name])
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		all = append(all, Named{name, f})
	}
	return all, nil
}

// metricMembers are the members of a Sparkplug metric.
var metricMembers = []string{"name", "value", "type", "timestamp", "alias", "historical", "transient", "properties"}

func (m *Mapping) add(f *Field) error {
	if f.template != nil {
		for i := range f.template.fields {
			f.template.fields[i].isOptional = f.template.fields[i].isOptional || f.isOptional
			if err := m.add(&f.template.fields[i]); err != nil {
				return err
			}
		}
		return nil
	}
	if (f.source == fromItem || f.source == fromItemKey) && !m.HasItems() {
		return fmt.Errorf("%s: needs the key each, which names the list", value.Quoted(f.name))
	}
	if member, _, _ := strings.Cut(f.path, "."); m.isSparkplug && f.source == fromItem && member != "" && !slices.Contains(metricMembers, member) {
		return fmt.Errorf("%s: a Sparkplug metric has %s", value.Quoted(f.name), strings.Join(metricMembers, ", "))
	}
	if !f.isOptional {
		f.presence = new(presence)
	}
	m.fields = append(m.fields, *f)
	return nil
}
