package peers

import (
	"context"
	"strconv"

	"google.golang.org/grpc/metadata"
)

// When a link is cut, a node abandons its stream and opens another one through a relay. What it
// sent on the first stream, even the opening, may still arrive when the link is back. Numbered
// messages are then recognised as repeats, but QoS 0 messages would arrive after newer ones. So the
// streams that carry QoS 0 are numbered, and a receiver ignores a stream once it has seen a later
// one.

// numberKey is the metadata key of that number.
const numberKey = "shoal-stream"

// Numbered returns the context for a new stream, with a higher number than all that this node has opened since its start.
func (p *Peers) Numbered(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, numberKey, strconv.FormatUint(p.streams.Add(1), 10))
}

// StreamNumber is the number of a stream from another node; 0 for local streams.
type StreamNumber uint64

// NumberOf returns the number of the stream with this context.
func NumberOf(ctx context.Context) StreamNumber {
	if v := metadata.ValueFromIncomingContext(ctx, numberKey); len(v) == 1 {
		n, _ := strconv.ParseUint(v[0], 10, 64) // 0 if it is none
		return StreamNumber(n)
	}
	return 0
}

// Advance raises latest, the highest number heard from one process, to n. It returns false if the stream n is outdated.
func (latest *StreamNumber) Advance(n StreamNumber) (current bool) {
	*latest = max(*latest, n)
	return n == 0 || n == *latest
}
