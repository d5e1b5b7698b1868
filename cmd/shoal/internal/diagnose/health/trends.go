package health

import (
	"math"
	"time"
)

// Counters finds the recent losses in a node's counters, which begin at 0. The zero value is ready. It is not safe for
// concurrent use.
type Counters struct{ byReason map[string]series }

// series is the growth of a counter from base to value, without a pause as long as Window.
type series struct {
	base, value uint64
	first, last time.Time
}

// Observe takes the present counts by reason, and returns the losses that are not routine.
func (c *Counters) Observe(counts map[string]uint64, now time.Time) (list []Loss) {
	if c.byReason == nil {
		c.byReason = map[string]series{}
	}
	for _, reason := range sortedKeys(counts) {
		s := c.byReason[reason]
		if counts[reason] > s.value && !isRoutine(reason) {
			if now.Sub(s.last) >= Window {
				s.base, s.first = s.value, now
			}
			s.value, s.last = counts[reason], now
			c.byReason[reason] = s
		}
		if now.Sub(s.last) < Window {
			list = append(list, Loss{Cause: reason, Messages: s.value - s.base, FirstAgo: now.Sub(s.first), LastAgo: now.Sub(s.last)})
		}
	}
	return list
}

const (
	// diskSampleGap is the least time between two samples. maxDiskSamples cover about an hour.
	diskSampleGap  = interval * 9 / 10
	maxDiskSamples = 3*128 + 1
	// diskLookAhead is how many times as far a forecast reaches as its observation: a day after an hour.
	diskLookAhead = 24
)

// DiskTrend forecasts when a disk is full. The zero value is ready. It is not safe for concurrent use.
type DiskTrend struct{ samples []diskSample }

type diskSample struct {
	at   time.Time
	room float64
}

// Observe takes the bytes that may still be written, and returns the time until there are none; 0 if that is far away.
// It looks at periods from a minute to an hour. In each, the slowest third counts, so that one large file is no trend.
func (d *DiskTrend) Observe(room uint64, now time.Time) time.Duration {
	if n := len(d.samples); n == 0 || now.Sub(d.samples[n-1].at) >= diskSampleGap {
		d.samples = append(d.samples[max(n+1-maxDiskSamples, 0):], diskSample{now, float64(room)})
	}
	last := len(d.samples) - 1
	for third := 2; 3*third <= last; third *= 2 {
		perSecond := math.Inf(1)
		for i := last - 3*third; i < last; i += third {
			from, to := d.samples[i], d.samples[i+third]
			perSecond = min(perSecond, (from.room-to.room)/to.at.Sub(from.at).Seconds())
		}
		if float64(room) < perSecond*diskLookAhead*now.Sub(d.samples[last-3*third].at).Seconds() {
			return time.Duration(float64(room) / perSecond * float64(time.Second))
		}
	}
	return 0
}
