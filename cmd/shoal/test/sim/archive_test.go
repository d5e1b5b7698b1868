package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

const (
	editsLoseNothing = "an edit of a connector loses nothing"
	// archiveName has the prefix that watchLosses expects.
	archiveName = "limited-archive"
	// archiveQueue is the fewest messages that fill the connector's queue, if it has a limit.
	archiveQueue = 20
	// The connector always has mainTopic. Edits take sideTopic away.
	mainTopic, sideTopic = "meter/main", "meter/side"
)

var archiveHistories = []string{"meters-a", "meters-b"}

// archiveEdits are the changes of the connector's definition, as flags of shoal connector edit. Each seed uses a few of them,
// and one of the first four, which change what it reads.
var archiveEdits = [][]string{
	{"--set=history=meters-a", "--set=start=earliest"},
	{"--set=history=meters-a", "--set=start=latest"},
	{"--set=history=meters-b", "--set=start=latest"},
	{"--unset=history", "--unset=start"},
	{"--topic=" + mainTopic},
	{"--topic=meter/#", "--topic=unused"},
	{"--set=exclude-topics=" + sideTopic},
	{"--unset=exclude-topics"},
	{"--set=max-attempts=3"},
	{fmt.Sprint("--set=max-queued-messages=", archiveQueue)},
	{"--set=max-queued-bytes=64KiB"},
	{"--unset=max-queued-messages", "--unset=max-queued-bytes"},
	{"--set=queue-overflow=auto"},
	{"--set=queue-overflow=block"},
	{"--set=queue-overflow=drop-new"},
}

// archive is a connector that the cluster defines, its target, and the meter whose messages it writes. The operator changes it
// and its histories while the target comes and goes. A command may refuse, but no message may be lost without a count.
type archive struct {
	rand  *rand.Rand // the operator's
	edits [][]string
	meter *controller
	work  sync.WaitGroup

	mu      sync.Mutex
	isAway  bool
	written map[string]time.Time // by payload, the last time
	// wroteAt is the latest of these times.
	wroteAt time.Time
	sent    []*packet.Publish
	// narrowed is when the operator first asked to take sideTopic away.
	narrowed time.Time
	// wasLimited: the operator has asked for a limit of the queue.
	wasLimited bool
}

// newArchive avoids start=latest beside wrong clocks: a connector takes that time from the clock of the simulator.
func newArchive(r *rand.Rand, hasWrongClocks bool) *archive {
	a := &archive{rand: r, written: map[string]time.Time{}}
	for _, flags := range archiveEdits {
		if hasWrongClocks && slices.Contains(flags, "--set=start=latest") {
			flags = flags[:1]
		}
		a.edits = append(a.edits, flags)
	}
	return a
}

func (a *archive) with(f func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	f()
}

// archiveTarget is the target as one process reaches it. Like an HTTP server, it keeps no position.
type archiveTarget struct {
	a *archive
	p *servertest.Process
}

func (a *archive) kindAt(p *servertest.Process) func(*config.Connector) (string, connector.Kind, error) {
	return func(*config.Connector) (string, connector.Kind, error) {
		return "http", connector.Writing{Target: archiveTarget{a, p}}, nil
	}
}

func (t archiveTarget) Check(ctx context.Context) error { return t.Write(ctx, nil) }
func (archiveTarget) Position() (uint64, bool)          { return 0, false }
func (archiveTarget) Close()                            {}

func (t archiveTarget) Open(ctx context.Context, _ target.Source) (target.Writer, error) {
	return t, t.Check(ctx)
}

func (t archiveTarget) Write(ctx context.Context, batch []target.Message) (err error) {
	worldtest.Pause(ctx, 20*time.Millisecond)
	t.a.with(func() {
		if t.a.isAway || t.p.Alive.Err() != nil {
			err = errors.New("connection refused")
			return
		}
		for _, m := range batch {
			t.a.written[string(m.Payload)], t.a.wroteAt = time.Now(), time.Now()
		}
	})
	return err
}

// noteEdit records what the operator is about to ask for.
func (a *archive) noteEdit(flags []string) {
	a.with(func() {
		for _, flag := range flags {
			a.wasLimited = a.wasLimited || strings.HasPrefix(flag, "--set=max-queued")
			if a.narrowed.IsZero() && (flag == "--topic="+mainTopic || strings.HasPrefix(flag, "--set=exclude-topics")) {
				a.narrowed = time.Now()
			}
		}
	})
}

