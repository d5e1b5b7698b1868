package mapping

import (
	"slices"
	"sync"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
)

// deviations are the ways in which a target has stored something other than an operator would expect. Safe for concurrent use.
type deviations struct {
	mu      sync.Mutex
	notices []target.Notice
	// prefix is that of the first Sparkplug topic.
	prefix *string
}

func (d *deviations) list() []target.Notice {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.notices)
}

// Note adds a text to Notices. It must be one of a few constants, because it stays.
func (m *Mapping) Note(level target.Level, text string) { m.NoteOneOfMany(level, text, text) }

// maxDetailedNotices leaves room for other notices in the status of a connector.
const maxDetailedNotices = 8

// NoteOneOfMany adds a text that varies to Notices. If there are many already, it adds the constant summary instead.
func (m *Mapping) NoteOneOfMany(level target.Level, text, summary string) {
	d := &m.deviations
	d.mu.Lock()
	defer d.mu.Unlock()
	n := target.Notice{Level: level, Text: text}
	if len(d.notices) >= maxDetailedNotices && !slices.Contains(d.notices, n) {
		n.Text = summary
	}
	if !slices.Contains(d.notices, n) {
		d.notices = append(d.notices, n)
	}
}

// Note is Mapping.Note, unless the message is a sample.
func (r *Reader) Note(level target.Level, text string) {
	if r.message.Seq != 0 {
		r.mapping.Note(level, text)
	}
}

// notePrefix warns if edge nodes below different prefixes become one in the target.
func (r *Reader) notePrefix(prefix string) {
	if r.message.Seq == 0 {
		return
	}
	d := &r.mapping.deviations
	d.mu.Lock()
	if d.prefix == nil {
		d.prefix = new(prefix)
	}
	differs := *d.prefix != prefix
	d.mu.Unlock()
	if differs && r.mapping.dropsPrefix() {
		r.Note(target.Warning, "Sparkplug topics have different prefixes, which no field stores, so edge nodes of one name cannot be told apart; add json.prefix")
	}
}

// dropsPrefix reports whether the fields name the sender of a Sparkplug message without the prefix of its topic.
func (m *Mapping) dropsPrefix() (drops bool) {
	for _, f := range m.fields {
		if f.source == fromTopic || f.source == fromLevel || f.source == fromJSON && (f.path == "" || f.path == "prefix") {
			return false
		}
		drops = drops || f.source == fromJSON && (f.path == "node" || f.path == "device")
	}
	return drops
}
