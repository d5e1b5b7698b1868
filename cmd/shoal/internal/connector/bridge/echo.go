package bridge

import (
	"hash/maphash"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
)

// seed is for the hashes that stand for topics and payloads in memory.
var seed = maphash.MakeSeed()

// echoes counts the sent messages that a broker without No Local will send back. It forgets a message after at least
// echoTime or maxEchoes others, because the echo may never come. The zero value is empty.
type echoes struct {
	recent, older map[echoKey]int
	rotatedAt     time.Time
}

type echoKey struct{ topic, payload uint64 }

func echoKeyOf(p *packet.Publish) echoKey {
	return echoKey{maphash.Bytes(seed, p.Topic), maphash.Bytes(seed, p.Payload)}
}

func (e *echoes) expect(p *packet.Publish) {
	e.rotate()
	e.recent[echoKeyOf(p)]++
}

// take reports whether p is an expected echo, which is then no longer expected.
func (e *echoes) take(p *packet.Publish) bool {
	if len(e.recent)+len(e.older) == 0 {
		return false
	}
	e.rotate()
	key := echoKeyOf(p)
	for _, counts := range []map[echoKey]int{e.older, e.recent} {
		if counts[key] > 0 {
			if counts[key]--; counts[key] == 0 {
				delete(counts, key)
			}
			return true
		}
	}
	return false
}

func (e *echoes) rotate() {
	age := time.Since(e.rotatedAt)
	if age >= 2*echoTime {
		e.recent = nil
	}
	if age >= echoTime || len(e.recent) >= maxEchoes {
		e.older, e.recent, e.rotatedAt = e.recent, map[echoKey]int{}, time.Now()
	}
}
