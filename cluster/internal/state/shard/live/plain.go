package live

import (
	"crypto/sha256"
	"encoding/binary"
)

// This file tracks the topics whose latest live message was plain: it had no RETAIN. Their retained messages are older,
// so the retained send leaves them out. No later page can make up for a forgotten topic of this kind, and most have no retained
// message at all. So they are kept as hashes, until the retained send ends.

// plainBytes is the memory of one such topic.
const plainBytes = 16

// Hash names a topic. A client cannot find another topic with the same hash.
type Hash uint64

// HashOf returns the hash of a Topic Name.
func HashOf(name string) Hash {
	sum := sha256.Sum256([]byte(name))
	return Hash(binary.BigEndian.Uint64(sum[:]))
}

// AddPlain records a plain message, unless such topics take more than most bytes already.
func (l *Topics) AddPlain(topic Hash, most int) {
	if len(l.plain)*plainBytes > most {
		return
	}
	if l.plain == nil {
		l.plain = map[Hash]struct{}{}
	}
	l.plain[topic] = struct{}{}
}

// RemovePlain records that a retained message has followed the plain ones of a topic.
func (l *Topics) RemovePlain(topic Hash) { delete(l.plain, topic) }

// EndsPlain reports whether the latest message of a topic was plain.
func (l *Topics) EndsPlain(name string) bool {
	if len(l.plain) == 0 {
		return false
	}
	_, ok := l.plain[HashOf(name)]
	return ok
}

// Anew returns what a retained send that starts again still has to know.
func (l *Topics) Anew() Topics { return Topics{plain: l.plain} }
