package sparkplug

import (
	"bytes"
	"encoding/binary"
	"maps"
	"slices"
)

// Birth is what a Sparkplug B device has declared about its metrics. It is immutable.
type Birth interface {
	// NameOf returns the name of the metric with an alias, "" if there is none.
	NameOf(alias uint64) string
	// TypeOf returns the data type of a metric, 0 if there is none.
	TypeOf(name string) uint32
}

// birth implements Birth.
type birth struct {
	names map[uint64]string
	types map[string]uint32
}

func (b *birth) NameOf(alias uint64) string { return b.names[alias] }
func (b *birth) TypeOf(name string) uint32  { return b.types[name] }

// ParseBirth returns what a payload declares, which is nothing if it is invalid.
func ParseBirth(payload []byte) Birth { return parseBirth(payload) }

// SameBirth reports whether two results of ParseBirth declare the same.
func SameBirth(a, b Birth) bool {
	x, isParsed := a.(*birth)
	y, isToo := b.(*birth)
	return isParsed && isToo && maps.Equal(x.names, y.names) && maps.Equal(x.types, y.types)
}

func parseBirth(payload []byte) *birth {
	p, err := Decode(payload, nil)
	if err != nil {
		return new(birth)
	}
	b := &birth{map[uint64]string{}, map[string]uint32{}} // not sized: all metrics may have one name
	for _, m := range p.metrics {
		if b.types[m.name] = m.dataType; !m.hasAlias {
			continue
		}
		if other, isTaken := b.names[m.alias]; isTaken && other != m.name {
			m.name = "" // either name could be wrong
		}
		b.names[m.alias] = m.name
	}
	return b
}

// declarations returns a payload that has only the names, aliases and types of p. It is never empty. p may be nil.
func (p *Payload) declarations() []byte {
	data := appendVarint(nil, payloadSeq, 0)
	if p == nil {
		return data
	}
	var one []byte
	for _, m := range p.metrics {
		if one = appendVarint(appendBytes(one[:0], metricName, []byte(m.name)), metricType, uint64(m.dataType)); m.hasAlias {
			one = appendVarint(one, metricAlias, m.alias)
		}
		data = appendBytes(data, payloadMetrics, one)
	}
	return data
}

// pinMark ends a pinned payload. Before it are the payload, its declarations, and their size in four bytes.
const pinMark = "\xffshoal-birth\x01"

// maxPinFactor keeps an alias of a few bytes from being stored with a name of megabytes.
const maxPinFactor = 1024

// Pin attaches the names of its metrics to a message that leaves the order of its queue. When it returns, later births
// may have given its aliases to other metrics, and a birth must not replace those. If names or types are unknown, nothing
// is attached, so that a later birth can supply them. If they are absurdly long, the message is declared to have none.
func Pin(t Topic, payload []byte, b Birth) []byte {
	if _, pinned := Unpin(payload); pinned != nil {
		return payload
	}
	var p *Payload
	if !t.IsBirth() {
		if p, _ = Decode(payload, b); b == nil || p == nil || p.CheckDeclared(t) != nil {
			return payload
		}
	}
	names := p.declarations()
	if len(names) > maxPinFactor*(1+len(payload)) {
		names = (*Payload)(nil).declarations()
	}
	return slices.Concat(payload, names, binary.BigEndian.AppendUint32(nil, uint32(len(names))), []byte(pinMark))
}

// Unpin reverses Pin. The birth is nil if nothing was attached.
func Unpin(payload []byte) ([]byte, Birth) {
	rest, ok := bytes.CutSuffix(payload, []byte(pinMark))
	end := len(rest) - 4
	if !ok || end < 0 || uint64(binary.BigEndian.Uint32(rest[end:])) > uint64(end) {
		return payload, nil
	}
	start := end - int(binary.BigEndian.Uint32(rest[end:]))
	if p, err := decode(rest[start:end], nil); err != nil || !bytes.Equal(p.declarations(), rest[start:end]) {
		return payload, nil // not from Pin, and it could be far larger when it is decoded
	}
	return rest[:start:start], parseBirth(rest[start:end])
}
