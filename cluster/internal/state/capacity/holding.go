package capacity

import (
	"cmp"
	"slices"
)

// Holding is a queue or a history as its shard knows it. Only the leader knows how well the records compress.
// Its name is in a released signature of package shard.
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
	// Stored is its size for the quotas and evictions of a shoalpb.Room: Records, and the whole messages of the head.
	Stored uint64
	// IsShared: others have most of what it takes, too.
	IsShared bool
	// IsRead: its client is connected. Then the head has what was read ahead of the tail, and may be much larger than that was.
	IsRead bool
	// Spare is the fraction of its messages that may be evicted.
	Spare float64
}

// usage returns s in bytes on disk, and what is worthless besides.
func (s *Source) usage() (u Usage, worthless uint64) {
	head := s.Head - s.WorthlessHead
	if s.IsRead { // or reading a full queue would push messages out
		head = uint64(s.Ratio * float64(head))
	}
	size := head + uint64(s.Ratio*float64(less(s.Records, s.WorthlessRecords)))
	away := s.AwayMs
	if s.IsShared { // a message is freed only when all have lost it, so none of them goes before the others
		away = min(away, s.AgeMs)
	}
	return Usage{
		Owner: s.User, IsHistory: s.IsHistory, Size: size, Evictable: uint64(s.Spare * float64(size)), AwayMs: away, AgeMs: s.AgeMs,
	}, s.WorthlessHead + uint64(s.Ratio*float64(s.WorthlessRecords))
}

// offset lowers the bytes to evict of each source by what others lose too much: a queue can only lose whole messages. Otherwise
// a hundred queues that have to free a few bytes each would lose a hundred messages.
func offset(amounts []uint64, sources []Source) {
	var victims []int
	for i, bytes := range amounts {
		if bytes > 0 && !sources[i].IsShared { // a message that others have is freed only when all have lost it
			victims = append(victims, i)
		}
	}
	slices.SortStableFunc(victims, func(a, b int) int { return cmp.Compare(amounts[b], amounts[a]) })
	var excess uint64
	for _, i := range victims {
		if amounts[i], excess = less(amounts[i], excess), less(excess, amounts[i]); amounts[i] > 0 {
			excess = less(sources[i].Oldest, amounts[i])
		}
	}
}

// eviction returns how much of Stored has to go to free some bytes on disk. The head goes first.
//
// The result is at most an eighth of it. A message that several queues have is freed only when all have lost it, so each should
// lose a little before any loses much.
func (s *Source) eviction(bytes uint64) uint64 {
	evicted := float64(less(bytes, s.Head)) / s.Ratio
	if s.Head > 0 {
		evicted += float64(s.Stored-s.Records) * float64(min(bytes, s.Head)) / float64(s.Head)
	}
	return max(min(uint64(evicted), s.Stored/8), 1)
}
