// Package live keeps an old retained message from following a newer message of its topic. A shard sends retained
// messages to a new subscription page by page, which is called a retained send. Meanwhile the session also gets live messages.
// Topics records their topics, so that later pages can leave out what is out of date.
package live

import (
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"math"
	"slices"
	"strings"
	"sync/atomic"

	shoalpb "github.com/shoalmq/shoal/proto"
)

const (
	// MaxBytes limits the memory for the topics of all retained sends of a session. A retained send may wait for its
	// client for weeks, so it cannot track every topic. Forgetting a topic costs little: the session may
	// get its retained message a second time.
	MaxBytes = 1 << 20

	// topicBytes and clientBytes are the overhead of a topic and of a publisher.
	topicBytes  = 128
	clientBytes = 32

	// maxTopics limits the topics of a generation: see Age.
	maxTopics = 32 << 10

	// maxUnhashedBytes is the length of the longest topic that is stored by name, not by hash: see Key.
	maxUnhashedBytes = 256
)

// Topics are the topics of new messages since a retained send began.
type Topics struct {
	byName map[string]*Topic
	bytes  int
	young  int // topics in the younger generation: see Age
	// forgotten stands for all other topics if some were forgotten; else it is nil. Their publishers are
	// unknown. It only records that the session got their messages up to the index forgotten.Last.
	forgotten *Topic
	plain     map[Hash]struct{} // see plain.go

	// account maintains these fields. byBody has the topics by the number of their latest message in the
	// queue; unnumbered counts those whose number is not known.
	byBody                        map[uint64]string
	unnumbered, missed, owedBytes int
}

// Topic says which new messages of one topic the session got.
type Topic struct {
	name string // its key in Topics.byName
	// publishers are the clients that published the messages, ascending. nil means that any
	// client may have: the entry had format 1.
	publishers []string
	// Last is the index of the entry with the latest message.
	Last uint64
	// Given: a message took the place of the topic's retained message in the retained send, with
	// RETAIN 1.
	Given bool
	older bool // see Age
	// missed: the queue has lost the latest message. owed: the retained send has passed the topic without that
	// message, and must come back to it.
	missed, owed bool
	// body is the number of the latest message that the queue took, 0 if it is not known.
	body uint64
}

// Len returns the number of topics. Those that were forgotten count as one.
func (l *Topics) Len() int {
	if l.forgotten != nil {
		return len(l.byName) + 1
	}
	return len(l.byName)
}

// Bytes returns approximately how much memory the topics take.
func (l *Topics) Bytes() int { return l.bytes + len(l.plain)*plainBytes }

// Size is how much a new topic and its publisher take.
func Size(name, client string) int { return topicBytes + len(name) + clientBytes + len(client) }

// Key returns the name under which a topic is recorded since format 12: a hash, if the
// topic is long and has no record under its own name. So records are small, and none has to be
// forgotten because of its length.
func (l *Topics) Key(name string) string {
	if len(name) <= maxUnhashedBytes {
		return name
	}
	if short := hashOf(name); l.byName[short] != nil || l.byName[name] == nil {
		return short
	}
	return name
}

// lastHash is the latest result of hashOf: thousands of sessions may get the same message.
var lastHash atomic.Pointer[[2]string]

// hashOf returns a text that no topic has, because it begins with U+0000 ([MQTT-4.7.3-2]).
func hashOf(name string) string {
	if last := lastHash.Load(); last != nil && last[0] == name {
		return last[1]
	}
	sum := sha256.Sum256([]byte(name))
	short := "\x00" + hex.EncodeToString(sum[:])
	lastHash.Store(&[2]string{strings.Clone(name), short})
	return short
}

// Find returns the record of a topic, nil if there were no new messages.
func (l *Topics) Find(name string) *Topic {
	if t := l.byName[l.Key(name)]; t != nil {
		return t
	}
	return l.forgotten
}

// Add records a message that a client published to a topic, in the entry at an index. given
// says that it took the place of the topic's retained message in the retained send.
func (l *Topics) Add(name, client string, index uint64, given bool) {
	t := l.add(name, []string{})
	if t.publishers == nil {
		return // any client may have published them
	}
	l.account(t.name, t, -1)
	defer l.account(t.name, t, 1)
	t.Last, t.Given = index, t.Given || given
	if i, known := slices.BinarySearch(t.publishers, client); !known {
		t.publishers = slices.Insert(t.publishers, i, strings.Clone(client))
		l.bytes += clientBytes + len(client)
	}
}

// Missed records a message that the session did not get, because its queue was full. The retained send has to
// bring it, or a newer one, from a page that was read later.
func (l *Topics) Missed(name, client string, index uint64) {
	t := l.add(name, []string{})
	if t.publishers == nil {
		return
	}
	l.account(t.name, t, -1)
	defer l.account(t.name, t, 1)
	t.Last = index
	if i, known := slices.BinarySearch(t.publishers, client); known {
		t.publishers = slices.Delete(t.publishers, i, i+1)
		l.bytes -= clientBytes + len(client)
	}
}

