package shard

import (
	"math"

	mqtt "github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/ordered"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/quota"
)

// This file lets the leader measure queues at a cost that does not grow with those that only wait.
//
// A queue with messages is active or idle. Any change of its session makes it active, and each survey visits it. A survey
// makes it idle if it is short, its client is offline, and nothing has changed since the last survey. Then heaps keep all
// that surveys need of it. Only leaders survey, so a new one begins with all queues. Nothing here is replicated.

// surveyPage limits the queues that a survey visits in one hold of the lock.
const surveyPage = 1024

// IdleKind groups the idle queues that have the same forecast.
type IdleKind uint8

// The kinds of idle queues.
const (
	// NotIdle is the kind of an active or an empty queue.
	NotIdle IdleKind = iota
	// IdleSteady has never been seen to grow since it last fell, and IdleGrown has.
	IdleSteady
	IdleGrown
	// IdleFull is at its own limits.
	IdleFull
	// idleSent has only messages that were sent, so it has no QueueLevel.
	idleSent
	idleKinds
)

// QueuePast is a queue as the survey saw it that made it idle.
type QueuePast struct {
	Bytes    uint32
	Messages uint16
	// Growths is the result of Survey.Settled.
	Growths uint8
}

// indexedQueue has a past while it is idle, and until the first survey after that.
type indexedQueue struct {
	session *session
	past    QueuePast
}

// queueIndex has the sessions with messages or readers of histories, and may have others until the next survey.
type queueIndex struct {
	// active is in no order. The present survey has yet to visit the first unvisited of them.
	active    []indexedQueue
	unvisited int
	// byLength has the idle queues of each kind, the longest first. byAge has all of them, by their oldest messages.
	byLength [idleKinds]*ordered.Heap[indexedQueue]
	byAge    *ordered.Heap[deadline]
}

// indexPlaces are those of a session in the queueIndex, from 1. An idle queue has both, an active one only the first.
type indexPlaces struct{ list, age uint32 }

func newQueueIndex() (x queueIndex) {
	for kind := IdleSteady; kind < idleKinds; kind++ {
		x.byLength[kind] = ordered.NewHeap(
			func(a, b indexedQueue) bool { return a.past.Messages > b.past.Messages },
			func(q indexedQueue, place int) { q.session.indexed.list = uint32(place) },
		)
	}
	x.byAge = ordered.NewHeap(
		func(a, b deadline) bool { return a.at < b.at },
		func(d deadline, place int) { d.session.indexed.age = uint32(place) },
	)
	return x
}

func (s *session) needsSurveys() bool { return s.queue.Len() > 0 || s.readers().Len() > 0 }

// noteChange must follow each change of s, and its removal. A connected client's empty queue stays until a survey, or it
// would come and go with each message.
func (x *queueIndex) noteChange(s *session) {
	s.marks |= changed
	switch isActive := s.indexed.list > 0 && s.indexed.age == 0; {
	case !s.needsSurveys() && (s.owner == nil || !isActive):
		x.remove(s)
	case !isActive:
		past := x.remove(s)
		x.active = append(x.active, indexedQueue{s, past})
		s.indexed.list = uint32(len(x.active))
	}
}

func (x *queueIndex) kindOf(s *session) IdleKind {
	for kind, place := IdleSteady, int(s.indexed.list); kind < idleKinds && s.indexed.age > 0; kind++ {
		if h := x.byLength[kind]; place <= h.Len() && h.At(place).session == s {
			return kind
		}
	}
	return NotIdle
}

// remove takes s out if it is there, and returns its past if it was idle.
func (x *queueIndex) remove(s *session) (past QueuePast) {
	place := int(s.indexed.list)
	if kind := x.kindOf(s); kind != NotIdle {
		past = x.byLength[kind].At(place).past
		x.byLength[kind].Remove(place)
		x.byAge.Remove(int(s.indexed.age))
	} else if place > 0 {
		hole, last := place-1, len(x.active)-1
		if hole < x.unvisited { // the survey must neither skip a queue nor visit one twice
			x.unvisited--
			x.move(x.unvisited, hole)
			hole = x.unvisited
		}
		x.move(last, hole)
		x.active[last], x.active, s.indexed.list = indexedQueue{}, x.active[:last], 0
	}
	return past
}

func (x *queueIndex) move(from, to int) {
	if from != to {
		x.active[to] = x.active[from]
		x.active[to].session.indexed.list = uint32(to + 1)
	}
}

// Survey receives the results of SurveyQueues.
type Survey struct {
	// Level gets the queues that are full, or have entries that cannot be sent yet.
	Level func(QueueLevel)
	// Standstill gets the queues that stand still, and those of absent clients that are long or read histories.
	Standstill func(mqtt.Standstill)
	// Settled says whether an unchanged queue may become idle, and how often it has grown since it last fell.
	Settled func(QueueLevel) (growths uint8, ok bool)
}

