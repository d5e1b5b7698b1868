package kafka

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
)

const (
	// fetchWait bounds the wait of one fetch, so that a takeover is quick.
	fetchWait = 100 * time.Millisecond
	// recentOffsets is how far back a writer looks for its position before it reads the whole topic.
	recentOffsets = 2000
)

// positionKey includes the incarnation, so that a writer of an earlier one cannot replace the position.
func positionKey(from target.Source) string {
	return fmt.Sprintf("%s/%s/%x", from.Cluster, from.Connector, from.Incarnation)
}

func (k *cluster) positionRecord(from target.Source, seq uint64) *kgo.Record {
	return &kgo.Record{Topic: k.Config.PositionTopic, Key: []byte(positionKey(from)), Value: strconv.AppendUint(nil, seq, 10)}
}

// takeOver fences the former writer, and returns the position that it has left.
//
// It commits a marker, and reads until it sees that marker. A read up to the end that a broker reports
// could miss the position: another connector's open transaction hides all that follows it, and a
// deposed leader reports an old end.
func (k *cluster) takeOver(ctx context.Context, p *producer, from target.Source) (uint64, error) {
	if err := preparePositionTopic(ctx, p.client, k.Config.PositionTopic, false); err != nil {
		return 0, err
	}
	if err := p.fence(ctx, from); err != nil {
		return 0, err
	}
	marker := &kgo.Record{Topic: k.Config.PositionTopic, Key: []byte(from.Cluster + "/" + from.Connector), Value: []byte("opened")}
	if err := p.commit(ctx, marker); err != nil {
		return 0, err
	}
	start := max(0, marker.Offset-recentOffsets)
	position, err := k.readPosition(ctx, from, start, marker.Offset)
	if err == nil && position == 0 && start > 0 {
		position, err = k.readPosition(ctx, from, 0, marker.Offset)
	}
	if err != nil {
		return 0, fmt.Errorf("read the position in topic %q: %w", k.Config.PositionTopic, err)
	}
	return position, nil
}

// readPosition returns the last committed position between two offsets, or 0.
func (k *cluster) readPosition(ctx context.Context, from target.Source, start, end int64) (position uint64, err error) {
	client, err := k.connect(ctx,
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{k.Config.PositionTopic: {0: kgo.NewOffset().At(start)}}),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.FetchMaxWait(fetchWait),
		kgo.DisableFetchSessions())
	if err != nil {
		return 0, err
	}
	defer client.Close()
	for key := positionKey(from); ; {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return 0, err
		}
		for r := range fetches.RecordsAll() {
			if string(r.Key) == key {
				if position, err = strconv.ParseUint(string(r.Value), 10, 64); err != nil && r.Value != nil {
					return 0, fmt.Errorf("the record at offset %d is not a number", r.Offset)
				}
			}
			if r.Offset >= end {
				return position, nil
			}
		}
	}
}
