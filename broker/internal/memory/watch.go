package memory

import (
	"cmp"
	"log/slog"
	"runtime"
	"runtime/debug"
	gauges "runtime/metrics"
	"slices"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/lockorder"
)

const (
	// tick is how often memory is measured (≈ 1 µs). At full speed the node receives some ten
	// MiB between two measurements.
	tick = 100 * time.Millisecond
	// quietTick replaces tick while the process allocates little. It equals the heartbeat interval of
	// a cluster. Waking an idle process only for a measurement costs much more than the measurement.
	quietTick = 150 * time.Millisecond
	// pauseTicks is the number of ticks for which a publisher is paused while memory is short. After that
	// it may send transport.ChunkBytes again.
	pauseTicks = 5
	// collectAfter is the longest time without a garbage collection while memory is short. After it
	// one is started: only a collection shows that memory is free again, and a node that refuses
	// clients may allocate too little to cause one for two minutes.
	collectAfter = 2 * time.Second
	// shedInterval is the time between two rounds of closing clients. It is long enough for a
	// garbage collection to show how much memory the last round has freed.
	shedInterval = time.Second
	// Patience is how long new clients may be refused before the slowest clients are closed.
	// It is longer than a burst.
	Patience = 10 * time.Second
	// Worth is the smallest amount of memory for which a client is closed. It is more than
	// any idle connection holds.
	Worth = 32 << 10
	// connectionWeight is the factor for the memory of connections in pressureBytes.
	connectionWeight = 3
	// hysteresis is how far memory must drop below the threshold of a level before the level ends, as a
	// fraction of the limit.
	hysteresis = .04
)

// The levels of memory shortage. Each one includes the measures of the levels before it.
const (
	// Enough: there are no restrictions.
	Enough int32 = iota
	// RefuseConnects: CONNECT is refused with 0x89. Connected clients are more important than
	// new ones.
	RefuseConnects
	// PausePublishers: the broker reads from clients that publish with QoS ≥ 1 only in small
	// portions, so that their own queues grow instead of the broker's memory. It does not
	// stop reading for long, because their acknowledgements free memory.
	PausePublishers
	// DropQoS0: a QoS 0 message is dropped for a client that has not read all its earlier
	// output.
	DropQoS0
	// CloseHeaviest: the clients that hold most memory, according to the Ledger, are closed
	// with 0x97, until enough would be free. This also happens if a lower level lasts too
	// long.
	CloseHeaviest
)

var levelNames = [...]string{"enough", "refuse_connects", "pause_publishers", "drop_qos0", "close_slowest"}

// thresholds are the fractions of the limit at which the levels begin. A level ends when memory is
// below its threshold minus hysteresis. The garbage collector needs the memory above the last
// threshold: near the limit it would use all processors.
//
// The levels free memory by closing connections. Memory that does not depend on connections, such
// as durable sessions, must not make the node refuse clients for ever: see pressureBytes.
var thresholds = [...]float64{0, .70, .78, .84, .90}

// Config configures a Watch.
type Config struct {
	// Limit is how many bytes the process may use; 0 means that nothing is watched.
	Limit int64
	// Used returns the bytes of memory in use, the bytes of these that connections hold, and
	// the number of garbage collections so far: after a collection the measure is exact. nil
	// measures this process and uses Ledger.
	Used   func() (bytes, held, cycles uint64)
	Ledger *Ledger
	Log    *slog.Logger
	// Clients returns the clients that are connected now.
	Clients func() []Client
	// Scarce is called regularly and says whether memory is short, no matter what uses it.
	Scarce func(bool)
	// DropCaches is called while memory is short.
	DropCaches func()
	// Rest is called when a burst of work is over, to free memory that only a busy process needs.
	Rest func()
}

// Client is a client whose connection holds memory.
type Client interface {
	// Frees estimates how many bytes closing its connection would free.
	Frees(now time.Time) int
	// Shed closes the connection because it holds this many bytes.
	Shed(bytes int)
}

// Paused is a connection that is not read because memory is short.
type Paused interface{ ReadOn() }

