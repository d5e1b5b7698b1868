package sparkplug

import (
	"errors"
	"iter"

	"google.golang.org/protobuf/encoding/protowire"
)

// The numbers of fields in sparkplug_b.proto. Payloads are read without generated code, because that builds the whole
// message before any limit can be checked: 38 KiB of compressed, empty metrics made it allocate 677 MiB.
// It also needs seven times the allocations for a payload of 100 metrics.
const (
	payloadTimestamp, payloadMetrics, payloadSeq, payloadUUID, payloadBody = 1, 2, 3, 4, 5

	metricName, metricAlias, metricTimestamp, metricType            = 1, 2, 3, 4
	metricHistorical, metricTransient, metricNull, metricProperties = 5, 6, 7, 9

	// The value of a metric. Properties and the cells of data sets have the first six, in the same order.
	intValue, longValue, floatValue, doubleValue, booleanValue, stringValue = 10, 11, 12, 13, 14, 15
	bytesValue, dataSetValue, templateValue                                 = 16, 17, 18

	templateMetrics, templateIsDefinition = 2, 5

	setKeys, setValues                                                    = 1, 2
	propertyType, propertyNull, propertyInt, propertySet, propertySetList = 1, 2, 3, 9, 10

	dataSetColumns, dataSetTypes, dataSetRows, cellInt = 2, 3, 4, 1
)

// wireField is a field of a Protocol Buffers message. It has either bits or bytes.
type wireField struct {
	number protowire.Number
	bits   uint64
	bytes  []byte
}

var errMalformed = errors.New("it is no valid Protocol Buffers message")

// scanner reads nested messages, and keeps the first error.
type scanner struct{ err error }

func (s *scanner) fail(err error) {
	if s.err == nil {
		s.err = err
	}
}

// fields yields the fields of a message, until there is an error.
func (s *scanner) fields(data []byte) iter.Seq[wireField] {
	return func(yield func(wireField) bool) {
		for len(data) > 0 && s.err == nil {
			f, size := cutField(data)
			if size < 0 {
				s.fail(errMalformed)
				return
			}
			if data = data[size:]; !yield(f) {
				return
			}
		}
	}
}

// cutField returns the first field and its size, which is negative if data is malformed.
func cutField(data []byte) (f wireField, size int) {
	number, kind, tagSize := protowire.ConsumeTag(data)
	if tagSize < 0 {
		return f, -1
	}
	switch f.number, data = number, data[tagSize:]; kind {
	case protowire.VarintType:
		f.bits, size = protowire.ConsumeVarint(data)
	case protowire.Fixed64Type:
		f.bits, size = protowire.ConsumeFixed64(data)
	case protowire.Fixed32Type:
		bits, n := protowire.ConsumeFixed32(data)
		f.bits, size = uint64(bits), n
	case protowire.BytesType:
		f.bytes, size = protowire.ConsumeBytes(data)
	}
	if size <= 0 {
		return f, -1
	}
	return f, tagSize + size
}

func appendVarint(b []byte, number protowire.Number, n uint64) []byte {
	return protowire.AppendVarint(protowire.AppendTag(b, number, protowire.VarintType), n)
}

func appendBytes(b []byte, number protowire.Number, content []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(b, number, protowire.BytesType), content)
}
