package event

import (
	"hash/maphash"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"
)

const (
	// A topic's hash selects one of numTopicSets, which keeps the topicsPerSet that were used last.
	numTopicSets = 4096
	topicsPerSet = 4
	// maxPublicationBytes bounds Topic Name and Client Identifier together. Longer ones are not kept.
	maxPublicationBytes = 320
	// maxPublicationsBytes is the most memory that the table takes: 6.1 MiB.
	maxPublicationsBytes = numTopicSets * (int(unsafe.Sizeof(topicSet{})) + topicsPerSet*maxPublicationBytes)
)

// Publication describes a message without its payload. Its strings are kept, not copied.
type Publication struct {
	// Client is the publisher, "" for the server and its HTTP API.
	Topic, Client string
	QoS           uint8
	// Expires says that it has a Message Expiry Interval.
	Retain, Expires bool
}

// Published is what a node remembers of the messages that were published at it.
type Published struct {
	// Latest has an Event of the kind Publish for each topic. It describes the latest message, and
	// its First is the time of the earliest.
	Latest []Event
	// Since says that no message of the topic in question after this time is missing from Latest.
	Since time.Time
	// Crowded is set if Since is later than the start of the node, because topics were displaced.
	Crowded bool
}

// publications has the latest message of each topic. seed and began are immutable.
type publications struct {
	seed  maphash.Seed
	began time.Time // other times are durations after it
	sets  [numTopicSets]topicSet
}

// topicSet has the topics with some of the hashes. mu guards keys and entries.
type topicSet struct {
	mu sync.Mutex
	// forgot is the time of the latest message that was displaced or not stored.
	forgot  atomic.Int64
	keys    [topicsPerSet]uint64 // the hashes of the topics, 0 for an empty entry
	entries [topicsPerSet]publicationEntry
}

type publicationEntry struct {
	Publication
	first, last time.Duration
}

func (t *publications) setOf(topic string) (s *topicSet, key uint64) {
	hash := maphash.String(t.seed, topic)
	return &t.sets[hash%numTopicSets], hash | 1
}

// add allocates nothing and never waits. If the set is in use, it rather forgets the message.
func (t *publications) add(p *Publication, when time.Time) {
	at := max(when.Sub(t.began), 1)
	s, key := t.setOf(p.Topic)
	if len(p.Topic)+len(p.Client) > maxPublicationBytes || !s.mu.TryLock() {
		s.forget(at)
		return
	}
	oldest := 0
	for i := range s.keys {
		e := &s.entries[i]
		if s.keys[i] == key {
			e.Publication, e.last = *p, max(e.last, at)
			s.mu.Unlock()
			return
		}
		if e.last < s.entries[oldest].last {
			oldest = i
		}
	}
	s.forget(s.entries[oldest].last)
	s.keys[oldest], s.entries[oldest] = key, publicationEntry{*p, at, at}
	s.mu.Unlock()
}

func (s *topicSet) forget(at time.Duration) {
	if int64(at) > s.forgot.Load() {
		s.forgot.Store(int64(at))
	}
}

// each calls f for every entry, without a lock.
func (t *publications) each(f func(*publicationEntry)) {
	var entries [topicsPerSet]publicationEntry
	for i := range t.sets {
		s := &t.sets[i]
		s.mu.Lock()
		entries = s.entries
		s.mu.Unlock()
		for k := range entries {
			if entries[k].last != 0 {
				f(&entries[k])
			}
		}
	}
}

func (t *publications) size() (bytes int) {
	t.each(func(e *publicationEntry) {
		bytes += int(unsafe.Sizeof(topicSet{}))/topicsPerSet + len(e.Topic) + len(e.Client)
	})
	return bytes
}

// NotePublished remembers that a message was published at a time. It is cheap enough for every message.
func (r *Recorder) NotePublished(p Publication, at time.Time) {
	if r != nil {
		r.published.add(&p, at)
	}
}

// Published returns what is remembered of a topic, and of the other topics for which also returns true.
func (r *Recorder) Published(topic string, also func(other string) bool) (p Published) {
	if r == nil {
		return p
	}
	t, now := r.published, time.Now()
	// Times count back from now, so that they fit those of events even after the clock was set.
	at := func(d time.Duration) time.Time { return now.Add(d - now.Sub(t.began)) }
	t.each(func(e *publicationEntry) {
		if e.Topic == topic || also(e.Topic) {
			p.Latest = append(p.Latest, Event{
				Time: at(e.last), First: at(e.first), Node: r.node, Kind: Publish,
				Client: e.Client, Topic: e.Topic, QoS: e.QoS, Retain: e.Retain, Expires: e.Expires,
			})
		}
	})
	s, _ := t.setOf(topic)
	forgot := time.Duration(s.forgot.Load())
	p.Since, p.Crowded = at(forgot), forgot > 0
	return p
}
