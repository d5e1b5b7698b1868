package capacity

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file is a model of shards that share disks. Each has a real Planner, and applies its plans as package shard does.

const (
	tick        = 250 * time.Millisecond
	ticksPerSec = uint64(time.Second / tick)
)

type world struct {
	t      *testing.T
	now    time.Duration
	disks  map[string]*modelDisk
	shards []*modelShard
	queues []*modelQueue
	// maxAge is for how long a leader is given the same answers, unless it asks for fresh ones.
	maxAge time.Duration
	// lastCause is when a message was last accepted, or a shard was silent and so could not evict.
	lastCause time.Duration
	proposals int
	// tolerated is what a restore or a smaller disk has left beyond the capacity.
	tolerated uint64
}

// modelDisk has a replica of each shard.
type modelDisk struct {
	capacity uint64
	// last is set while its node is down.
	last *shoalpb.DiskSpace
}

type modelShard struct {
	w       *world
	group   uint32
	planner Planner
	quotas  *shoalpb.Room
	epoch   uint64
	// A silent shard has no leader.
	isSilent    bool
	silentSince time.Duration
	// answers are those that its leader has got from other shards, at the time asked.
	answers map[uint32]*Report
	asked   time.Duration
}

// modelQueue is a queue, a history, or a fleet of equal queues that get the same number of messages.
type modelQueue struct {
	name      string
	shard     *modelShard
	owner     uint64
	policy    string
	isHistory bool
	// count is the number of queues. Only single queues have files, and only these may evict.
	count  uint64
	leftAt time.Duration
	// messages has what each takes on disk, the oldest first. Before compression each has messageBytes.
	messages            []uint64
	messageBytes, files uint64
	// publish and read are messages a second. A new message takes percent of its size on disk.
	publish, read, percent uint64
	// refused also counts the messages whose publishers wait.
	evicted, refused uint64
}

func (q *modelQueue) stored() uint64 { return uint64(len(q.messages)) * q.messageBytes }

func (q *modelQueue) evicts() bool { return q.policy == "drop-oldest" }

func (q *modelQueue) client(i uint64) string {
	if q.count == 1 {
		return q.name
	}
	return fmt.Sprint(q.name, i)
}

func (q *modelQueue) push() {
	bytes := q.messageBytes * q.percent / 100
	q.messages, q.files = append(q.messages, bytes), q.files+bytes
}

func (q *modelQueue) pop() { q.messages, q.files = q.messages[1:], q.files-q.messages[0] }

// offer gives each queue a message.
func (q *modelQueue) offer() {
	s := q.shard
	// The last queue of a fleet has no quota of its own.
	if !q.evicts() && (q.stored() >= QuotaOf(s.quotas, q.client(q.count-1), q.owner, true) || s.Shard().Stored >= s.quotas.Limit) {
		q.refused++
		return
	}
	q.push()
	s.w.lastCause = s.w.now
}

func (s *modelShard) queues(yield func(*modelQueue) bool) {
	for _, q := range s.w.queues {
		if q.shard == s && len(q.messages) > 0 && !yield(q) {
			return
		}
	}
}

func (s *modelShard) Shard() Shard {
	x := Shard{Space: &shoalpb.ShardSpace{Group: s.group, Histories: &shoalpb.HistorySpace{}}, Quotas: s.quotas}
	for q := range s.queues {
		switch space, h := x.Space, x.Space.Histories; {
		case q.isHistory:
			h.Used, h.RecordBytes, h.FileBytes = h.Used+q.stored(), h.RecordBytes+q.stored(), h.FileBytes+q.files
		case q.count > 1:
			space.Heads += q.count * q.stored()
		default:
			space.Used, space.RecordBytes, space.FileBytes = space.Used+q.stored(), space.RecordBytes+q.stored(), space.FileBytes+q.files
		}
	}
	x.Stored = x.Space.Used + x.Space.Heads
	return x
}

func (w *world) measure(d *modelDisk) *shoalpb.DiskSpace {
	space := &shoalpb.DiskSpace{Room: new(d.capacity)}
	for _, s := range w.shards {
		space.Shards = append(space.Shards, s.Shard().Space)
	}
	return space
}

func (s *modelShard) Disks(bool) map[string]Disk {
	disks := map[string]Disk{}
	for node, d := range s.w.disks {
		if disks[node] = (Disk{d.last, true}); d.last == nil {
			disks[node] = Disk{s.w.measure(d), false}
		}
	}
	return disks
}

func (s *modelShard) Own() *Report {
	var all []Source
	for q := range s.queues {
		away := uint64((s.w.now - q.leftAt).Milliseconds())
		h := Holding{User: q.owner, IsHistory: q.isHistory, AwayMs: away, AgeMs: away, Stored: q.stored(), Records: q.stored()}
		if q.evicts() {
			h.Spare = 1
		}
		if q.count > 1 {
			h.Head, h.Records = h.Stored, 0
		}
		for i := range q.count {
			h.Client = q.client(i)
			all = append(all, Source{h, float64(q.files) / float64(q.stored())})
		}
	}
	return NewReport(all, s.epoch)
}

