package outbound

import (
	"hash/maphash"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// The numbers of the fields of ForwardRequest that have messages.
const (
	fieldMessages  protowire.Number = 9
	fieldVolatiles protowire.Number = 10
)

// appendMessage appends a message to an encoded ForwardRequest.
func appendMessage(dst []byte, field protowire.Number, m *shoalpb.Message) []byte {
	size := m.SizeVT()
	dst = protowire.AppendTag(dst, field, protowire.BytesType)
	dst = protowire.AppendVarint(dst, uint64(size))
	at := len(dst)
	dst = slices.Grow(dst, size)[:at+size]
	_, _ = m.MarshalToSizedBufferVT(dst[at:]) // fails only if there is too little room
	return dst
}

// appendFields appends the fields of r to an encoded ForwardRequest.
func appendFields(dst []byte, r *shoalpb.ForwardRequest) []byte {
	at, size := len(dst), r.SizeVT()
	dst = slices.Grow(dst, size)[:at+size]
	_, _ = r.MarshalToSizedBufferVT(dst[at:])
	return dst
}

// ForwardReader receives ForwardRequests one after another, and allocates almost nothing for them:
// pass it to RecvMsg instead of a request. The zero value is ready to use. Not safe for concurrent
// use.
type ForwardReader struct {
	// Request is the last one. It is valid until the next one is received. If it has picks, its
	// messages stay valid, because they may be kept.
	Request shoalpb.ForwardRequest
	data    []byte // what the payloads and properties in Request alias
	strings stringCache
	spare   []*shoalpb.Message // messages kept for reuse
	rest    []byte             // the fields that are not messages
}

// The codec of raftnet finds this method by type assertion.
var _ interface{ UnmarshalVT([]byte) error } = (*ForwardReader)(nil)

// UnmarshalVT is part of the codec's interface.
func (x *ForwardReader) UnmarshalVT(b []byte) error {
	r := &x.Request
	if len(r.Picks)+len(r.VolatilePicks) > 0 || cap(x.data) > 4*batchBytes {
		x.data, x.spare, r.Messages, r.Volatiles = nil, nil, nil, nil
	}
	x.data = append(x.data[:0], b...)
	x.spare = append(append(x.spare, r.Messages...), r.Volatiles...)
	x.rest = x.rest[:0]
	messages, volatiles := r.Messages[:0], r.Volatiles[:0]
	for b = x.data; len(b) > 0; {
		field, kind, n := protowire.ConsumeTag(b)
		if n < 0 {
			return protowire.ParseError(n)
		}
		size := protowire.ConsumeFieldValue(field, kind, b[n:])
		if size < 0 {
			return protowire.ParseError(size)
		}
		if kind != protowire.BytesType || field != fieldMessages && field != fieldVolatiles {
			x.rest = append(x.rest, b[:n+size]...)
			b = b[n+size:]
			continue
		}
		m := x.message()
		content, _ := protowire.ConsumeBytes(b[n:])
		if err := m.UnmarshalVTUnsafe(content); err != nil {
			return err
		}
		m.Topic, m.Publisher = x.strings.intern(m.Topic), x.strings.intern(m.Publisher)
		if m.User != "" {
			m.User = x.strings.intern(m.User)
		}
		if field == fieldMessages {
			messages = append(messages, m)
		} else {
			volatiles = append(volatiles, m)
		}
		b = b[n+size:]
	}
	r.Reset()
	err := r.UnmarshalVT(x.rest)
	r.Messages, r.Volatiles = messages, volatiles
	return err
}

// message returns an empty message.
func (x *ForwardReader) message() *shoalpb.Message {
	if len(x.spare) == 0 {
		return new(shoalpb.Message)
	}
	m := x.spare[len(x.spare)-1]
	x.spare = x.spare[:len(x.spare)-1]
	*m = shoalpb.Message{}
	return m
}

// stringCache has copies of recent Topic Names and Client Identifiers, because most of them come again. The
// strings must be copied, because events and logs keep them.
type stringCache struct {
	seed   maphash.Seed
	recent [256]string
}

// maxCachedString is the longest string that stringCache keeps. Clients choose these strings, and no limit
// counts this memory.
const maxCachedString = 256

// intern returns a copy of s, from the cache if possible.
func (c *stringCache) intern(s string) string {
	if len(s) > maxCachedString {
		return strings.Clone(s)
	}
	if c.seed == (maphash.Seed{}) {
		c.seed = maphash.MakeSeed()
	}
	known := &c.recent[maphash.String(c.seed, s)%uint64(len(c.recent))]
	if *known != s {
		*known = strings.Clone(s)
	}
	return *known
}