// beginArchive must come before the first fault.
func (l *load) beginArchive() {
	w, a := l.w, l.w.archive
	if a == nil {
		return
	}
	r := a.rand
	edits := append(few(r, a.edits...), pick(r, a.edits[:4]...))
	add := []string{"connector", "add", archiveName, "--topic=meter/#", "--http=https://archive.test/"}
	for _, flags := range a.edits {
		if strings.HasPrefix(flags[0], "--set=") && oneIn(r, 2) {
			add = append(add, flags...)
		}
	}
	a.noteEdit(add)
	for _, args := range [][]string{{"history", "add", archiveHistories[0], "--topic=meter/#"}, {"history", "add", archiveHistories[1], "--topic=meter/#"}, add} {
		if _, err := w.shoal(r, args...); err != nil {
			w.Violate(available, "", "without faults, %s fails: %v", strings.Join(args, " "), err)
			return
		}
	}
	a.meter = w.newController("meter", packet.V5, oneIn(r, 2))
	a.meter.feedsSmallQueue = true
	l.running.Go(func() { a.meter.run(l.ctx) })
	repeat := func(gap time.Duration, f func(*rand.Rand)) {
		r := fork(r)
		a.work.Go(func() {
			for worldtest.Pause(l.ctx, between(r, 0, gap)) && !l.IsEnding() {
				f(r)
			}
		})
	}
	burst := pick(r, 3, 20, 60)
	repeat(2*time.Second, func(r *rand.Rand) { a.measure(r, 1+r.IntN(burst)) })
	repeat(pick(r, 5*time.Second, 20*time.Second), func(*rand.Rand) {
		a.with(func() { a.isAway = !a.isAway; w.Note("the target of the archive is away: %v", a.isAway) })
	})
	repeat(pick(r, 3*time.Second, 12*time.Second), func(r *rand.Rand) { w.changeArchive(r, edits) })
	l.running.Go(a.work.Wait)
}

func (a *archive) measure(r *rand.Rand, count int) {
	a.with(func() {
		for ; count > 0 && a.meter.backlog() < 100; count-- {
			p := &packet.Publish{Topic: []byte(pick(r, mainTopic, sideTopic)), QoS: packet.QoS1, Payload: fmt.Append(nil, "reading#", len(a.sent)+1)}
			a.sent = append(a.sent, p)
			a.meter.order(p)
		}
	})
}

// changeArchive runs one command. The history has its error, and a refusal is as good as a success.
func (w *world) changeArchive(r *rand.Rand, edits [][]string) {
	args := pick(r, []string{"connector", "pause", archiveName}, []string{"connector", "resume", archiveName}, []string{"connector", "resume", archiveName},
		[]string{"connector", "rewind", archiveName, "--since=10s"})
	if !oneIn(r, 5) {
		args = append([]string{"connector", "edit", archiveName}, pick(r, edits...)...)
	}
	w.archive.noteEdit(args)
	if _, err := w.shoal(r, args...); err == nil {
		w.Count("edits")
	}
}

// settleArchive lets the connector write all that it has, and compares that with the meter's messages. Then it removes it.
func (w *world) settleArchive() {
	a := w.archive
	if a == nil {
		return
	}
	a.work.Wait()
	a.with(func() { a.isAway = false })
	var s connector.Status
	err := until(2*time.Minute, func() (err error) {
		m, meterErr := w.ready()[0].Connectors(), a.meter.isDone()
		if s, err = m.Status(w.running, archiveName); err == nil && s.State == connector.Paused {
			_, err = m.Resume(w.running, archiveName)
		}
		if err == nil && (s.State != connector.Running || s.Queued > 0) {
			err = fmt.Errorf("the connector is %s (%s), with %d queued messages", s.State, s.Reason, s.Queued)
		}
		a.with(func() { // a new leader counts the unread messages of a history only after some seconds
			if err == nil && time.Since(a.wroteAt) < time.Second {
				err = errors.New("the connector is still writing")
			}
		})
		return errors.Join(meterErr, err)
	})
	if err != nil {
		w.Violate(healing, "", "after two minutes without faults, %v", err)
		return
	}
	w.plain.await(func() []finding { return a.judge(w.plain, s.Dropped) })
	w.droppedElsewhere.Add(s.Dropped)
	a.with(func() { w.plain.with(func() { w.plain.otherQueues = append(w.plain.otherQueues, a.queue(w.plain)) }) })
	for _, args := range [][]string{{"connector", "remove", archiveName}, {"history", "remove", archiveHistories[0]}, {"history", "remove", archiveHistories[1]}} {
		if _, err := w.shoal(a.rand, append(args, "--force")...); err != nil {
			w.Violate(available, "", "without faults, %s fails: %v", strings.Join(args, " "), err)
		}
	}
}

// queue returns the connector's queue. The caller holds both locks.
func (a *archive) queue(b *plainBroker) smallQueue {
	q := smallQueue{archiveQueue, map[*word]stay{}}
	for _, p := range a.sent {
		if m := b.words[b.keyOf(p)]; m != nil && a.wasLimited {
			q.stays[m] = stay{period{m.sent, b.w.settledAfter(cmp.Or(a.written[string(p.Payload)], never))}, m.sends}
		}
	}
	return q
}

// judge returns the acknowledged messages that are not written, unless the queue may have been full, and has dropped that many.
func (a *archive) judge(b *plainBroker, dropped uint64) (found []finding) {
	a.mu.Lock()
	defer a.mu.Unlock()
	wasFull := true
	b.with(func() {
		q := a.queue(b)
		for _, p := range slices.DeleteFunc(slices.Clone(a.sent), func(p *packet.Publish) bool { return !a.written[string(p.Payload)].IsZero() }) {
			if m := b.words[b.keyOf(p)]; m != nil && !m.acked.IsZero() && (m.topic == mainTopic || a.narrowed.IsZero() || m.acked.Before(a.narrowed)) {
				found = append(found, finding{editsLoseNothing, fmt.Sprintf("never writes %s, and counts %d as lost", m, dropped), m.acked, archiveName, ""})
				wasFull = wasFull && q.mayDrop(m)
			}
		}
	})
	if servertest.QueueOverflows.If(wasFull && uint64(len(found)) <= dropped) {
		return nil
	}
	return found
}
