package sparkplug

import (
	"cmp"
	"iter"

	"github.com/tidwall/gjson"
)

// maxValueBytes bounds the JSON of one Metric.
const maxValueBytes = 1 << 20

// Metric is a metric that has a value. Its Name is "" if the payload has only an alias.
type Metric struct {
	Name                   string
	Alias, Timestamp       uint64
	HasAlias, IsHistorical bool
	// Value is JSON, as in [Payload.JSON]. It is a text that says so if the value is malformed or too large.
	Value string
	// IsUntyped: Value is an integer without a sign, which the type could give it. See Integer.
	IsUntyped bool
	// Quality is the JSON of that property, or "".
	Quality string
}

// Metrics yields each metric by itself, so that a bad one does not hide the others.
func (p *Payload) Metrics() iter.Seq[Metric] {
	return func(yield func(Metric) bool) {
		var buffer []byte
		for i := range p.metrics {
			m := &p.metrics[i]
			if m.value.number == templateValue {
				continue
			}
			x := Metric{Name: m.name, Alias: m.alias, Timestamp: cmp.Or(m.timestamp, p.timestamp), HasAlias: m.hasAlias, IsHistorical: m.isHistorical, Value: "null"}
			if e := (encoder{text: buffer[:0], maxBytes: maxValueBytes}); !m.isNull {
				if e.value(m.value, m.dataType); e.err == nil {
					buffer, x.Value, x.IsUntyped = e.text, string(e.text), m.needsType() && m.value.number != bytesValue
				} else {
					x.Value = `"(malformed or too large)"`
				}
			}
			if e := (encoder{text: buffer[:0], maxBytes: maxValueBytes}); m.properties != nil {
				e.properties(m.properties, 0)
				x.Quality = gjson.GetBytes(e.text, "Quality").Raw
			}
			if !yield(x) {
				return
			}
		}
	}
}

// Integer returns the JSON of an integer whose type was not known at first.
func Integer(bits uint64, dataType uint32) string {
	var e encoder
	e.integer(wireField{number: longValue, bits: bits}, dataType)
	return string(e.text)
}
