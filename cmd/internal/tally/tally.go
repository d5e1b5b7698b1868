// Package tally counts what a benchmark observes: which messages have arrived, and how late.
// "shoal bench" and cmd/bench both use it, so their figures mean the same.
package tally

import (
	"math/bits"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// Messages is a set of messages of one publisher, by their numbers. The zero value is empty.
// It is not safe for concurrent use.
type Messages struct {
	words []uint64 // a bit for each number
	count int
}

// Add adds a message. It returns false for a duplicate.
func (s *Messages) Add(number uint32) (isNew bool) {
	word, bit := int(number/64), uint64(1)<<(number%64)
	if more := word + 1 - len(s.words); more > 0 {
		s.words = append(s.words, make([]uint64, more)...)
	}
	if s.words[word]&bit != 0 {
		return false
	}
	s.words[word] |= bit
	s.count++
	return true
}

// Len returns the number of distinct messages.
func (s *Messages) Len() int { return s.count }

// Missing returns how many of the expected messages are not in s.
func (s *Messages) Missing(expected *Messages) (n int) {
	for i, word := range expected.words {
		if i < len(s.words) {
			word &^= s.words[i]
		}
		n += bits.OnesCount64(word)
	}
	return n
}

// maxLatency is recorded in place of any longer latency.
const maxLatency = time.Hour

// Latencies is a histogram of times, with three significant digits. The zero value is empty.
// It is safe for concurrent use.
type Latencies struct {
	mu     sync.Mutex
	values *hdrhistogram.Histogram // times in microseconds; nil if there are none
}

// Add records one latency.
func (l *Latencies) Add(d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.values == nil {
		l.values = hdrhistogram.New(1, maxLatency.Microseconds(), 3)
	}
	_ = l.values.RecordValue(min(max(d, 0), maxLatency).Microseconds()) // within its range
}

// Percentiles are latencies in milliseconds.
type Percentiles struct {
	P50  float64 `json:"p50"`
	P90  float64 `json:"p90"`
	P99  float64 `json:"p99"`
	P999 float64 `json:"p99.9"`
	Max  float64 `json:"max"`
}

// Percentiles returns nil if nothing was recorded.
func (l *Latencies) Percentiles() *Percentiles {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.values == nil {
		return nil
	}
	at := func(p float64) float64 { return float64(l.values.ValueAtPercentile(p)) / 1000 }
	return &Percentiles{at(50), at(90), at(99), at(99.9), at(100)}
}