// AddOfAnybody records a message without its publisher, as format 1 requires.
func (l *Topics) AddOfAnybody(name string) { l.add(name, nil) }

// Bound forgets the topics that are not owed once their size in bytes reaches most. index is as for
// Forget.
func (l *Topics) Bound(most int, index uint64) {
	if l.bytes-l.owedBytes >= most {
		l.Forget(index)
	}
}

// Age takes the place of Bound in format 1. Call it before a message of
// a topic is recorded. There are two generations of topics. If the younger one is full, the older one
// is forgotten.
func (l *Topics) Age(name string) {
	if l.young < maxTopics || l.byName[name] != nil {
		return
	}
	for name, t := range l.byName {
		if t.older {
			l.Passed(name)
		}
		t.older = true
	}
	l.young = 0
}

// Forget forgets all topics but the owed ones. index is that of the present entry: only a page that is read later can
// tell what is newer than the messages that the session got.
func (l *Topics) Forget(index uint64) {
	was := *l
	*l = l.Anew()
	if index > 0 { // pages of format 1 do not say when they were read
		l.forgotten = &Topic{publishers: []string{}, Last: index, missed: was.missed > 0 || was.forgotten != nil && was.forgotten.missed}
	}
	if was.owedBytes == 0 {
		return
	}
	for name, t := range was.byName {
		if t.owed {
			l.put(name, &Topic{publishers: []string{}, Last: t.Last, Given: t.Given, missed: true, owed: true})
		}
	}
}

// add returns the record of a topic. If there is none, it makes one with these publishers.
func (l *Topics) add(name string, publishers []string) *Topic {
	t := l.byName[name]
	if t == nil {
		t = &Topic{publishers: publishers}
		l.put(strings.Clone(name), t)
	}
	return t
}

func (l *Topics) put(name string, t *Topic) {
	if l.byName == nil {
		l.byName = map[string]*Topic{}
	}
	l.byName[name], t.name = t, name
	l.account(name, t, 1)
	l.bytes += t.size(name)
	if !t.older {
		l.young++
	}
}

// Passed forgets a topic that the retained send has passed.
func (l *Topics) Passed(name string) {
	name = l.Key(name)
	if t := l.byName[name]; t != nil {
		l.bytes -= t.size(name)
		l.account(name, t, -1)
		delete(l.byName, name)
		if !t.older {
			l.young--
		}
	}
}

// size returns approximately how much memory the record takes.
func (t *Topic) size(name string) int {
	size := topicBytes + len(name)
	for _, client := range t.publishers {
		size += clientBytes + len(client)
	}
	return size
}

// MayBeValue reports whether the next message of the topic may take the place of its
// retained message in the retained send.
func (t *Topic) MayBeValue() bool { return t == nil || t.publishers != nil && !t.Given }

// IsFrom reports whether the client may have published one of the messages.
func (t *Topic) IsFrom(client string) bool {
	return t.publishers == nil || slices.Contains(t.publishers, client)
}

// Record adds the topics to the row of the retained send.
func (l *Topics) Record(row *shoalpb.ReplayRow) {
	if l.forgotten != nil {
		row.Seen = append(row.Seen, &shoalpb.LiveRow{Last: l.forgotten.Last, Missed: l.forgotten.missed})
	}
	var older []*shoalpb.LiveRow
	for _, name := range slices.Sorted(maps.Keys(l.byName)) {
		t := l.byName[name]
		seen := &shoalpb.LiveRow{Topic: name, Publishers: t.publishers, Last: t.Last, Given: t.Given, Older: t.older, Body: t.body, Missed: t.missed, Owed: t.owed}
		switch {
		case t.publishers == nil && t.older:
			row.Older = append(row.Older, name)
		case t.publishers == nil:
			row.Live = append(row.Live, name)
		case t.older:
			older = append(older, seen)
		default:
			row.Seen = append(row.Seen, seen)
		}
	}
	row.Seen = append(row.Seen, older...)
	for topic := range l.plain {
		row.Plain = append(row.Plain, uint64(topic))
	}
	slices.Sort(row.Plain)
}

// Restore returns the topics of a row.
func Restore(row *shoalpb.ReplayRow) (l Topics) {
	for _, topic := range row.Plain {
		l.AddPlain(Hash(topic), math.MaxInt)
	}
	for _, name := range row.Live {
		l.put(name, &Topic{})
	}
	for _, name := range row.Older {
		l.put(name, &Topic{older: true})
	}
	for _, r := range row.Seen {
		t := &Topic{publishers: append([]string{}, r.Publishers...), Last: r.Last, Given: r.Given, older: r.Older, body: r.Body, missed: r.Missed, owed: r.Owed}
		if r.Topic == "" {
			l.forgotten = t
			continue
		}
		l.put(r.Topic, t)
	}
	return l
}
