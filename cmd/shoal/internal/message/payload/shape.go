package payload

import (
	"bytes"
	"hash/maphash"
	"math"
)

// maxShapeBytes bounds the buffer of a Reader.
const maxShapeBytes = 64 << 10

var shapeSeed = maphash.MakeSeed()

// ShapeOfLast returns the shape of the payload that Read has just read, if no payload of that shape has a field that
// this one lacks. Otherwise it returns 0.
func (r *Reader) ShapeOfLast(payload []byte) uint64 {
	if n := len(r.readings); r.namesVary || r.isCut || n > 0 && r.readings[n-1].Kind == Unreadable {
		return 0
	}
	return r.Shape(payload)
}

// Identifiers has hashes of the values that may be a NamesDevice, and a MayCount.
type Identifiers struct{ Devices, IDs uint32 }

// Glance is what Shape has seen of the values that raise doubt.
type Glance struct {
	Identifiers
	// times has the values of the first members such as ts, and count counts them all.
	times [4][]byte
	count int
}

// SentUs is at least each time that a member such as ts gives to a reading of the payload.
func (g *Glance) SentUs(arrivalUs uint64) (us uint64) {
	for _, text := range g.times[:min(g.count, len(g.times))] {
		if bytes.HasSuffix(text, []byte("{")) || bytes.HasSuffix(text, []byte("[")) {
			continue
		}
		n, _, ok := cutScalar(string(text), false)
		if !ok || g.count > len(g.times) {
			return math.MaxUint64
		}
		us = max(us, sentIn(n, arrivalUs))
	}
	return us
}

// note gets what follows the name of a member.
func (g *Glance) note(r role, rest []byte) {
	rest = bytes.TrimLeft(rest, ": \t\r\n")
	end := bytes.IndexAny(rest, ",}{[")
	if len(rest) > 0 && rest[0] == '"' {
		end = bytes.IndexByte(rest[1:], '"') + 1
	}
	value := rest[:end+1]
	switch {
	case r == timeRole:
		g.times[min(g.count, len(g.times)-1)], g.count = value, g.count+1
	case r == idRole:
		g.IDs = 31*g.IDs + uint32(maphash.Bytes(shapeSeed, value))
	case r != nameRole || bytes.HasPrefix(value, []byte(`"`)): // n may be a count
		g.Devices = 31*g.Devices + uint32(maphash.Bytes(shapeSeed, value))
	}
}

// Shape returns a hash of a payload without its values, at a fraction of the cost of Read. It is 0 if names may depend on
// values, as the keys of items do. It sets r.Glance.
func (r *Reader) Shape(payload []byte) uint64 {
	r.Glance = Glance{}
	if len(payload) > maxShapeBytes || bytes.IndexByte(payload, '\\') >= 0 || bytes.IndexByte(payload, 0) >= 0 {
		return 0
	}
	shape, hasList, last := r.shape[:0], false, byte(0)
	for i := 0; i < len(payload); i++ {
		c := payload[i]
		switch {
		case '0' <= c && c <= '9' || c == '.' || c == '-':
			if c = '0'; last == '0' {
				continue
			}
		case c == '"':
			n := bytes.IndexByte(payload[i+1:], '"')
			if n < 0 {
				return 0
			}
			if last != ':' {
				shape = append(shape, payload[i:i+1+n]...)
				if role := roleOf(payload[i+1 : i+1+n]); role >= machineRole && role != typeRole {
					r.Glance.note(role, payload[i+2+n:])
				}
			}
			i += 1 + n
		case c == ' ':
			if last == ':' {
				continue
			}
		case c == '[':
			hasList = true
		case c == '{' && hasList:
			return 0
		}
		shape, last = append(shape, c), c
	}
	r.shape = shape
	return maphash.Bytes(shapeSeed, shape)
}
