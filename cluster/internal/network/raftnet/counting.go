package raftnet

import (
	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// kinds are the values of the label "kind" of what a node sends to others.
var kinds = [...]string{"other", "heartbeat", "entries", "lease", "commands", "queues", "forward", "retained", "probe", "relayed"}

// Kinds of traffic between nodes, as indexes into kinds.
const (
	kindOther = iota
	kindHeartbeat
	kindEntries
	kindLease
	kindCommands
	kindQueues
	kindForward
	kindRetained
	kindProbe
	kindRelayed
)

// Counting returns a Codec that counts what it encodes: messages and their bytes, without the
// overhead of gRPC and TLS. Both counters have the label "kind".
func Counting(messages, bytes *prometheus.CounterVec) encoding.CodecV2 {
	c := new(counting)
	for i, kind := range kinds {
		c.messages[i], c.bytes[i] = messages.WithLabelValues(kind), bytes.WithLabelValues(kind)
	}
	return c
}

type counting struct {
	codec
	messages, bytes [len(kinds)]prometheus.Counter
}

// Marshal implements encoding.CodecV2.
func (c *counting) Marshal(v any) (mem.BufferSlice, error) {
	b, err := c.codec.Marshal(v)
	if err == nil {
		kind := kindOf(v)
		c.messages[kind].Inc()
		c.bytes[kind].Add(float64(b.Len()))
	}
	return b, err
}

func kindOf(v any) int {
	switch m := v.(type) {
	case *frame:
		switch Kind(m.pieces[0].ReadOnlyData()[0] &^ tagAnswer) {
		case KindHeartbeat:
			return kindHeartbeat
		case KindAppend:
			return kindEntries
		}
	case *shoalpb.LeaseRequest, *shoalpb.LeaseReply:
		return kindLease
	case *shoalpb.AppendRequest, *shoalpb.AppendReply:
		return kindCommands
	case *shoalpb.FeedRequest, *shoalpb.FeedReply:
		return kindQueues
	case *Raw, *shoalpb.ForwardRequest, *shoalpb.ForwardReply: // nothing else is encoded beforehand
		return kindForward
	case *shoalpb.SettleRequest, *shoalpb.SettleReply, *shoalpb.RetainedRequest, *shoalpb.RetainedReply:
		return kindRetained
	case *shoalpb.ProbeRequest, *shoalpb.ProbeReply:
		return kindProbe
	case *shoalpb.TunnelFrame:
		return kindRelayed
	}
	return kindOther
}
