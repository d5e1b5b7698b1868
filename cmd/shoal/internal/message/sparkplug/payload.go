package sparkplug

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"compress/zlib"
	"fmt"
	"io"
	"math/bits"
	"time"
)

const (
	maxMetrics = 100_000
	// maxDepth bounds templates in templates, and properties of properties.
	maxDepth = 12
	// maxInflatedBytes bounds a payload after decompression, and again the names of its metrics.
	maxInflatedBytes = 8 << 20
)

var (
	errTooDeep  = fmt.Errorf("it has more than %d levels", maxDepth)
	errTooLarge = fmt.Errorf("it has more than %d metrics, or is too large when it is decoded", maxMetrics)
)

// Payload is a decoded message. It aliases the encoded one.
type Payload struct {
	timestamp uint64
	seq       *uint64
	uuid      string
	body      []byte
	// metrics has the members of a template after it, with names such as Motor/Speed.
	metrics []metric
	// unnamed is the first metric whose name is unknown, and untyped the first whose value depends on an unknown type.
	unnamed, untyped *metric
}

type metric struct {
	name                              string
	alias, timestamp                  uint64
	dataType                          uint32
	hasAlias                          bool
	isHistorical, isTransient, isNull bool
	properties                        []byte
	value                             wireField
}

// Decode reads a payload, which may be compressed. birth supplies the names and types that it lacks, and may be nil.
func Decode(data []byte, birth Birth) (*Payload, error) {
	p, err := decode(data, birth)
	if err == nil && p.uuid == "SPBV1.0_COMPRESSED" {
		if data, err = inflate(p.body); err == nil {
			p, err = decode(data, birth)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("the payload is not Sparkplug B: %w", err)
	}
	return p, nil
}

func inflate(body []byte) (data []byte, err error) {
	var r io.Reader
	if bytes.HasPrefix(body, []byte{0x1f, 0x8b}) {
		r, err = gzip.NewReader(bytes.NewReader(body))
	} else {
		r, err = zlib.NewReader(bytes.NewReader(body))
	}
	if err == nil {
		data, err = io.ReadAll(io.LimitReader(r, maxInflatedBytes+1))
	}
	if len(data) > maxInflatedBytes {
		return nil, errTooLarge
	}
	return data, err
}

type decoder struct {
	scanner
	payload   *Payload
	birth     Birth
	nameBytes int
}

func decode(data []byte, birth Birth) (*Payload, error) {
	p := new(Payload)
	d := decoder{payload: p, birth: birth}
	count := 0
	for f := range d.fields(data) {
		if f.number != payloadMetrics {
			continue
		}
		if count++; count > maxMetrics { // before they take memory: a metric needs 50 times its two bytes
			d.fail(errTooLarge)
		}
	}
	if d.err != nil {
		return nil, d.err
	}
	p.metrics = make([]metric, 0, count)
	isKnown := len(data) == 0
	for f := range d.fields(data) {
		switch f.number {
		case payloadTimestamp:
			p.timestamp = f.bits
		case payloadMetrics:
			d.addMetric(f.bytes, &metric{}, 0)
		case payloadSeq:
			p.seq = new(f.bits)
		case payloadUUID:
			p.uuid = string(f.bytes)
		case payloadBody:
			p.body = f.bytes
		default:
			continue
		}
		isKnown = true
	}
	if !isKnown { // some short texts are valid Protocol Buffers
		d.fail(errMalformed)
	}
	return p, d.err
}

func (d *decoder) readMetric(data []byte, parent *metric) metric {
	m := metric{timestamp: parent.timestamp, isHistorical: parent.isHistorical, isTransient: parent.isTransient}
	for f := range d.fields(data) {
		switch f.number {
		case metricName:
			m.name = string(f.bytes)
		case metricAlias:
			m.alias, m.hasAlias = f.bits, true
		case metricTimestamp:
			m.timestamp = f.bits
		case metricType:
			m.dataType = uint32(f.bits)
		case metricHistorical:
			m.isHistorical = f.bits != 0
		case metricTransient:
			m.isTransient = f.bits != 0
		case metricNull:
			m.isNull = f.bits != 0
		case metricProperties:
			m.properties = f.bytes
		default:
			if intValue <= f.number && f.number <= templateValue {
				m.value = f
			}
		}
	}
	if m.name != "" && parent.name != "" {
		m.name = parent.name + "/" + m.name
	}
	if d.birth != nil {
		if m.name == "" && m.hasAlias {
			m.name = d.birth.NameOf(m.alias)
		}
		m.dataType = cmp.Or(m.dataType, d.birth.TypeOf(m.name))
	}
	return m
}

// addMetric adds a metric, and after a template its members. The definition of a template has no readings.
func (d *decoder) addMetric(data []byte, parent *metric, depth int) {
	p, m := d.payload, d.readMetric(data, parent)
	if d.nameBytes += len(m.name); len(p.metrics) >= maxMetrics || d.nameBytes > maxInflatedBytes {
		d.fail(errTooLarge)
	} else if depth > maxDepth {
		d.fail(errTooDeep)
	}
	if m.name == "" && p.unnamed == nil {
		p.unnamed = new(m)
	}
	if p.untyped == nil && m.needsType() {
		p.untyped = new(m)
	}
	if p.metrics = append(p.metrics, m); m.value.number != templateValue {
		return
	}
	for f := range d.fields(m.value.bytes) {
		if f.number == templateIsDefinition && f.bits != 0 {
			return
		}
	}
	for f := range d.fields(m.value.bytes) {
		if f.number == templateMetrics {
			d.addMetric(f.bytes, &m, depth+1)
		}
	}
}

// needsType reports whether the metric lacks a type, and its value could be negative or an array: see encoder.integer.
func (m *metric) needsType() bool {
	if m.dataType != 0 || m.isNull {
		return false
	}
	switch length := bits.Len64(m.value.bits); m.value.number {
	case intValue:
		return length == 8 || length == 16 || length >= 32
	case longValue:
		return length == 64
	}
	return m.value.number == bytesValue
}

// CheckDeclared returns an error unless all metrics of a message on t have names, and types where these matter.
func (p *Payload) CheckDeclared(t Topic) error {
	const remedy = "the connector has no birth on %.300q that declares it; let the edge node repeat its births, as request-rebirth does, and retry"
	switch m := p.unnamed; {
	case m != nil && (!m.hasAlias || t.IsBirth()):
		return fmt.Errorf("a metric of this %s has no name", t.Type)
	case m != nil:
		return fmt.Errorf("alias %d has no name: "+remedy, m.alias, t.Birth())
	case p.untyped != nil && t.IsBirth():
		return fmt.Errorf("metric %.100q of this %s has no type, on which its value depends", p.untyped.name, t.Type)
	case p.untyped != nil:
		return fmt.Errorf("metric %.100q has no type, on which its value depends: "+remedy, p.untyped.name, t.Birth())
	}
	return nil
}

// RebirthRequest returns the payload of an NCMD that makes an edge node publish all its births again.
func RebirthRequest(now time.Time) []byte {
	ms := uint64(now.UnixMilli())
	m := appendVarint(appendBytes(nil, metricName, []byte("Node Control/Rebirth")), metricTimestamp, ms)
	m = appendVarint(appendVarint(m, metricType, typeBoolean), booleanValue, 1)
	return appendBytes(appendVarint(nil, payloadTimestamp, ms), payloadMetrics, m)
}
