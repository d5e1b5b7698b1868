package access

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
)

// Fingerprint stands for a set of users, rules or keys, so that nodes can compare theirs. Whoever has
// it can check a guess of the secrets in the set, so only nodes may see its sums. Nodes of different
// versions compare fingerprints: the text of an item must never change.
type Fingerprint struct {
	// Count is the number of different items.
	Count int
	// Sum is the same for the same items, in any order.
	Sum [sha256.Size]byte
	// Salted is the sum of password hashes, and zero for other sets. It also differs for the same
	// passwords, if they were hashed with different salts.
	Salted [sha256.Size]byte
}

// NewFingerprint returns the fingerprint of a set. It reorders items.
func NewFingerprint(items []string) Fingerprint {
	slices.Sort(items)
	items = slices.Compact(items)
	h := sha256.New()
	var buf []byte
	for _, item := range items {
		buf = append(binary.AppendUvarint(buf[:0], uint64(len(item))), item...)
		h.Write(buf)
	}
	return Fingerprint{Count: len(items), Sum: [sha256.Size]byte(h.Sum(nil))}
}
