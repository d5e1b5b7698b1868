package broker

import (
	"math/bits"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// This file has histograms that cost two atomic additions for each value.

// durationHistogram counts how long something took. The zero value is ready to use. It is safe for
// concurrent use.
type durationHistogram struct {
	buckets [len(durationBounds) + 1]atomic.Uint64
	sum     atomic.Int64 // nanoseconds
}

// durationBounds are the upper bounds of the buckets: from a fast commit to the time after
// which clients give up.
var durationBounds = [...]time.Duration{
	time.Millisecond, 2 * time.Millisecond, 5 * time.Millisecond, 10 * time.Millisecond, 25 * time.Millisecond,
	50 * time.Millisecond, 100 * time.Millisecond, 250 * time.Millisecond, 500 * time.Millisecond,
	time.Second, 2500 * time.Millisecond, 5 * time.Second, 10 * time.Second,
}

// Observe counts one duration.
func (d *durationHistogram) Observe(took time.Duration) { d.ObserveAll(1, took) }

// ObserveAll counts n equal durations.
func (d *durationHistogram) ObserveAll(n int, took time.Duration) {
	i := 0
	for i < len(durationBounds) && took > durationBounds[i] {
		i++
	}
	d.buckets[i].Add(uint64(n))
	d.sum.Add(int64(n) * int64(took))
}

// Above returns how many durations were longer than least. That is exact if least is the bound of a bucket.
// Otherwise those up to the next bound are left out.
func (d *durationHistogram) Above(least time.Duration) (n uint64) {
	for i, bound := range durationBounds {
		if bound >= least {
			n += d.buckets[i+1].Load()
		}
	}
	return n
}

// Collect returns the histogram in seconds, as Prometheus expects it.
func (d *durationHistogram) Collect(desc *prometheus.Desc, labels ...string) prometheus.Metric {
	return collectBuckets(desc, d.buckets[:], func(i int) float64 { return durationBounds[i].Seconds() }, time.Duration(d.sum.Load()).Seconds(), labels)
}

// sizeHistogram counts sizes in bytes. The zero value is ready to use. It is safe for concurrent use.
type sizeHistogram struct {
	buckets [sizeBounds + 1]atomic.Uint64
	sum     atomic.Uint64
}

// The upper bounds of the buckets are 64 bytes and its multiples by powers of four, up to 16
// MiB.
const (
	smallestBits = 6
	sizeBounds   = 10
)

// Observe counts one size, which is not negative.
func (s *sizeHistogram) Observe(bytes int) {
	i := 0
	if bytes > 1<<smallestBits {
		i = min((bits.Len(uint(bytes-1))-smallestBits+1)/2, sizeBounds)
	}
	s.buckets[i].Add(1)
	s.sum.Add(uint64(bytes))
}

// Count returns how many sizes were observed.
func (s *sizeHistogram) Count() (n uint64) {
	for i := range s.buckets {
		n += s.buckets[i].Load()
	}
	return n
}

// Collect returns the histogram as Prometheus expects it.
func (s *sizeHistogram) Collect(desc *prometheus.Desc, labels ...string) prometheus.Metric {
	return collectBuckets(desc, s.buckets[:], func(i int) float64 { return float64(int(1) << (smallestBits + 2*i)) }, float64(s.sum.Load()), labels)
}

// collectBuckets returns a histogram. The last bucket has no upper bound.
func collectBuckets(desc *prometheus.Desc, buckets []atomic.Uint64, bound func(i int) float64, sum float64, labels []string) prometheus.Metric {
	last := len(buckets) - 1
	upTo := make(map[float64]uint64, last)
	count := uint64(0)
	for i := range last {
		count += buckets[i].Load()
		upTo[bound(i)] = count
	}
	return prometheus.MustNewConstHistogram(desc, count+buckets[last].Load(), sum, upTo, labels...)
}