// Watch watches how much memory the process uses, and decides what to do when it is short.
// Its methods may be called from any goroutine, except Run.
type Watch struct {
	config Config
	// Pauses counts how often publishers were paused, Closed the clients that were closed.
	Pauses, Closed atomic.Uint64

	limit atomic.Int64
	level atomic.Int32
	last  atomic.Uint64 // bytes in use at the last measurement
	// scarce: memory is short, no matter what uses it. Nothing may be added that outlives its
	// connection.
	scarce atomic.Bool

	mu     lockorder.Mutex[Watch]
	paused []Paused

	state state // used only by the goroutine in Run
}

// state is what Run keeps from one measurement to the next.
type state struct {
	cycles     uint64    // garbage collections at the last measurement
	lastGC     time.Time // when cycles last changed
	lastShed   time.Time // when clients were last closed
	lastEnough time.Time // the last measurement with enough memory
}

// New returns a Watch that does nothing until Run.
func New(c Config) *Watch {
	now := time.Now()
	m := &Watch{config: c, state: state{lastGC: now, lastEnough: now}}
	m.limit.Store(c.Limit)
	if m.config.Used == nil {
		process := newUsageReader()
		m.config.Used = func() (bytes, held, cycles uint64) {
			bytes, cycles = process()
			return bytes, uint64(max(c.Ledger.Sum(), 0)), cycles
		}
	}
	return m
}

// Limit returns how many bytes the process may use, 0 for no limit.
func (m *Watch) Limit() uint64 { return uint64(max(m.limit.Load(), 0)) }

// SetLimit replaces Config.Limit from the next measurement on. It must be above 0.
func (m *Watch) SetLimit(bytes int64) { m.limit.Store(bytes) }

// Last returns how many bytes were in use at the last measurement.
func (m *Watch) Last() uint64 { return m.last.Load() }

// Level returns the present level.
func (m *Watch) Level() int32 { return m.level.Load() }

// IsScarce reports whether memory is short, no matter what uses it. Then nothing may be added
// that outlives its connection.
func (m *Watch) IsScarce() bool { return m.scarce.Load() }

// IsShort reports whether the present level is at least this one.
func (m *Watch) IsShort(level int32) bool { return m.level.Load() >= level }

// Run measures and acts regularly, until done is closed.
func (m *Watch) Run(done <-chan struct{}) {
	timer := time.NewTimer(tick)
	defer timer.Stop()
	bursts, measure, before := burstDetector{}, newAllocationReader(), uint64(0)
	for n := 1; ; n++ {
		select {
		case now := <-timer.C:
			m.check(now)
			allocated, live := measure()
			if n%int(burstCheckInterval/tick) == 0 && bursts.shouldRelease(allocated, live) {
				go m.releaseMemory()
			}
			if n%pauseTicks == 0 {
				m.resumeReading()
			}
			every := tick
			if allocated-before < quietBytes && m.Level() == 0 {
				every = quietTick
			}
			before = allocated
			timer.Reset(every - time.Duration(time.Now().UnixNano()%int64(every)))
		case <-done:
			return
		}
	}
}

// releaseMemory gives the memory of a burst back to the system.
func (m *Watch) releaseMemory() {
	m.config.Rest()
	debug.FreeOSMemory()
}

// check measures the memory once and acts on the result.
func (m *Watch) check(now time.Time) {
	used, held, cycles := m.config.Used()
	m.last.Store(used)
	m.scarce.Store(m.fractionOfLimit(used) >= thresholds[RefuseConnects] || m.scarce.Load() && m.fractionOfLimit(used) >= thresholds[RefuseConnects]-hysteresis)
	m.config.Scarce(m.scarce.Load())
	level := m.levelFor(m.pressureBytes(used, held))
	if was := m.level.Swap(level); was != level {
		m.config.Log.Warn("memory pressure has changed", "now", levelNames[level], "was", levelNames[was], "used", used, "limit", m.Limit())
		if level < PausePublishers {
			m.resumeReading()
		}
	}
	if cycles != m.state.cycles {
		m.state.cycles, m.state.lastGC = cycles, now
	}
	if level == Enough {
		m.state.lastEnough = now
		return
	}
	m.config.DropCaches()                       // caches are the first to be emptied
	if now.Sub(m.state.lastGC) > collectAfter { // shows what has been freed
		m.state.lastGC = now
		go runtime.GC()
	}
	threshold := thresholds[level] - hysteresis
	tooLong := now.Sub(m.state.lastEnough) > Patience
	if tooLong {
		threshold = thresholds[RefuseConnects] - hysteresis
	}
	if (level == CloseHeaviest || tooLong) && now.Sub(m.state.lastShed) >= shedInterval {
		m.state.lastShed = now
		m.closeHeaviest(now, m.excess(used, held, threshold))
	}
}

