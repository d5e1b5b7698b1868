package leader

import (
	"slices"
	"time"
)

const (
	// A sumTrend keeps maxRises, but of those older than maxRiseAge only as many as make minRises.
	minRises, maxRises = 4, 32
	maxRiseAge         = 10 * time.Minute
	// floodRises is how many measurements in a row must rise to count as a flood.
	floodRises = 3
)

// sumTrend follows what many queues take together. Devices get their messages in waves, and some are always reading. So it averages
// over many rises, whatever their distance, and ignores small falls. The zero value has seen no measurement.
type sumTrend struct {
	at          time.Time
	value, peak float64
	rises       []rise
}

// rise is a measurement above all earlier ones. It began at the previous measurement.
type rise struct {
	from, to  time.Time
	base, top float64
}

func (t *sumTrend) restart(value uint64, now time.Time) {
	*t = sumTrend{at: now, value: float64(value), peak: float64(value)}
}

func (t *sumTrend) add(measured uint64, now time.Time) {
	value := float64(measured)
	switch {
	case t.at.IsZero(), value < t.peak && (len(t.rises) == 0 || t.peak-value > (t.peak-t.rises[0].base)/8):
		t.restart(measured, now)
	case value > t.peak:
		t.rises, t.peak = append(t.rises, rise{t.at, now, t.peak, value}), value
	}
	t.at, t.value = now, value
	for len(t.rises) > maxRises || len(t.rises) > minRises && now.Sub(t.rises[0].to) > maxRiseAge {
		t.rises = slices.Delete(t.rises, 0, 1)
	}
}

// perSecond returns the growth. It is 0 after a single rise, and after a pause twice as long as any before.
func (t *sumTrend) perSecond() float64 {
	if len(t.rises) < 2 {
		return 0
	}
	first, last := t.rises[0], t.rises[len(t.rises)-1]
	var longest time.Duration
	flood, inRow := last.perSecond(), 1
	for i := len(t.rises) - 1; i > 0; i-- {
		before := t.rises[i-1]
		longest = max(longest, t.rises[i].to.Sub(before.to))
		if inRow < floodRises && inRow == len(t.rises)-i && before.to.Equal(t.rises[i].from) {
			flood, inRow = min(flood, before.perSecond()), inRow+1
		}
	}
	if t.at.Sub(last.to) > 2*longest {
		return 0
	}
	// Each rise stands for the pause before it. That of the first is not known.
	mean := (last.top - first.top) / last.to.Sub(first.to).Seconds()
	if inRow == floodRises && t.at.Equal(last.to) {
		return max(mean, flood)
	}
	return mean
}

func (r rise) perSecond() float64 { return (r.top - r.base) / r.to.Sub(r.from).Seconds() }

// timeLeft returns when room is used up, 0 if that is far away.
func (t *sumTrend) timeLeft(room uint64) time.Duration {
	perSecond := t.perSecond()
	if float64(room) >= perSecond*forecastHorizon.Seconds() {
		return 0
	}
	return time.Duration(float64(room) / perSecond * float64(time.Second))
}
