package sim

import (
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

// An act is a fault or the work of an operator. It lasts for about span, and returns when it is undone.
// It returns false if it was not possible.
type act func(w *world, r *rand.Rand, span time.Duration) bool

// acts has all that seeds choose from.
var acts = map[string]act{
	"kill":       outage(func(w *world, _ *rand.Rand, m *machine) { w.kill(m) }),
	"stop":       outage(func(w *world, _ *rand.Rand, m *machine) { w.stop(m) }),
	"power":      outage(func(w *world, r *rand.Rand, m *machine) { w.losePower(r, m) }),
	"blackout":   blackout,
	"isolate":    isolate,
	"partition":  partition,
	"cut":        cutLink,
	"hiccup":     hiccup,
	"one-way":    oneWay,
	"slow-link":  slowLink,
	"mtu":        wrongMTU,
	"slow-disk":  slowDisk,
	"pause-disk": pauseDisk,
	"full-disk":  fullDisk,
	"skew":       skewClock,
	"step":       stepClocks,
	"boot-clock": bootClock,
	"add-shards": addShards,
	"replicas":   setReplicas,
	"drain":      drain,
	"join":       join,
	"remove":     remove,
	"wipe":       wipe,
	"backup":     takeBackup,
	"file-power": powerInFile,
	"bad-files":  damageFiles,
	"unflushed":  powerAfterSend,
	"bad-flush":  failFlush,
	"copy":       startCopy,
}

// outage returns an act that ends one node, and starts it again.
func outage(end func(*world, *rand.Rand, *machine)) act {
	return func(w *world, r *rand.Rand, span time.Duration) bool {
		m := pick(r, w.machines()...)
		if !m.power.TryLock() {
			return false
		}
		defer m.power.Unlock()
		end(w, r, m)
		time.Sleep(span)
		w.start(m)
		return true
	}
}

// losePower turns machines off. Their disks may pause before, so that much is written and not flushed.
func (w *world) losePower(r *rand.Rand, machines ...*machine) {
	wait := between(r, 0, pick(r, 5*time.Millisecond, 1200*time.Millisecond))
	for _, m := range machines {
		m.Disk.Track(true)
	}
	time.Sleep(100 * time.Millisecond) // what was overwritten before Track counts as flushed
	for _, m := range machines {
		m.Disk.Pause(wait + time.Millisecond)
	}
	w.changed("the disks of %v pause", machines)
	time.Sleep(wait)
	w.powerOff(machines...)
}

// blackout ends all nodes at once, and starts them in any order.
func blackout(w *world, r *rand.Rand, span time.Duration) bool {
	all := slices.DeleteFunc(w.machines(), func(m *machine) bool { return !m.power.TryLock() })
	if oneIn(r, 4) {
		w.kill(all...)
	} else {
		w.losePower(r, all...)
	}
	var starting sync.WaitGroup
	for _, m := range all {
		off := between(r, 0, span/2)
		starting.Go(func() {
			defer m.power.Unlock()
			time.Sleep(off)
			w.start(m)
		})
	}
	starting.Wait()
	return len(all) > 0
}

// cut drops all packets from some machines to others, until heal is called. With both, also those that go back.
func (w *world) cut(from, to []*machine, both bool) (heal func()) {
	var mends []func()
	for _, a := range from {
		for _, b := range to {
			if mends = append(mends, w.cluster.Net.Cut(a.Host, b.Host)); both {
				mends = append(mends, w.cluster.Net.Cut(b.Host, a.Host))
			}
		}
	}
	way := "from %v to %v"
	if both {
		way = "between %v and %v"
	}
	w.changed("no packets pass "+way, from, to)
	return func() {
		for _, mend := range mends {
			mend()
		}
		w.changed("packets pass again "+way, from, to)
	}
}

// sides returns n machines, and the others.
func (w *world) sides(r *rand.Rand, n int) (some, others []*machine) {
	all := w.machines()
	fork(r).Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	n = min(n, len(all))
	return all[:n], all[n:]
}

func (w *world) cutFor(span time.Duration, from, to []*machine, both bool) bool {
	if len(from) == 0 || len(to) == 0 {
		return false
	}
	defer w.cut(from, to, both)()
	time.Sleep(span)
	return true
}

func isolate(w *world, r *rand.Rand, span time.Duration) bool {
	one, others := w.sides(r, 1)
	return w.cutFor(span, one, others, true)
}

func partition(w *world, r *rand.Rand, span time.Duration) bool {
	some, others := w.sides(r, len(w.machines())/2)
	return w.cutFor(span, some, others, true)
}

// cutLink cuts the link between two nodes, which both reach all others.
func cutLink(w *world, r *rand.Rand, span time.Duration) bool {
	one, others := w.sides(r, 1)
	return w.cutFor(span, one, others[:min(1, len(others))], true)
}

// oneWay lets a node only send or only receive, on one link or on all.
func oneWay(w *world, r *rand.Rand, span time.Duration) bool {
	from, to := w.sides(r, 1)
	if oneIn(r, 2) {
		to = to[:min(1, len(to))]
	}
	if oneIn(r, 2) {
		from, to = to, from
	}
	return w.cutFor(span, from, to, false)
}

func slowLink(w *world, r *rand.Rand, span time.Duration) bool {
	defer w.delayPackets(pick(r, w.machines()...), between(r, 5*time.Millisecond, 150*time.Millisecond).Round(time.Millisecond))()
	time.Sleep(span)
	return true
}

func (w *world) delayPackets(m *machine, delay time.Duration) (mend func()) {
	speedUp := w.cluster.Net.Slow(m.Host, delay)
	w.changed("the packets of %s take %v longer", m, delay)
	// A node cannot tell a link that has become slower from a slow client. judgeDrops still wants a reason for each message.
	slowsReaders := func() {
		if p := m.process.Load(); p != nil {
			p.hadSlowReader.Store(true)
		}
	}
	slowsReaders()
	return func() {
		slowsReaders()
		speedUp()
		w.changed("the packets of %s are faster again", m)
	}
}

func slowDisk(w *world, r *rand.Rand, span time.Duration) bool {
	defer w.slowDown(pick(r, w.machines()...), between(r, 10*time.Millisecond, 400*time.Millisecond).Round(time.Millisecond))()
	time.Sleep(span)
	return true
}

func (w *world) slowDown(m *machine, delay time.Duration) (mend func()) {
	speedUp := m.Disk.Slow(delay)
	w.changed("each flush of %s takes %v longer", m, delay)
	return func() {
		speedUp()
		w.changed("the disk of %s is faster again", m)
	}
}

func pauseDisk(w *world, r *rand.Rand, span time.Duration) bool {
	w.pauseDisk(pick(r, w.machines()...), span)
	return true
}

func (w *world) pauseDisk(m *machine, span time.Duration) {
	m.Disk.Track(true) // the machine may lose power meanwhile
	m.Disk.Pause(span)
	w.changed("the disk of %s pauses", m)
	time.Sleep(span)
	m.Disk.Track(false)
	w.changed("a pause of the disk of %s ends", m)
}

// fullDisk leaves one disk, or all, with less than min-free-bytes.
func fullDisk(w *world, r *rand.Rand, span time.Duration) bool {
	some, _ := w.sides(r, pick(r, 1, 1, 2, mostNodes))
	defer w.fill(some)()
	time.Sleep(span)
	return true
}

func (w *world) fill(machines []*machine) (free func()) {
	var mends []func()
	for _, m := range machines {
		mends = append(mends, m.Disk.Fill())
	}
	w.changed("the disks of %v are full", machines)
	w.mu.Lock()
	defer w.mu.Unlock()
	i := len(w.fullDisks)
	w.fullDisks = append(w.fullDisks, period{time.Now(), never})
	return func() {
		for _, mend := range mends {
			mend()
		}
		w.mu.Lock()
		w.fullDisks[i].to = time.Now()
		w.mu.Unlock()
		w.changed("the disks of %v have space again", machines)
	}
}

// wasFullSince reports whether a disk has been full at any time since t.
func (w *world) wasFullSince(t time.Time) bool { return w.wasFullDuring(period{t, never}) }

// wasFullDuring reports whether fill has taken a disk's space in a period. Messages never fill the simulated disks.
func (w *world) wasFullDuring(p period) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.ContainsFunc(w.fullDisks, p.overlaps)
}

