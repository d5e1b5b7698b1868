package admin

import (
	"slices"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/losses"
)

// withLosses adds each loss to the sample of its time, or to the last one. For losses up to the first sample, it
// puts more samples in front. Both lists are in the order of time.
func withLosses(samples []TrafficSample, events []losses.Event, now time.Time) []TrafficSample {
	if len(events) == 0 {
		return samples
	}
	if len(samples) == 0 {
		samples = []TrafficSample{{Time: now, LossesOnly: true}}
	}
	var earlier []TrafficSample
	for at := samples[0].Time; !at.Before(events[0].Time) || len(earlier)+len(samples) < 2; {
		at = at.Add(-TrafficInterval)
		earlier = append(earlier, TrafficSample{Time: at, LossesOnly: true})
	}
	slices.Reverse(earlier)
	samples = slices.Concat(earlier, samples)
	i := 1
	for _, e := range events {
		for i < len(samples)-1 && samples[i].Time.Before(e.Time) {
			i++
		}
		s := &samples[i]
		s.LostMessages += e.Messages
		s.Lost = float64(s.LostMessages) / s.Time.Sub(samples[i-1].Time).Seconds()
	}
	return samples
}
