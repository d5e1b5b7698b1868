package raftnet

import (
	"fmt"
	"math/bits"
	"sync"

	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"
)

// Codec is the gRPC codec for all connections of Pool and for servers with ServerOptions.
// It passes *Raw unchanged. It uses MarshalVT and UnmarshalVT with pooled buffers if a
// message has them, and the reflective code for other protobuf messages.
var Codec encoding.CodecV2 = codec{}

// Raw is an encoded message. When it is sent, gRPC takes over Data, which must not change
// any more. When it is received, Data belongs to the receiver.
type Raw struct{ Data []byte }

// frame is a message in pieces, which saves copying entries into one buffer.
type frame struct{ pieces mem.BufferSlice }

type vtMarshaler interface {
	SizeVT() int
	MarshalToSizedBufferVT([]byte) (int, error)
}

type vtUnmarshaler interface{ UnmarshalVT([]byte) error }

type codec struct{}

// Name returns the name of gRPC's own codec, so that other programs see plain protobuf
// services.
func (codec) Name() string { return "proto" }

func (codec) Marshal(v any) (mem.BufferSlice, error) {
	switch m := v.(type) {
	case *Raw:
		return mem.BufferSlice{mem.SliceBuffer(m.Data)}, nil
	case *frame:
		return m.pieces, nil
	case vtMarshaler:
		return marshalVT(m)
	case proto.Message:
		b, err := proto.Marshal(m)
		if err != nil {
			return nil, fmt.Errorf("encode %T: %w", v, err)
		}
		return mem.BufferSlice{mem.SliceBuffer(b)}, nil
	}
	return nil, fmt.Errorf("encode %T: not a message", v)
}

func marshalVT(m vtMarshaler) (mem.BufferSlice, error) {
	size := m.SizeVT()
	if mem.IsBelowBufferPoolingThreshold(size) {
		b := make([]byte, size)
		if _, err := m.MarshalToSizedBufferVT(b); err != nil {
			return nil, fmt.Errorf("encode %T: %w", m, err)
		}
		return mem.BufferSlice{mem.SliceBuffer(b)}, nil
	}
	b := messageBuffers.Get(size)
	if _, err := m.MarshalToSizedBufferVT((*b)[:size]); err != nil {
		messageBuffers.Put(b)
		return nil, fmt.Errorf("encode %T: %w", m, err)
	}
	return mem.BufferSlice{mem.NewBuffer(b, messageBuffers)}, nil
}

func (codec) Unmarshal(data mem.BufferSlice, v any) error {
	switch m := v.(type) {
	case *Raw:
		m.Data = data.Materialize()
		return nil
	case vtUnmarshaler:
		return unmarshalWith(data, v, m.UnmarshalVT)
	case proto.Message:
		return unmarshalWith(data, v, func(b []byte) error { return proto.Unmarshal(b, m) })
	}
	return fmt.Errorf("decode %T: not a message", v)
}

// unmarshalWith passes decode the data in one buffer, which is reused afterwards: decode
// must copy what it keeps.
func unmarshalWith(data mem.BufferSlice, v any, decode func([]byte) error) error {
	b := data.MaterializeToBuffer(messageBuffers)
	defer b.Free()
	if err := decode(b.ReadOnlyData()); err != nil {
		return fmt.Errorf("decode %T: %w", v, err)
	}
	return nil
}

// messageBuffers has the buffers for messages on their way. gRPC's own pool clears a buffer before
// each use, and takes one of 1 MiB for a message of 40 KiB.
var messageBuffers = new(bufferPool)

// bufferPool is a mem.BufferPool. Buffers have the contents of their last use.
type bufferPool struct {
	bySize [maxBufferBits + 1]sync.Pool // by the logarithm of their capacity
}

// Get implements mem.BufferPool.
func (p *bufferPool) Get(length int) *[]byte {
	size := max(bits.Len(uint(max(length, 1)-1)), minBufferBits)
	if size > maxBufferBits {
		b := make([]byte, length)
		return &b
	}
	if b, ok := p.bySize[size].Get().(*[]byte); ok {
		*b = (*b)[:length]
		return b
	}
	b := make([]byte, length, 1<<size)
	return &b
}

// Put implements mem.BufferPool.
func (p *bufferPool) Put(b *[]byte) {
	if size := bits.Len(uint(cap(*b))) - 1; size >= minBufferBits && size <= maxBufferBits && cap(*b) == 1<<size {
		p.bySize[size].Put(b)
	}
}
