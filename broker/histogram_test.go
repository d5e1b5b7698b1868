package broker

import (
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
)

// readHistogram returns a histogram as Prometheus gets it.
func readHistogram(t *testing.T, m prometheus.Metric) *dto.Histogram {
	t.Helper()
	var d dto.Metric
	if err := m.Write(&d); err != nil {
		t.Fatal(err)
	}
	return d.Histogram
}

// TestHistogramBuckets: a value is in the buckets whose bound is not below it.
func TestHistogramBuckets(t *testing.T) {
	desc := prometheus.NewDesc("x", "", nil, nil)
	var sizes sizeHistogram
	for _, n := range []int{0, 1, 64, 65, 256, 257, 1024, 1 << 24, 1<<24 + 1, 1 << 28} {
		before := readHistogram(t, sizes.Collect(desc))
		sizes.Observe(n)
		now := readHistogram(t, sizes.Collect(desc))
		for i, b := range now.Bucket {
			if counted := b.GetCumulativeCount() > before.Bucket[i].GetCumulativeCount(); counted != (float64(n) <= b.GetUpperBound()) {
				t.Errorf("%d is in the bucket up to %v: %t", n, b.GetUpperBound(), counted)
			}
		}
		if now.GetSampleCount() != before.GetSampleCount()+1 || now.GetSampleSum() != before.GetSampleSum()+float64(n) {
			t.Errorf("%d makes %v of %v", n, now, before)
		}
	}
	var durations durationHistogram
	for _, d := range []time.Duration{0, time.Millisecond, time.Millisecond + 1, 10 * time.Second, time.Hour} {
		before := readHistogram(t, durations.Collect(desc))
		durations.Observe(d)
		for i, b := range readHistogram(t, durations.Collect(desc)).Bucket {
			if counted := b.GetCumulativeCount() > before.Bucket[i].GetCumulativeCount(); counted != (d.Seconds() <= b.GetUpperBound()) {
				t.Errorf("%v is in the bucket up to %v: %t", d, b.GetUpperBound(), counted)
			}
		}
	}
}

func TestHistogramAbove(t *testing.T) {
	const ms = time.Millisecond
	var d durationHistogram
	for _, took := range []time.Duration{0, 25 * ms, 26 * ms, 60 * ms, time.Hour} {
		d.Observe(took)
	}
	for least, want := range map[time.Duration]uint64{ms: 4, 25 * ms: 3, 30 * ms: 2, 10 * time.Second: 1} {
		if got := d.Above(least); got != want {
			t.Errorf("%d are above %v, want %d", got, least, want)
		}
	}
}

func BenchmarkHistogramObserve(b *testing.B) {
	b.Run("durations", func(b *testing.B) {
		var d durationHistogram
		for i := range b.N {
			d.Observe(time.Duration(i))
		}
	})
	b.Run("sizes", func(b *testing.B) {
		var s sizeHistogram
		for i := range b.N {
			s.Observe(i & 4095)
		}
	})
	b.Run("clock", func(b *testing.B) {
		start, sum := time.Now(), time.Duration(0)
		for range b.N {
			sum += time.Since(start)
		}
		_ = sum
	})
	b.Run("time.Now", func(b *testing.B) {
		for range b.N {
			_ = time.Now()
		}
	})
}