// BeginSurvey begins a survey, and visits up to sample idle queues of each kind, among them the longest. It returns how many
// more are full. The owner must hold its lock as for Apply.
func (m *machine) BeginSurvey(sample int, level func(QueueLevel)) (moreFull int) {
	x := &m.index
	if cap(x.active) > 4*len(x.active)+surveyPage {
		x.active = append([]indexedQueue(nil), x.active...)
	}
	x.unvisited = len(x.active)
	for _, kind := range []IdleKind{IdleSteady, IdleGrown, IdleFull} {
		for i := range min(sample, x.byLength[kind].Len()) {
			idle := x.byLength[kind].At(i + 1)
			q, _ := m.queueLevel(idle.session)
			q.Idle, q.Past = kind, idle.past
			level(q)
		}
	}
	return max(x.byLength[IdleFull].Len()-sample, 0)
}

// SurveyQueues visits some of the queues that were active at BeginSurvey. Call it again if more is set. The owner must hold
// its lock as for Apply.
func (m *machine) SurveyQueues(now uint64, v Survey) (more bool) {
	x := &m.index
	for n := 0; n < surveyPage && x.unvisited > 0; n++ {
		x.unvisited--
		m.surveyQueue(&x.active[x.unvisited], now, v)
	}
	return x.unvisited > 0
}

func (m *machine) surveyQueue(active *indexedQueue, now uint64, v Survey) {
	s := active.session
	q, hasLevel := m.queueLevel(s)
	if q.Past, active.past = active.past, (QueuePast{}); hasLevel {
		v.Level(q)
	}
	still, isStill := s.standstill(now)
	if isStill && m.reportsStandstill(s, still, now) {
		v.Standstill(still)
	}
	switch {
	case s.marks&changed != 0:
		s.marks &^= changed
	case !s.needsSurveys():
		m.index.remove(s)
	case isStill || !m.mayBeIdle(s):
	case !hasLevel:
		m.makeIdle(s, idleSent, 0)
	case q.OwnLimit() != "":
		m.makeIdle(s, IdleFull, 0)
	default:
		if growths, ok := v.Settled(q); ok && growths > 0 {
			m.makeIdle(s, IdleGrown, growths)
		} else if ok {
			m.makeIdle(s, IdleSteady, 0)
		}
	}
}

// mayBeIdle reports whether only a change of s can make its queue worth a warning of its own.
func (m *machine) mayBeIdle(s *session) bool {
	_, isStopping := m.hints.stopping[s.client]
	q := &s.queue
	return s.owner == nil && m.roleOf(s) == backlog.Client && !(isStopping && q.Blocks()) && !q.HasTail() && s.readers().Len() == 0 &&
		q.Len() < manyMessages && q.Bytes() <= math.MaxInt32
}

func (m *machine) makeIdle(s *session, kind IdleKind, growths uint8) {
	m.index.remove(s)
	spare, spareBytes := s.queue.Spare() // a QueueLevel leaves them out
	m.index.byLength[kind].Push(indexedQueue{s, QueuePast{uint32(s.queue.Bytes() - spareBytes), uint16(s.queue.Len() - spare), growths}})
	m.index.byAge.Push(deadline{s.waitingSince(), s})
}

// IdleKindOf returns the kind of a client's queue.
func (m *machine) IdleKindOf(client string) IdleKind {
	if s := m.sessions.byClient[client]; s != nil {
		return m.index.kindOf(s)
	}
	return NotIdle
}

// waitingSince returns when the first message of s was queued. It is math.MaxUint64 for none, or a retained one.
func (s *session) waitingSince() uint64 {
	const never = math.MaxUint64
	if e := s.queue.Find(s.queue.First()); e != nil && e.Flag&queue.Retain != 0 {
		return never
	}
	return never - s.queue.OldestMs(never)
}

// LongestWait returns for how many milliseconds the oldest queued message has waited at the time now, 0 if there is none.
// It ignores retained messages and the messages of a backup whose queues are not loaded yet. It reads a limited number of
// active queues, because apply waits meanwhile. Begin with from 0, and call it again with next unless that is 0.
func (m *machine) LongestWait(from int, now uint64) (age uint64, next int) {
	x := &m.index
	if x.byAge.Len() > 0 {
		age = quota.Free(now, x.byAge.First().at)
	}
	// Backwards, because a removal moves queues only to the front.
	end := len(x.active)
	if from > 0 {
		end = min(from, end)
	}
	next = max(end-sessionScan, 0)
	for _, q := range x.active[next:end] {
		if q.session != m.sessions.loading {
			age = max(age, quota.Free(now, q.session.waitingSince()))
		}
	}
	return age, next
}
