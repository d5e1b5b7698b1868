package shard

import (
	"testing"

	"github.com/shoalmq/shoal/cluster/stream"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestLossHistoryIsBounded: it has the last hour, whatever the wall clocks of the leaders do.
func TestLossHistoryIsBounded(t *testing.T) {
	m := &machine{format: stream.FormatFlow, counters: &shoalpb.ShardCounters{}}
	loseAt := func(second uint64) {
		before := m.lossCounts()
		m.wallUs = second * 1e6
		m.counters.Denied++
		m.counters.Expired++
		m.recordLosses(before)
	}
	expect := func(rows int, messages uint64) {
		t.Helper()
		sum := uint64(0)
		for _, row := range m.LossHistory() {
			sum += row.Messages
		}
		if len(m.lossHistory) != rows || sum != messages {
			t.Fatalf("%d rows with %d messages, want %d with %d", len(m.lossHistory), sum, rows, messages)
		}
	}
	loseAt(0)
	expect(0, 0)
	m.setFormat(stream.FormatLosses)
	for second := range uint64(7201) {
		loseAt(second)
	}
	expect(2*361, 2*3601)
	for range 100 {
		loseAt(7200)
		loseAt(7100)
	}
	expect(2*351, 2*3801)
}
