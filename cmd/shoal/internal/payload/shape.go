package payload

import (
	"bytes"
	"hash/maphash"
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

// Shape returns a hash of a payload without its values, at a fraction of the cost of Read. It is 0 if names may depend on
// values, as the keys of items do.
func (r *Reader) Shape(payload []byte) uint64 {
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
