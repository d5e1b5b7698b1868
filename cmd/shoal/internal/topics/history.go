package topics

import (
	"sync/atomic"
	"time"

	shoalpb "github.com/shoalmq/shoal/proto"
)

const (
	// maxRecordBytes is how much a history keeps of one message, maxHistoryBytes of all.
	maxRecordBytes  = 256 << 10
	maxHistoryBytes = 1 << 20
	// recordCost is added to the size of each message, so that a history has at most 256.
	recordCost = 4 << 10
	// allowanceBytes is how much publishers copy into a history between two requests, at most twice a second.
	allowanceBytes = maxHistoryBytes / 2
)

// history has the latest messages of a topic that somebody looks at.
type history struct {
	// allowance is what publishers may still copy. Requests renew it.
	allowance atomic.Int64

	readAt, renewedAt time.Time // guarded by Tap.mu

	// The topic's stripe guards the rest. The data of a record never changes.
	records   []record
	bytes     int
	skippedAt time.Duration // the time of the latest message that is not in records
}

func (h *history) hasAllowance() bool { return h.allowance.Load() > 0 }

func (h *history) renew(now time.Time) {
	if h.readAt = now; now.Sub(h.renewedAt) >= time.Second/2 {
		h.renewedAt = now
		h.allowance.Store(allowanceBytes)
	}
}

func (h *history) add(m *shoalpb.Message, at time.Duration) {
	if !h.hasAllowance() {
		h.skippedAt = at
		return
	}
	r := record{data: make([]byte, 0, min(sizeOf(m), maxRecordBytes))}
	r.set(m, at)
	cost := cap(r.data) + recordCost
	h.allowance.Add(-int64(cost))
	for h.bytes += cost; h.bytes > maxHistoryBytes; h.records = h.records[1:] {
		h.bytes -= cap(h.records[0].data) + recordCost
		h.skippedAt = max(h.skippedAt, h.records[0].at)
		h.records[0] = record{}
	}
	h.records = append(h.records, r)
}
