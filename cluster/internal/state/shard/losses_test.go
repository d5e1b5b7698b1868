package shard

import (
	"testing"

	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/logformat"
)

// TestLossHistoryIsBounded: it has the last hour, whatever the wall clocks of the leaders do.
func TestLossHistoryIsBounded(t *testing.T) {
	m := New(testConfig())
	m.setFormat(logformat.FormatFlow)
	loseAt := func(second uint64) {
		m.now.WallUs = second * 1e6
		m.loseOne("", loss.NoMember)
		m.loseOne("", loss.Expired)
		m.recordLosses()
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
	m.setFormat(logformat.FormatLosses)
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
