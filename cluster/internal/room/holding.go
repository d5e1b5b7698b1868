package room

import (
	"cmp"
	"slices"
)

// Holding is a queue or a history as its shard knows it. Only the leader knows how well the records compress.
type Holding struct {
	Client        string
	User          uint64
	IsHistory     bool
	AwayMs, AgeMs uint64
	// Head is about what the head takes of the state file. A message that several queues have is divided among them.
	// Records is the size of the spool with the ID Spool before compression.
	Head, Records, Spool uint64
	// Oldest is the part of Head that its oldest unsent message takes.
	Oldest uint64
	// WorthlessHead and WorthlessRecords are the parts of them that no client will get.
	WorthlessHead, WorthlessRecords uint64
	// Stored is its size for the limits and evictions of a shoalpb.Room: Records, and the whole messages of the head.
	Stored uint64
	// IsShared: others have most of what it takes, too.
	IsShared bool
	// IsRead: its client is connected. Then the head has what was read ahead of the tail, and may be much larger than that was.
	IsRead bool
	// Spare is the fraction of its messages that it can give.
	Spare float64
}

// Holder returns h in bytes on disk, and what is worthless besides. ratio is what a byte of its records takes.
func (h *Holding) Holder(ratio float64) (holder Holder, worthless uint64) {
	head := h.Head - h.WorthlessHead
	if h.IsRead { // or reading a full queue would push messages out
		head = uint64(ratio * float64(head))
	}
	size := head + uint64(ratio*float64(less(h.Records, h.WorthlessRecords)))
	away := h.AwayMs
	if h.IsShared { // a message is freed only when all have lost it, so none of them pays before the others
		away = min(away, h.AgeMs)
	}
	return Holder{
		User: h.User, IsHistory: h.IsHistory, Size: size, Spare: uint64(h.Spare * float64(size)), AwayMs: away, AgeMs: h.AgeMs,
	}, h.WorthlessHead + uint64(ratio*float64(h.WorthlessRecords))
}

// Offset lowers pays, the bytes that a bill asks of each holding, by what others give too much: a queue can only lose whole
// messages. Otherwise a hundred queues that owe a few bytes each would lose a hundred messages.
func Offset(pays []uint64, holding func(i int) *Holding) {
	var debtors []int
	for i, bytes := range pays {
		if bytes > 0 && !holding(i).IsShared { // a message that others have is freed only when all have lost it
			debtors = append(debtors, i)
		}
	}
	slices.SortStableFunc(debtors, func(a, b int) int { return cmp.Compare(pays[b], pays[a]) })
	var excess uint64
	for _, i := range debtors {
		if pays[i], excess = less(pays[i], excess), less(excess, pays[i]); pays[i] > 0 {
			excess = less(holding(i).Oldest, pays[i])
		}
	}
}

// Eviction returns how much of Stored has to go to free some bytes on disk. The head goes first.
//
// The result is at most an eighth of it. A message that several queues have is freed only when all have lost it, so each should
// lose a little before any loses much.
func (h *Holding) Eviction(bytes uint64, ratio float64) uint64 {
	evicted := float64(less(bytes, h.Head)) / ratio
	if h.Head > 0 {
		evicted += float64(h.Stored-h.Records) * float64(min(bytes, h.Head)) / float64(h.Head)
	}
	return max(min(uint64(evicted), h.Stored/8), 1)
}
