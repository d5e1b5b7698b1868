package message

import (
	"sync"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Fanout encodes a QoS 0 message for many subscribers. Subscribers that need the same bytes
// share one encoding.
type Fanout struct {
	Message *shoalpb.Message // read only
	publish packet.Publish
	// encodings has the encodings, by RETAIN and by whether the version is 5; empty until needed.
	encodings [2][2][]byte
	// namespace is that of the encodings. Subscribers of a tenant and of the operator seldom alternate.
	namespace *topic.Namespace
	scratch   []byte
	kept      *shoalpb.Message // what Keep returns, nil before
}

// maxPooledBytes is the largest encoding whose memory goes back to the pool, as for the output of a connection.
const maxPooledBytes = 256 << 10

var pool = sync.Pool{New: func() any { return new(Fanout) }}

// NewFanout returns a Fanout for a message. Call Free after use.
func NewFanout(m *shoalpb.Message) *Fanout {
	f := pool.Get().(*Fanout)
	f.Reset(m)
	return f
}

// Reset prepares the Fanout for another message.
func (f *Fanout) Reset(m *shoalpb.Message) {
	f.Message, f.kept = m, nil
	f.forgetEncodings()
}

func (f *Fanout) forgetEncodings() {
	for i := range f.encodings {
		for j := range f.encodings[i] {
			f.encodings[i][j] = f.encodings[i][j][:0]
		}
	}
}

// Keep returns a copy of the message that may outlive it. All callers share the copy, so it is
// read only.
func (f *Fanout) Keep() *shoalpb.Message {
	if f.kept == nil {
		f.kept = shoalpb.Clone(f.Message)
	}
	return f.kept
}

// Free returns the Fanout to the pool.
func (f *Fanout) Free() {
	f.Message, f.kept, f.namespace, f.publish = nil, nil, nil, packet.Publish{}
	for i := range f.encodings {
		for j := range f.encodings[i] {
			if cap(f.encodings[i][j]) > maxPooledBytes {
				f.encodings[i][j] = nil
			}
		}
	}
	pool.Put(f)
}

// Encode returns the encoded PUBLISH of QoS 0 with the names of ns, valid until the next call. It is empty if the
// message cannot be encoded.
func (f *Fanout) Encode(v packet.Version, retain bool, ids []uint32, ns *topic.Namespace) []byte {
	if ns != f.namespace {
		f.namespace = ns
		f.forgetEncodings()
	}
	if v == packet.V5 && len(ids) > 0 {
		f.scratch = f.write(f.scratch[:0], v, retain, ids)
		return f.scratch
	}
	form := &f.encodings[boolToInt(retain)][boolToInt(v == packet.V5)]
	if len(*form) == 0 {
		*form = f.write(*form, v, retain, nil)
	}
	return *form
}

func (f *Fanout) write(dst []byte, v packet.Version, retain bool, ids []uint32) []byte {
	f.publish = packet.Publish{Retain: retain, SubscriptionIDs: ids}
	FillOwnPublish(&f.publish, f.Message, f.namespace)
	return f.publish.Append(dst, v)
}

func boolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}