// pressureBytes returns the number of bytes that determines the level. used is the memory in use, held
// the part of it that connections hold. Connections must hold a fifteenth of the limit before
// the first level can begin, and two fifteenths before the last one, no matter how much other
// memory is in use.
func (m *Watch) pressureBytes(used, held uint64) uint64 {
	return min(used, m.Limit()/2+connectionWeight*held)
}

// excess returns how many bytes connections must free for pressureBytes to drop below a threshold.
func (m *Watch) excess(used, held uint64, threshold float64) int {
	most := int(threshold * float64(m.Limit()))
	return min(int(used)-most, (int(m.Limit()/2+connectionWeight*held)-most)/connectionWeight)
}

func (m *Watch) fractionOfLimit(bytes uint64) float64 { return float64(bytes) / float64(m.Limit()) }

// levelFor returns the new level for a result of pressureBytes.
func (m *Watch) levelFor(pressure uint64) int32 {
	level := m.level.Load()
	part := m.fractionOfLimit(pressure)
	for level < CloseHeaviest && part >= thresholds[level+1] {
		level++
	}
	for level > Enough && part < thresholds[level]-hysteresis {
		level--
	}
	return level
}

// Pause registers a connection that the caller no longer reads. Its ReadOn is called within
// pauseTicks ticks.
func (m *Watch) Pause(c Paused) {
	m.Pauses.Add(1)
	m.mu.Lock()
	m.paused = append(m.paused, c)
	m.mu.Unlock()
}

// resumeReading ends all pauses. Publishers that continue are soon paused again.
func (m *Watch) resumeReading() {
	m.mu.Lock()
	list := m.paused
	m.paused = nil
	m.mu.Unlock()
	for _, c := range list {
		c.ReadOn()
	}
}

// closeHeaviest closes the clients that hold most memory, in any phase of their connection,
// until the closed clients held this many bytes together.
func (m *Watch) closeHeaviest(now time.Time, bytes int) {
	type holder struct {
		c     Client
		bytes int
	}
	var all []holder
	for _, c := range m.config.Clients() {
		if n := c.Frees(now); n >= Worth {
			all = append(all, holder{c, n})
		}
	}
	slices.SortFunc(all, func(a, b holder) int { return cmp.Compare(b.bytes, a.bytes) })
	for _, h := range all {
		if bytes <= 0 {
			return
		}
		bytes -= h.bytes
		m.Closed.Add(1)
		h.c.Shed(h.bytes)
	}
}

// newUsageReader returns a function that measures the memory in use: the objects that were alive at the
// last garbage collection, and everything outside the heap. Garbage that could be freed now
// does not count, so the value does not rise and fall with the collections.
func newUsageReader() func() (bytes, cycles uint64) {
	names := []string{
		"/gc/heap/live:bytes", "/gc/cycles/total:gc-cycles",
		"/memory/classes/total:bytes", "/memory/classes/heap/objects:bytes", "/memory/classes/heap/free:bytes",
		"/memory/classes/heap/released:bytes", "/memory/classes/heap/unused:bytes",
	}
	samples := make([]gauges.Sample, len(names))
	for i, name := range names {
		samples[i].Name = name
	}
	return func() (bytes, cycles uint64) {
		gauges.Read(samples)
		v := func(i int) uint64 {
			if samples[i].Value.Kind() != gauges.KindUint64 {
				return 0
			}
			return samples[i].Value.Uint64()
		}
		return v(0) + v(2) - v(3) - v(4) - v(5) - v(6), v(1)
	}
}

// Stacks returns the memory of the goroutines' stacks.
func Stacks() uint64 {
	sample := []gauges.Sample{{Name: "/memory/classes/heap/stacks:bytes"}}
	gauges.Read(sample)
	return sample[0].Value.Uint64()
}