// skewClock makes one wall clock wrong for a while.
func skewClock(w *world, r *rand.Rand, span time.Duration) bool {
	m, by := pick(r, w.machines()...), between(r, -24*time.Hour, 24*time.Hour).Round(time.Second)
	w.setClocks(by, m)
	time.Sleep(span)
	w.setClocks(-by, m)
	return true
}

// stepClocks sets all wall clocks, as a time server does.
func stepClocks(w *world, r *rand.Rand, _ time.Duration) bool {
	w.setAllClocks(between(r, -24*time.Hour, 24*time.Hour).Round(time.Second))
	return true
}

// setAllClocks also sets those of machines that come later.
func (w *world) setAllClocks(by time.Duration) {
	w.mu.Lock()
	w.clockSteps += by
	machines := slices.Clone(w.all)
	w.mu.Unlock()
	w.setClocks(by, machines...)
}

// setClocks is no change for the checks of progress: a node serves whatever its clock says.
func (w *world) setClocks(by time.Duration, machines ...*machine) {
	for _, m := range machines {
		m.Skew.Add(int64(by))
	}
	w.Note("the clocks of %v jump by %v", machines, by)
	w.mu.Lock()
	defer w.mu.Unlock()
	if 2*len(machines) >= len(w.all) {
		w.clockSet = time.Now()
	}
}

// noteBoot counts the times at which a machine cannot know for how long it was off: most clocks were set
// meanwhile, or just before. Sessions and Will delays may then end early.
func (w *world) noteBoot(m *machine) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if clocksJump.If(!m.stopped.IsZero() && w.clockSet.After(m.stopped.Add(-grace))) {
		w.clockDoubts++
	}
}

func (w *world) doubts() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.clockDoubts
}
