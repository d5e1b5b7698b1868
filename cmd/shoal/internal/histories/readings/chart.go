package readings

import (
	"cmp"
	"math"
	"slices"
	"time"
)

const (
	// A topic has up to maxSamples samples, at most one in each step. Its step doubles whenever they are full, so a
	// young topic has a chart at once, and an old one that of about an hour. A slow one reaches back further.
	maxSamples = 32
	minStepUs  = uint64(250 * time.Millisecond / time.Microsecond)
	maxStepUs  = 512 * minStepUs

	chartBytes, trendBytes, sampleBytes = 80 + 8*maxSamples, 32, 4
)

// chart has samples of the values of an entry.
type chart struct {
	samples []uint64 // ascending wall times
	stepUs  uint64
	// trends has the places of entry.values, and may be shorter.
	trends []trend
	filled int // counts the trends that have numbers
}

// trend has the number at each of chart.samples, or NaN. It is relative to base, so that a large counter keeps its last
// digits. numbers is nil until a sample has one.
type trend struct {
	numbers []float32
	base    float64
}

var noNumber = float32(math.NaN())

// newChart begins with the one message that an entry has had.
func newChart(e *entry) *chart {
	c := &chart{samples: append(make([]uint64, 0, maxSamples), e.wallUs), stepUs: minStepUs, trends: make([]trend, len(e.values))}
	for i := range e.values {
		if v := &e.values[i]; v.end == e.end && !math.IsNaN(v.number) {
			c.set(i, 0, v.number, true)
		}
	}
	return c
}

// bytes, move and keep accept a nil chart.
func (c *chart) bytes() int {
	if c == nil {
		return 0
	}
	return chartBytes + trendBytes*cap(c.trends) + sampleBytes*maxSamples*c.filled
}

// move follows a value to a lower place.
func (c *chart) move(from, to int) {
	switch {
	case c == nil || to >= len(c.trends):
	case from < len(c.trends):
		c.trends[to] = c.trends[from]
	default:
		c.trends[to] = trend{}
	}
}

// keep leaves the first n trends.
func (c *chart) keep(n int) {
	if c == nil {
		return
	}
	c.trends, c.filled = slices.Clone(c.trends[:min(n, len(c.trends))]), 0
	for _, t := range c.trends {
		if t.numbers != nil {
			c.filled++
		}
	}
}

func (c *chart) set(place, sample int, number float64, mayGrow bool) {
	if place >= len(c.trends) || c.trends[place].numbers == nil {
		if !mayGrow {
			return
		}
		c.trends = append(c.trends, make([]trend, max(place+1-len(c.trends), 0))...)
		c.trends[place] = trend{slices.Repeat([]float32{noNumber}, maxSamples)[:len(c.samples)], number}
		c.filled++
	}
	if t := &c.trends[place]; math.Abs(number-t.base) <= math.MaxFloat32 {
		t.numbers[sample] = float32(number - t.base)
	}
}

// endsAfter reports whether the chart, going back, will never reach a time.
func (c *chart) endsAfter(wallUs uint64) bool {
	return len(c.samples) == maxSamples && c.stepUs == maxStepUs && wallUs < c.samples[0]
}

// sampleAt is addSample, but also finds a sample with this very time.
func (c *chart) sampleAt(us uint64) int {
	if i, isFound := slices.BinarySearch(c.samples, us); isFound {
		return i
	}
	return c.addSample(us)
}

func (c *chart) wantsSample(wallUs uint64) bool {
	if c.endsAfter(wallUs) {
		return false
	}
	step := wallUs - wallUs%c.stepUs
	i, _ := slices.BinarySearch(c.samples, step)
	return i == len(c.samples) || c.samples[i] >= step+c.stepUs
}

// addSample returns the place of a new sample, or -1 if none is wanted.
func (c *chart) addSample(wallUs uint64) int {
	for c.wantsSample(wallUs) {
		switch {
		case len(c.samples) < maxSamples:
			at, _ := slices.BinarySearch(c.samples, wallUs)
			c.samples = slices.Insert(c.samples, at, wallUs)
			for i := range c.trends {
				if t := &c.trends[i]; t.numbers != nil {
					t.numbers = slices.Insert(t.numbers, at, noNumber)
				}
			}
			return at
		case c.stepUs == maxStepUs:
			c.removeSample(0)
		default:
			c.stepUs *= 2
			for i := len(c.samples) - 1; i > 0; i-- {
				if c.samples[i]/c.stepUs == c.samples[i-1]/c.stepUs {
					c.removeSample(i - 1)
				}
			}
		}
	}
	return -1
}

func (c *chart) removeSample(at int) {
	c.samples = slices.Delete(c.samples, at, at+1)
	for i := range c.trends {
		if t := &c.trends[i]; t.numbers != nil {
			t.numbers = slices.Delete(t.numbers, at, at+1)
		}
	}
}

// line returns the samples of a field and then its latest number, or nil if that makes no line. c may be nil.
func (c *chart) line(f *fact) *Trend {
	if c == nil || f.place >= len(c.trends) || c.trends[f.place].numbers == nil {
		return nil
	}
	t := &c.trends[f.place]
	numbers, first, last := make([]float64, 0, maxSamples+1), uint64(0), uint64(0)
	for i, d := range t.numbers {
		if !math.IsNaN(float64(d)) && c.samples[i] >= f.sinceUs {
			if numbers, last = append(numbers, float64(d)), c.samples[i]; first == 0 {
				first = last
			}
		}
	}
	latestUs := cmp.Or(f.sampleUs, f.wallUs)
	if d := f.number - t.base; latestUs > last && math.Abs(d) <= math.MaxFloat32 {
		numbers = append(numbers, float64(float32(d)))
	}
	if len(numbers) < 2 {
		return nil
	}
	low, high := slices.Min(numbers), slices.Max(numbers)
	line := &Trend{Seconds: (latestUs - min(first, latestUs)) / 1e6, Min: t.base + low, Max: t.base + high, Heights: make([]byte, len(numbers))}
	for i, n := range numbers {
		if line.Heights[i] = 128; high > low {
			line.Heights[i] = byte(math.Round(255 * (n - low) / (high - low)))
		}
	}
	return line
}
