package api

import (
	"slices"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/losses"
)

// withLosses spreads each loss over the samples of its time. For losses up to the first sample, it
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
	for _, e := range events {
		first, _ := slices.BinarySearchFunc(samples, e.From, func(s TrafficSample, t time.Time) int { return s.Time.Compare(t) })
		for i, spread := max(first, 1), uint64(0); i < len(samples) && spread < e.Messages; i++ {
			s := &samples[i]
			part := e.Until(s.Time) - spread
			s.LostMessages, spread = s.LostMessages+part, spread+part
			s.Lost = float64(s.LostMessages) / s.Time.Sub(samples[i-1].Time).Seconds()
		}
	}
	return samples
}
