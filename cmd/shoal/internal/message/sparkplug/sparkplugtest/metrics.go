package sparkplugtest

import (
	"math"

	"google.golang.org/protobuf/encoding/protowire"
)

// Metric is a metric of Sparkplug B. Its Name, Alias and Type are left out if they are zero.
type Metric struct {
	Name        string
	Alias, Type uint64
	// Value is a float64, an int32, a uint64, or nil for null.
	Value        any
	IsHistorical bool
}

// The data types of Sparkplug B for the values of a Metric.
const Int32, UInt64, Double = 3, 8, 10

// Metrics returns a payload of Sparkplug B.
func Metrics(all ...Metric) string {
	number := func(b []byte, field protowire.Number, n uint64) []byte {
		return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), n)
	}
	data := number(nil, 3, 0) // seq
	for _, m := range all {
		var b []byte
		if m.Name != "" {
			b = protowire.AppendString(protowire.AppendTag(b, 1, protowire.BytesType), m.Name)
		}
		if m.Alias != 0 {
			b = number(b, 2, m.Alias)
		}
		if m.Type != 0 {
			b = number(b, 4, m.Type)
		}
		if m.IsHistorical {
			b = number(b, 5, 1)
		}
		switch v := m.Value.(type) {
		case float64:
			b = protowire.AppendFixed64(protowire.AppendTag(b, 13, protowire.Fixed64Type), math.Float64bits(v))
		case int32:
			b = number(b, 10, uint64(uint32(v)))
		case uint64:
			b = number(b, 11, v)
		default:
			b = number(b, 7, 1)
		}
		data = protowire.AppendBytes(protowire.AppendTag(data, 2, protowire.BytesType), b)
	}
	return string(data)
}
