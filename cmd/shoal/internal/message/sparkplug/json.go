package sparkplug

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
)

// typeNames are by the number of the data type.
var typeNames = strings.Fields(`Unknown Int8 Int16 Int32 Int64 UInt8 UInt16 UInt32 UInt64 Float Double Boolean String DateTime Text UUID
	DataSet Bytes File Template PropertySet PropertySetList Int8Array Int16Array Int32Array Int64Array UInt8Array UInt16Array
	UInt32Array UInt64Array FloatArray DoubleArray BooleanArray StringArray DateTimeArray`)

const (
	typeInt8, typeInt64, typeUInt32, typeFloat, typeBoolean = 1, 4, 7, 9, 11

	typeInt8Array, typeBooleanArray, typeStringArray, typeDateTimeArray = 22, 32, 33, 34
)

// elementBytes has the sizes of the types from Int8 to Double. Their arrays have the same order.
var elementBytes = [...]int{typeInt8: 1, 2, 4, 8, 1, 2, 4, 8, 4, 8}

// ErrLongJSON is the error of a payload that is valid, but exceeds the limit of [Payload.JSON].
var ErrLongJSON = errors.New("the payload is too large as JSON")

// JSON returns a message on t as an object with the list "metrics". A metric without a timestamp gets that of the
// message, or else received. It fails if the result has more than maxBytes.
func (p *Payload) JSON(t Topic, received time.Time, maxBytes int) (string, error) {
	e := encoder{text: make([]byte, 0, 512), maxBytes: maxBytes}
	timestamp := cmp.Or(p.timestamp, uint64(received.UnixMilli()))
	e.raw("{")
	e.key("prefix").string(t.Prefix)
	e.key("group").string(t.Group)
	e.key("node").string(t.Node)
	e.key("device").string(t.Device)
	e.key("type").string(t.Type)
	e.key("timestamp").unsigned(timestamp)
	if p.seq != nil {
		e.key("seq").unsigned(*p.seq)
	}
	if p.uuid != "" {
		e.key("uuid").string(p.uuid)
	}
	if p.body != nil {
		e.key("body").base64(p.body)
	}
	e.key("metrics").raw("[")
	for i := 0; i < len(p.metrics) && e.err == nil; i++ {
		if m := &p.metrics[i]; m.value.number != templateValue {
			e.next().metric(m, timestamp)
		}
	}
	if e.raw("]}"); errors.Is(e.err, ErrLongJSON) {
		return "", e.err
	} else if e.err != nil {
		return "", fmt.Errorf("the payload is not Sparkplug B: %w", e.err)
	}
	return string(e.text), nil
}

// encoder writes JSON.
type encoder struct {
	scanner
	text     []byte
	maxBytes int
}

func (e *encoder) raw(text string) {
	if e.text = append(e.text, text...); len(e.text) > e.maxBytes {
		e.fail(ErrLongJSON)
	}
}

// next begins an item of a list.
func (e *encoder) next() *encoder {
	if last := e.text[len(e.text)-1]; last != '[' && last != '{' {
		e.raw(",")
	}
	return e
}

// key begins a member of an object.
func (e *encoder) key(name string) *encoder {
	e.next().string(name)
	e.raw(":")
	return e
}

// string measures a text before it writes it, because escapes make it up to six times as long.
func (e *encoder) string(text string) {
	switch escapes, isPlain := measureEscapes(text); {
	case len(e.text)+len(text)+escapes > e.maxBytes:
		e.fail(ErrLongJSON)
	case isPlain:
		e.text = append(append(append(e.text, '"'), text...), '"')
		e.maxBytes -= escapes // a target that encodes the document again escapes <, > and &
	default:
		quoted, _ := json.Marshal(text) // cannot fail for a string
		e.text = append(e.text, quoted...)
	}
}

// measureEscapes returns how many bytes json.Marshal adds to a text at most, and whether it is valid JSON without them.
func measureEscapes(text string) (bytes int, isPlain bool) {
	isPlain = true
	for _, r := range text {
		switch {
		case r == '<' || r == '>' || r == '&':
			bytes += 5
		case r == '"' || r == '\\' || r == '\n' || r == '\r' || r == '\t':
			bytes, isPlain = bytes+1, false
		case r < ' ' || r == utf8.RuneError || r == '\u2028' || r == '\u2029':
			bytes, isPlain = bytes+5, false
		case r > '~':
			isPlain = false
		}
	}
	return bytes, isPlain
}

func (e *encoder) unsigned(n uint64)  { e.text = strconv.AppendUint(e.text, n, 10) }
func (e *encoder) boolean(is bool)    { e.text = strconv.AppendBool(e.text, is) }
func (e *encoder) base64(data []byte) { e.string(base64.StdEncoding.EncodeToString(data)) }

func (e *encoder) float(f float64, bits int) {
	switch size := math.Abs(f); {
	case math.IsNaN(f) || math.IsInf(f, 0): // JSON has no such numbers
		e.string(strings.TrimPrefix(strings.Replace(fmt.Sprint(f), "Inf", "Infinity", 1), "+"))
	case size >= 1e15 || size < 1e-6 && f != 0:
		e.text = strconv.AppendFloat(e.text, f, 'e', -1, bits)
	default:
		e.text = strconv.AppendFloat(e.text, f, 'f', -1, bits)
	}
}

func (e *encoder) metric(m *metric, timestamp uint64) {
	e.raw("{")
	if m.name != "" {
		e.key("name").string(m.name)
	}
	if m.hasAlias {
		e.key("alias").unsigned(m.alias)
	}
	if e.key("value"); m.isNull {
		e.raw("null")
	} else {
		e.value(m.value, m.dataType)
	}
	if m.dataType > 0 && m.dataType < uint32(len(typeNames)) {
		e.key("type").string(typeNames[m.dataType])
	}
	e.key("timestamp").unsigned(cmp.Or(m.timestamp, timestamp))
	e.key("historical").boolean(m.isHistorical)
	e.key("transient").boolean(m.isTransient)
	if m.properties != nil {
		e.key("properties").properties(m.properties, 0)
	}
	e.raw("}")
}

