package compat

import (
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/cluster/internal/network/raftnet"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Codec is a gRPC codec that downgrades all messages to other nodes, because these propose parts of
// what they get.
type Codec struct {
	encoding.CodecV2
	// Format returns the newest format that all nodes read.
	Format func() uint32
}

// Marshal implements encoding.CodecV2.
func (c Codec) Marshal(v any) (mem.BufferSlice, error) {
	whole, err := c.CodecV2.Marshal(v)
	m, isMessage := v.(proto.Message) // else a frame of raft, whose entries are in a log already
	if _, isRaw := v.(*raftnet.Raw); isRaw {
		m, isMessage = (*shoalpb.ForwardRequest)(nil), true // or its reply, which has only numbers
	}
	if err != nil || !isMessage {
		return whole, err
	}
	format := c.Format()
	if format >= logformat.LastFormat {
		return whole, nil
	}
	defer whole.Free()
	data, err := Downgrade(format, m, whole.Materialize())
	if err != nil {
		return nil, err
	}
	return mem.BufferSlice{mem.SliceBuffer(data)}, nil
}
