package event

import (
	"hash/maphash"
	"slices"
	"sync"
	"unsafe"
)

const (
	// The history is partitioned by client. So a client with many different events displaces the
	// events of only a few others, and callers of Note seldom wait for one another.
	numPartitions = 64
	// maxPartitionEvents and maxPartitionBytes bound a partition. The bytes are those of the texts of all its events,
	// because Topic Names and Client Identifiers can be long. An event with more than that is not
	// kept.
	maxPartitionEvents = 64
	maxPartitionBytes  = 16 << 10
	// maxHistoryBytes is the most memory that all partitions take: 2.5 MiB.
	maxHistoryBytes = numPartitions * (maxPartitionBytes + maxPartitionEvents*slotBytes)
	slotBytes       = int(unsafe.Sizeof(slot{})) + 8
)

// history holds the events that Recorder.Recent returns. seed is immutable.
type history struct {
	seed       maphash.Seed
	partitions [numPartitions]partition
}

// partition has the events of some of the clients. mu guards all fields.
type partition struct {
	mu sync.Mutex
	// slots are filled in turn. When there are maxPartitionEvents, next is the one to use again.
	slots []slot
	next  int
	// keys has the hash of each slot's event, 0 for an empty slot.
	keys  []uint64
	bytes int // capacity of all slots' texts
}

// slot is a kept event. The strings of the event are in text, one after the other, so that a
// later event can use the same memory.
type slot struct {
	event Event // the event without its strings, which are in text
	text  []byte
	ends  [len(stringFields{})]uint32
	// repeated: the event happened again since nextSlot has last looked at the slot.
	repeated bool
}

// stringFields points to the strings of an event that are kept.
type stringFields [7]*string

// texts returns the strings of e, first the three that isRepeatedBy compares.
func texts(e *Event) stringFields {
	return stringFields{&e.Client, &e.Topic, &e.Reason, &e.Publisher, &e.User, &e.Shard, &e.Target}
}

// add keeps a copy of an event.
func (k *history) add(e *Event) {
	size := 0
	for _, t := range texts(e) {
		size += len(*t)
	}
	if size > maxPartitionBytes {
		return
	}
	client := maphash.String(k.seed, e.Client)
	key := client*31 + maphash.String(k.seed, string(e.Kind))
	key = key*31 + maphash.String(k.seed, e.Topic)
	key = key*31 + maphash.String(k.seed, e.Reason) | 1
	p := &k.partitions[client%numPartitions]
	p.mu.Lock()
	defer p.mu.Unlock()
	i := slices.Index(p.keys, key)
	if i >= 0 && p.slots[i].isRepeatedBy(e) {
		p.bytes += p.slots[i].countRepeat(e, size)
	} else {
		i = p.nextSlot()
		p.keys[i] = key
		p.bytes += p.slots[i].fill(e, size)
	}
	for next := i + 1; p.bytes > maxPartitionBytes; next++ { // from the oldest on
		if next %= len(p.slots); next != i {
			p.bytes -= cap(p.slots[next].text)
			p.slots[next], p.keys[next] = slot{}, 0
		}
	}
}

// nextSlot returns the slot for a new event: a new one, or that of the oldest event which has not
// been repeated lately.
func (p *partition) nextSlot() int {
	if len(p.slots) < maxPartitionEvents {
		p.slots, p.keys = append(p.slots, slot{}), append(p.keys, 0)
		return len(p.slots) - 1
	}
	for {
		i := p.next
		p.next = (i + 1) % len(p.slots)
		if !p.slots[i].repeated {
			return i
		}
		p.slots[i].repeated = false
	}
}

// fill stores an event whose texts have size bytes. It returns by how much the capacity of text
// has grown.
func (s *slot) fill(e *Event, size int) int {
	before := cap(s.text)
	if before < size || before > 4*size+256 {
		s.text = make([]byte, 0, size)
	}
	s.text = s.text[:0]
	s.event, s.repeated = *e, false
	for i, t := range texts(&s.event) {
		s.text = append(s.text, *t...)
		s.ends[i] = uint32(len(s.text))
		*t = ""
	}
	s.event.First, s.event.Count = e.Time, max(e.Count, 1)
	return cap(s.text) - before
}

// isRepeatedBy reports whether e is the slot's event once more.
func (s *slot) isRepeatedBy(e *Event) bool {
	client, topic, reason := s.text[:s.ends[0]], s.text[s.ends[0]:s.ends[1]], s.text[s.ends[1]:s.ends[2]]
	return s.event.Kind == e.Kind && string(client) == e.Client && string(topic) == e.Topic && string(reason) == e.Reason
}

// countRepeat counts a repeat and stores e as the slot's event, because e may have another user or
// publisher. Like fill, it returns by how much text has grown.
func (s *slot) countRepeat(e *Event, size int) int {
	first, count := s.event.First, s.event.Count
	grown := s.fill(e, size)
	s.event.First, s.event.Count, s.repeated = first, count+s.event.Count, true
	return grown
}

// copy returns the event with its strings.
func (s *slot) copy() Event {
	e, text, begin := s.event, string(s.text), uint32(0)
	for i, t := range texts(&e) {
		*t = text[begin:s.ends[i]]
		begin = s.ends[i]
	}
	return e
}

// matching returns the events that a filter selects, in no particular order.
func (k *history) matching(f *Filter) (events []Event) {
	for i := range k.partitions {
		p := &k.partitions[i]
		p.mu.Lock()
		for j := range p.slots {
			if p.keys[j] != 0 {
				if e := p.slots[j].copy(); f.Matches(&e) {
					events = append(events, e)
				}
			}
		}
		p.mu.Unlock()
	}
	return events
}

func (k *history) size() (bytes int) {
	for i := range k.partitions {
		p := &k.partitions[i]
		p.mu.Lock()
		bytes += p.bytes + len(p.slots)*slotBytes
		p.mu.Unlock()
	}
	return bytes
}