func (e *encoder) value(f wireField, dataType uint32) {
	switch f.number {
	case intValue, longValue:
		e.integer(f, dataType)
	case floatValue:
		e.float(float64(math.Float32frombits(uint32(f.bits))), 32)
	case doubleValue:
		e.float(math.Float64frombits(f.bits), 64)
	case booleanValue:
		e.boolean(f.bits != 0)
	case stringValue:
		e.string(string(f.bytes))
	case bytesValue:
		if typeInt8Array <= dataType && dataType <= typeDateTimeArray {
			e.array(f.bytes, dataType)
		} else {
			e.base64(f.bytes)
		}
	case dataSetValue:
		e.dataSet(f.bytes)
	default:
		e.raw("null")
	}
}

// integer restores the sign. Libraries write the two's complement with the type's own bits, with 32, or with 64.
func (e *encoder) integer(f wireField, dataType uint32) {
	switch {
	case typeInt8 <= dataType && dataType <= typeInt64:
		unused := 64 - 8*elementBytes[dataType]
		e.text = strconv.AppendInt(e.text, int64(f.bits<<unused)>>unused, 10)
	case f.number == intValue || dataType == typeUInt32:
		e.unsigned(f.bits & math.MaxUint32)
	default:
		e.unsigned(f.bits)
	}
}

var errArray = errors.New("the size of an array does not fit its type")

func (e *encoder) array(data []byte, dataType uint32) {
	e.raw("[")
	switch dataType {
	case typeStringArray:
		for len(data) > 0 && e.err == nil {
			text, rest, _ := bytes.Cut(data, []byte{0})
			e.next().string(string(text))
			data = rest
		}
	case typeBooleanArray: // a count, and then bits from the highest to the lowest
		if len(data) < 4 || uint64(binary.LittleEndian.Uint32(data)) > 8*uint64(len(data)-4) {
			e.fail(errArray)
		}
		for i := uint32(0); e.err == nil && i < binary.LittleEndian.Uint32(data); i++ {
			e.next().boolean(data[4+i/8]&(0x80>>(i%8)) != 0)
		}
	case typeDateTimeArray:
		e.numbers(data, typeInt64)
	default:
		e.numbers(data, dataType-typeInt8Array+typeInt8)
	}
	e.raw("]")
}

func (e *encoder) numbers(data []byte, dataType uint32) {
	size, f := elementBytes[dataType], wireField{number: longValue}
	if dataType >= typeFloat {
		f.number = protowire.Number(floatValue + dataType - typeFloat)
	}
	if len(data)%size != 0 {
		e.fail(errArray)
	}
	for ; len(data) > 0 && e.err == nil; data = data[size:] {
		var bits [8]byte
		copy(bits[:], data[:size])
		f.bits = binary.LittleEndian.Uint64(bits[:])
		e.next().value(f, dataType)
	}
}

// scalar returns the value in a property or a cell as that of a metric. first is the number of its field int_value.
func (e *encoder) scalar(data []byte, first protowire.Number) (value wireField) {
	for f := range e.fields(data) {
		if f.number += intValue - first; intValue <= f.number && f.number <= stringValue {
			value = f
		}
	}
	return value
}

// names returns the values of a repeated string.
func (e *encoder) names(data []byte, number protowire.Number) (names []string) {
	for f := range e.fields(data) {
		if f.number == number {
			if names = append(names, string(f.bytes)); len(names) > maxMetrics {
				e.fail(errTooLarge)
			}
		}
	}
	return names
}

// dataSet writes an object for each row.
func (e *encoder) dataSet(data []byte) {
	columns := e.names(data, dataSetColumns)
	var types []byte // each is a varint of one byte
	for f := range e.fields(data) {
		if f.number == dataSetTypes && f.bytes != nil {
			types = append(types, f.bytes...)
		} else if f.number == dataSetTypes {
			types = append(types, byte(f.bits))
		}
	}
	e.raw("[")
	for row := range e.fields(data) {
		if row.number != dataSetRows {
			continue
		}
		e.next().raw("{")
		i := 0
		for cell := range e.fields(row.bytes) {
			if i == min(len(columns), len(types)) {
				e.fail(errors.New("a row of a data set has more values than columns"))
				break
			}
			e.key(columns[i]).value(e.scalar(cell.bytes, cellInt), uint32(types[i]))
			i++
		}
		e.raw("}")
	}
	e.raw("]")
}

func (e *encoder) properties(data []byte, depth int) {
	if depth > maxDepth {
		e.fail(errTooDeep)
	}
	keys := e.names(data, setKeys)
	e.raw("{")
	for f := range e.fields(data) {
		if f.number == setValues && len(keys) > 0 {
			e.key(keys[0]).property(f.bytes, depth)
			keys = keys[1:]
		}
	}
	e.raw("}")
}

func (e *encoder) property(data []byte, depth int) {
	var dataType uint32
	for f := range e.fields(data) {
		switch {
		case f.number == propertyType:
			dataType = uint32(f.bits)
		case f.number == propertyNull && f.bits != 0:
			e.raw("null")
			return
		case f.number == propertySet:
			e.properties(f.bytes, depth+1)
			return
		case f.number == propertySetList:
			e.raw("[")
			for set := range e.fields(f.bytes) {
				e.next().properties(set.bytes, depth+1)
			}
			e.raw("]")
			return
		}
	}
	e.value(e.scalar(data, propertyInt), dataType)
}
