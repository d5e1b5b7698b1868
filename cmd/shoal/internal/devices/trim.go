package devices

import (
	"cmp"
	"math/bits"
	"slices"
	"strings"
)

// userRank is above the rank of any client.
const userRank = 63

// rank says how much an entry looks like a real device: one that was there for long, and came back.
// It is 0 for a Client Identifier that was used for less than a minute.
func (t *table) rank(e *entry, r *record) int {
	if name, ok := strings.CutPrefix(e.key(), userKind); ok {
		if t.isUser(name) {
			return userRank
		}
		return 0
	}
	rank := bits.Len32(uint32(max(r.seen-r.first, 0) / 60))
	if rank > 0 && r.total(countConnects) > 1 {
		rank += 4
	}
	return rank
}

// candidate is an entry that a trim may remove.
type candidate struct {
	entry *entry
	atMs  int64
}

// trimming frees a part of the table, from the lowest rank up. Connected devices stay. Each new entry does a slice of
// that work, because the readers of all connections stand still while one of them waits for the table.
type trimming struct {
	// unranked is the key at which the ranking goes on, "" once that is complete.
	unranked string
	ranks    [userRank + 1][]candidate
	// victims are what is left of the rank before nextRank, in the order of their removal.
	victims  []candidate
	nextRank int
}

// makeRoom is called before an entry is added. The ranking begins early, so that it is complete when the table is full.
func (t *table) makeRoom(now int64) {
	if t.trimming == nil {
		if t.bytes < t.maxBytes-t.maxBytes/rankingDivisor || t.offered < t.maxBytes/trimDivisor {
			return
		}
		t.trimming = &trimming{unranked: clientKind}
	}
	for t.trimSlice(now); t.trimming != nil && t.bytes >= t.maxBytes; {
		t.trimSlice(now)
	}
}

func (t *table) trimSlice(now int64) {
	switch x := t.trimming; {
	case x.unranked != "":
		t.rankSlice(x)
	case x.nextRank > 0 || t.bytes >= t.maxBytes:
		t.removeSlice(x, now)
	}
}

func (t *table) rankSlice(x *trimming) {
	from, left := x.unranked, trimEntries
	x.unranked = ""
	t.each(from, func(e *entry) bool {
		if left--; left < 0 {
			x.unranked = e.key()
			return false
		}
		r := e.record()
		rank := t.rank(e, &r)
		x.ranks[rank] = append(x.ranks[rank], candidate{e, max(r.connection.atMs, 1000*max(r.first, r.forgotten))})
		return true
	})
}

// noteNew makes an entry a candidate if the ranking has passed its key.
func (x *trimming) noteNew(e *entry, now int64) {
	if x != nil && x.nextRank == 0 && (x.unranked == "" || e.key() < x.unranked) {
		x.ranks[0] = append(x.ranks[0], candidate{e, 1000 * now})
	}
}

func (t *table) removeSlice(x *trimming, now int64) {
	target := t.maxBytes - t.maxBytes/trimDivisor
	for range trimEntries {
		for len(x.victims) == 0 {
			if x.nextRank == len(x.ranks) { // another try is futile until much has changed
				t.trimming, t.offered = nil, 0
				return
			}
			if x.nextRank > 0 {
				t.overflowed = now
			}
			x.victims = inOrderOfRemoval(x.ranks[x.nextRank], t.bytes-target)
			x.nextRank++
		}
		c := x.victims[0]
		x.victims = x.victims[1:]
		r := c.entry.record()
		if rank := t.rank(c.entry, &r); rank >= x.nextRank { // it has risen since the ranking
			x.ranks[rank] = append(x.ranks[rank], c)
		} else if !c.entry.isConnected() {
			t.remove(c.entry, now)
		}
		if t.bytes <= target {
			t.trimming = nil
			return
		}
	}
}

// inOrderOfRemoval puts those last that are to stay when excess bytes have gone: the oldest, which a flood of
// identifiers must not displace, and some of the newest, which had no time to earn a rank.
func inOrderOfRemoval(list []candidate, excess int) []candidate {
	list = slices.DeleteFunc(list, func(c candidate) bool { return c.entry.isConnected() })
	slices.SortFunc(list, func(a, b candidate) int { return cmp.Compare(b.atMs, a.atMs) })
	spare := -excess
	for _, c := range list {
		spare += c.entry.bytes()
	}
	start := 0
	for newest := spare / 4; newest > 0; start++ {
		newest -= list[start].entry.bytes()
	}
	return append(list[start:], list[:start]...)
}

func (t *table) remove(e *entry, now int64) {
	t.entries.Delete(e)
	t.bytes -= e.bytes()
	t.isDirty, t.hasShrunk, t.trimmedAt = true, true, t.version
	t.keepUser(e, local, now)
}