func (s *modelShard) Others(groups []uint32, isFresh bool) map[uint32]Answer {
	asks := isFresh || len(s.answers) == 0 || s.w.now-s.asked >= s.w.maxAge
	if asks {
		s.asked = s.w.now
	}
	answers := map[uint32]Answer{}
	for _, group := range groups {
		var silence time.Duration
		if other := s.w.shards[group-1]; other.isSilent {
			silence = s.w.now - other.silentSince
		} else if asks {
			s.answers[group] = other.Own()
		}
		answers[group] = Answer{s.answers[group], silence}
	}
	return answers
}

// lead does rounds as package leader does.
func (s *modelShard) lead() {
	for rounds := 1; !s.isSilent; rounds++ {
		plan := s.planner.Next(s)
		if !plan.IsDue {
			return
		}
		if s.apply(plan.Room); !plan.HasFreed(s.Shard()) {
			return
		}
		if rounds == 100 {
			s.w.t.Fatalf("%v: the evictions of shard %d do not end", s.w.now, s.group)
		}
	}
}

func (s *modelShard) apply(r *shoalpb.Room) {
	w := s.w
	s.quotas = r
	w.proposals++
	if len(r.Evictions) > 0 && w.used() <= LimitFor(w.capacity()) {
		w.t.Errorf("%v: %v are evicted below the limit, at %d bytes", w.now, r.Evictions, w.used())
	}
	if len(r.Evictions) > 0 && w.now-w.lastCause > w.maxAge+time.Second {
		w.t.Errorf("%v: %v are evicted without new messages", w.now, r.Evictions)
	}
	for _, e := range r.Evictions {
		q := w.queue(e.Client)
		if !q.evicts() {
			w.t.Errorf("%v: %s is evicted, although its policy is %s", w.now, q.name, q.policy)
		}
		for before := q.stored(); len(q.messages) > 0 && before-q.stored() < e.Bytes; q.evicted++ {
			q.pop()
		}
	}
}

func (w *world) queue(name string) *modelQueue {
	i := slices.IndexFunc(w.queues, func(q *modelQueue) bool { return q.name == name })
	if i < 0 {
		w.t.Fatalf("there is no queue %q", name)
	}
	return w.queues[i]
}

// used returns what each disk really has.
func (w *world) used() (sum uint64) {
	for _, q := range w.queues {
		sum += q.count * q.files
	}
	return sum
}

func (w *world) capacity() uint64 {
	bySize := func(a, b *modelDisk) int { return int(a.capacity) - int(b.capacity) }
	return slices.MinFunc(slices.Collect(maps.Values(w.disks)), bySize).capacity
}

// second lets clients and leaders work for a second.
func (w *world) second() {
	for range ticksPerSec {
		w.lead() // a shard takes no messages before its first quotas
		w.now += tick
		for _, q := range w.queues {
			if q.shard.isSilent {
				w.lastCause = w.now
				continue
			}
			for range min(q.read/ticksPerSec, uint64(len(q.messages))) {
				q.pop()
			}
			for range q.publish / ticksPerSec {
				q.offer()
			}
		}
	}
	w.lead()
	// Until a silent shard counts as lost, the others wait for its evictions.
	waits := slices.ContainsFunc(w.shards, func(s *modelShard) bool { return s.isSilent && w.now-s.silentSince <= maxSilence })
	if most := max(w.capacity(), w.tolerated+w.tolerated/32); w.used() > most && !waits {
		w.t.Errorf("%v: %d bytes are used of %d", w.now, w.used(), most)
	}
}

func (w *world) lead() {
	for _, s := range w.shards {
		s.lead()
	}
}

// String shows the share of the smallest disk that is used, its limit, and the messages of each queue.
func (w *world) String() string {
	var b strings.Builder
	limit := slices.MinFunc(w.shards[0].quotas.Disks, func(a, b *shoalpb.DiskLimit) int { return int(a.Bytes) - int(b.Bytes) }).Bytes
	fmt.Fprintf(&b, "%3.0fs %3d%% of %d%%", w.now.Seconds(), 100*w.used()/w.capacity(), 100*limit/w.capacity())
	for _, q := range w.queues {
		if fmt.Fprintf(&b, " | %s %d", q.name, len(q.messages)); q.evicted > 0 {
			fmt.Fprintf(&b, " evicted=%d", q.evicted)
		}
		if q.refused > 0 {
			fmt.Fprintf(&b, " stopped=%d", q.refused)
		}
	}
	return b.String()
}

// checkRest stops all clients. Then the leaders must soon have nothing to propose.
func (w *world) checkRest() {
	for _, q := range w.queues {
		q.publish, q.read = 0, 0
	}
	for range w.maxAge/time.Second + 2 {
		w.second()
	}
	w.proposals = 0
	if w.second(); w.proposals > 0 {
		w.t.Errorf("at rest, the leaders make %d proposals a second", w.proposals)
	}
}
