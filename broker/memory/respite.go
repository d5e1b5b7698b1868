package memory

import (
	"runtime"
	"runtime/debug"
	gauges "runtime/metrics"
	"sync"
	"time"
)

const (
	// respiteTime is how long a garbage collection is put off at most. By then a dead node is fenced, and
	// what has waited for that is done.
	respiteTime = 5 * time.Second
	// respiteBytes is how much more garbage may gather meanwhile, or an eighth of the limit if that is less.
	respiteBytes = 256 << 20
	// leastLive is the runtime's smallest heap, to which GOGC applies as to live objects.
	leastLive = 4 << 20
)

// PutOffCollection asks that the next garbage collection come some seconds later, if there is plenty of memory.
// It is for the moment when a dead node's clients arrive. Then all nodes would collect at the same time, while their
// processors are busy, and goroutines that carry messages would have to help.
func (m *Watch) PutOffCollection() { m.putOff.Store(true) }

// respite is the time for which a garbage collection is put off. It ends with that collection. The zero value is none.
type respite struct {
	ends   time.Time
	cycles uint64 // garbage collections before it
}

// usualPercent is GOGC, below 0 if that is off.
var usualPercent = sync.OnceValue(func() int {
	sample := []gauges.Sample{{Name: "/gc/gogc:percent"}}
	gauges.Read(sample)
	return int(int32(sample[0].Value.Uint64()))
})

// look begins or ends the respite. Memory in use is known only after a collection. So none begins if a level
// could be reached before its end.
func (r *respite) look(now time.Time, asked bool, used, limit, cycles uint64) {
	switch on := !r.ends.IsZero(); {
	case !on && asked && used < limit/4 && usualPercent() > 0:
		*r = respite{now.Add(respiteTime), cycles}
		debug.SetGCPercent(usualPercent() + int(100*min(respiteBytes, limit/8)/max(used, leastLive)))
	case on && cycles != r.cycles:
		r.end()
	case on && now.After(r.ends):
		// With the usual GOGC the collection would be overdue, and every allocation would wait for it.
		r.ends = now.Add(respiteTime)
		go runtime.GC()
	}
}

func (r *respite) end() {
	if !r.ends.IsZero() {
		*r = respite{}
		debug.SetGCPercent(usualPercent())
	}
}
