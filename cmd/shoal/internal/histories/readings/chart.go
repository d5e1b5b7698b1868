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

	// A silence is longer than so many usual pauses, or steps.
	silentPauses, silentSteps = 10, 4
	minSilenceUs              = uint64(10 * time.Second / time.Microsecond)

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

// trend has the number at each of chart.samples, or noNumber, or fault. It is relative to base, so that a large counter
// keeps its last digits. numbers is nil until a sample has one.
type trend struct {
	numbers []float32
	base    float64
}

// A sample has noNumber if it lacks the field, and fault if that is something else than a number.
var noNumber, fault = float32(math.NaN()), float32(math.Inf(1))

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

// has reports whether a value has had a number in a sample. It accepts a nil chart.
func (c *chart) has(place int) bool {
	return c != nil && place < len(c.trends) && c.trends[place].numbers != nil
}

// set takes NaN for a value that is no number.
func (c *chart) set(place, sample int, number float64, mayGrow bool) {
	if !c.has(place) {
		if !mayGrow || math.IsNaN(number) {
			return
		}
		c.trends = append(c.trends, make([]trend, max(place+1-len(c.trends), 0))...)
		c.trends[place] = trend{slices.Repeat([]float32{noNumber}, maxSamples)[:len(c.samples)], number}
		c.filled++
	}
	if t := &c.trends[place]; math.IsNaN(number) {
		t.numbers[sample] = fault
	} else if math.Abs(number-t.base) <= math.MaxFloat32 {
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
	if !c.has(f.place) {
		return nil
	}
	t := &c.trends[f.place]
	numbers, times, breaks := make([]float64, 0, maxSamples+1), make([]uint64, 0, maxSamples+1), []int(nil)
	for i, d := range t.numbers {
		switch {
		case math.IsNaN(float64(d)) || c.samples[i] < f.sinceUs:
		case d == fault:
			breaks = append(breaks, len(numbers))
		default:
			numbers, times = append(numbers, float64(d)), append(times, c.samples[i])
		}
	}
	latestUs := cmp.Or(f.sampleUs, f.wallUs)
	if d := f.number - t.base; len(times) > 0 && latestUs > times[len(times)-1] && math.Abs(d) <= math.MaxFloat32 {
		numbers, times = append(numbers, float64(float32(d))), append(times, latestUs)
	}
	if len(numbers) < 2 {
		return nil
	}
	low, high := slices.Min(numbers), slices.Max(numbers)
	line := &Trend{Seconds: (latestUs - min(times[0], latestUs)) / 1e6, Min: t.base + low, Max: t.base + high, Heights: make([]byte, len(numbers))}
	for i, n := range numbers {
		if line.Heights[i] = 128; high > low {
			line.Heights[i] = byte(math.Round(255 * (n - low) / (high - low)))
		}
	}
	breaks = slices.DeleteFunc(append(breaks, c.silences(times)...), func(i int) bool { return i == 0 || i == len(numbers) })
	slices.Sort(breaks)
	line.Breaks = slices.Compact(breaks)
	return line
}

// silences returns the places of the times that end a silence. There are at least two times.
func (c *chart) silences(times []uint64) (places []int) {
	pauses := make([]uint64, len(times)-1)
	for i := range pauses {
		pauses[i] = times[i+1] - times[i]
	}
	usual := slices.Sorted(slices.Values(pauses))[(len(pauses)-1)/2]
	longest := silentPauses * usual
	if 2*usual <= 3*c.stepUs { // the samples are thinned, so the device's own pause may be far shorter
		longest = silentSteps * c.stepUs
	}
	for i, pause := range pauses {
		if pause > max(longest, minSilenceUs) {
			places = append(places, i+1)
		}
	}
	return places
}
