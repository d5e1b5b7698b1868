//go:build linux

package load

import (
	"math/rand/v2"
	"sync"
)

// sampleBytes is more than a broker compresses at once, so it finds no repetition that real readings would lack.
const sampleBytes = 16 << 20

// sampleReadings are readings of JSON, one after the other.
var sampleReadings = sync.OnceValue(func() (text []byte) {
	for n := uint32(0); len(text) < sampleBytes; n++ {
		text = append(text, encodeReading(rand.N(1000), n/1000)...)
	}
	return text
})

// filler fills payloads with text that is as hard to compress as readings are. The zero value is ready.
type filler struct{ rest []byte }

func (f *filler) fill(payload []byte) {
	for len(payload) > 0 {
		if len(f.rest) == 0 {
			f.rest = sampleReadings()
		}
		n := copy(payload, f.rest)
		payload, f.rest = payload[n:], f.rest[n:]
	}
}
