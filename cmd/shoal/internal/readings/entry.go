package readings

import (
	"math"
	"slices"
	"strings"
	"time"
)

const (
	// A topic has up to maxSamples samples, at most one in each step. Its step doubles whenever they are full, so a
	// young topic has a chart at once, and an old one that of about an hour. A slow one reaches back further.
	maxSamples = 32
	minStepUs  = uint64(250 * time.Millisecond / time.Microsecond)
	maxStepUs  = 512 * minStepUs
	// fieldLifeUs is how long a field outlasts its last message, if later ones lack it.
	fieldLifeUs = uint64(time.Hour / time.Microsecond)

	// About what these take, without their texts.
	entryBytes, valueBytes, sampleBytes = 200, 80, 4
)

// entry is what an index knows of a topic. Messages may be added in any order, and more than once.
type entry struct {
	topic string
	// These describe the last message.
	publisher      string
	offset, wallUs uint64
	isCut          bool // it has fields for which there was no room

	values []value
	// oldest is the lowest offset of the values. It is below offset if the topic's messages differ in their fields.
	oldest uint64
	// samples are ascending wall times. It is nil if there was no memory for a chart.
	samples []uint64
	stepUs  uint64
}

// value is the latest one of a field.
type value struct {
	field
	offset, wallUs uint64
	// trend has the number at each of entry.samples, or NaN. It is relative to base, so that a large counter keeps its
	// last digits. It is nil until a sample has a number.
	trend []float32
	base  float64
}

func (e *entry) bytes() int {
	n := entryBytes + len(e.topic) + len(e.publisher) + 8*cap(e.samples) + valueBytes*cap(e.values)
	for i := range e.values {
		v := &e.values[i]
		n += len(v.name) + len(v.text) + sampleBytes*cap(v.trend)
	}
	return n
}

// wants reports whether adding a message may change the entry.
func (e *entry) wants(offset, wallUs uint64) bool {
	return offset > e.oldest && offset != e.offset || e.wantsSample(wallUs)
}

func (e *entry) wantsSample(wallUs uint64) bool {
	if e.samples == nil || len(e.samples) == maxSamples && e.stepUs == maxStepUs && wallUs < e.samples[0] {
		return false
	}
	step := wallUs - wallUs%e.stepUs
	i, _ := slices.BinarySearch(e.samples, step)
	return i == len(e.samples) || e.samples[i] >= step+e.stepUs
}

// add takes a message. Without hasRoom it adds no field.
func (e *entry) add(offset, wallUs uint64, publisher string, fields []field, hasRoom bool) {
	isLast := offset >= e.offset
	if isLast {
		if e.offset, e.wallUs, e.isCut = offset, wallUs, false; e.publisher != publisher {
			e.publisher = strings.Clone(publisher)
		}
	}
	sample := e.addSample(wallUs)
	if e.values == nil {
		e.values = make([]value, 0, min(len(fields), maxFields))
	}
	for i, f := range fields {
		if i >= len(e.values) || e.values[i].name != f.name {
			i = slices.IndexFunc(e.values, func(v value) bool { return v.name == f.name })
		}
		if i < 0 && hasRoom && len(e.values) < maxFields && wallUs+fieldLifeUs > e.wallUs {
			i, e.values = len(e.values), append(e.values, value{field: field{name: strings.Clone(f.name)}})
		}
		if i >= 0 {
			e.values[i].set(f, offset, wallUs)
		} else if isLast {
			e.isCut = true
		}
		if i >= 0 && sample >= 0 && !math.IsNaN(f.number) && (hasRoom || e.values[i].trend != nil) {
			e.values[i].setSample(sample, len(e.samples), f.number)
		}
	}
	e.values = slices.DeleteFunc(e.values, func(v value) bool { return v.wallUs+fieldLifeUs <= e.wallUs })
	e.oldest = e.offset
	for i := range e.values {
		e.oldest = min(e.oldest, e.values[i].offset)
	}
}

func (v *value) set(f field, offset, wallUs uint64) {
	if offset < v.offset {
		return
	}
	if v.offset, v.wallUs, v.number = offset, wallUs, f.number; v.text != f.text {
		v.text = strings.Clone(f.text)
	}
}

var noNumber = float32(math.NaN())

func (v *value) setSample(i, count int, number float64) {
	if v.trend == nil {
		v.trend, v.base = slices.Repeat([]float32{noNumber}, maxSamples)[:count], number
	}
	if d := number - v.base; math.Abs(d) <= math.MaxFloat32 {
		v.trend[i] = float32(d)
	}
}

// addSample returns the place of a new sample, or -1 if none is wanted.
func (e *entry) addSample(wallUs uint64) int {
	for e.wantsSample(wallUs) {
		switch {
		case len(e.samples) < maxSamples:
			at, _ := slices.BinarySearch(e.samples, wallUs)
			e.samples = slices.Insert(e.samples, at, wallUs)
			for i := range e.values {
				if v := &e.values[i]; v.trend != nil {
					v.trend = slices.Insert(v.trend, at, noNumber)
				}
			}
			return at
		case e.stepUs == maxStepUs:
			e.removeSample(0)
		default:
			e.stepUs *= 2
			for i := len(e.samples) - 1; i > 0; i-- {
				if e.samples[i]/e.stepUs == e.samples[i-1]/e.stepUs {
					e.removeSample(i - 1)
				}
			}
		}
	}
	return -1
}

func (e *entry) removeSample(at int) {
	e.samples = slices.Delete(e.samples, at, at+1)
	for i := range e.values {
		if v := &e.values[i]; v.trend != nil {
			v.trend = slices.Delete(v.trend, at, at+1)
		}
	}
}

// find returns nil if the topic has no such field.
func (e *entry) find(name string) *value {
	for i := range e.values {
		if e.values[i].name == name {
			return &e.values[i]
		}
	}
	return nil
}

// chart returns the samples of a value and then its latest number, or nil if that makes no line.
func (e *entry) chart(v *value) *Trend {
	numbers, first, last := make([]float64, 0, maxSamples+1), uint64(0), uint64(0)
	for i, d := range v.trend {
		if !math.IsNaN(float64(d)) {
			if numbers, last = append(numbers, float64(d)), e.samples[i]; first == 0 {
				first = last
			}
		}
	}
	if d := v.number - v.base; v.wallUs > last && math.Abs(d) <= math.MaxFloat32 {
		numbers = append(numbers, float64(float32(d)))
	}
	if len(numbers) < 2 {
		return nil
	}
	low, high := slices.Min(numbers), slices.Max(numbers)
	t := &Trend{Seconds: (v.wallUs - min(first, v.wallUs)) / 1e6, Min: v.base + low, Max: v.base + high, Heights: make([]byte, len(numbers))}
	for i, n := range numbers {
		if t.Heights[i] = 128; high > low {
			t.Heights[i] = byte(math.Round(255 * (n - low) / (high - low)))
		}
	}
	return t
}
