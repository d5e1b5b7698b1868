package topic

import (
	"hash/maphash"
	"slices"
	"strings"
)

// Patterns counts the patterns of sessions' Topic Filters, by session. The pattern of a filter is where
// it has wildcards, and its Share Name: "a/+/b/+" and "c/+/d/+" have the same.
//
// Two different filters with the same pattern never match the same Topic Name. So MaxPatterns bounds how
// many filters of one session match a message, and what they add to the search for its subscribers.
// Filters that are not shared and have at most one wildcard are not counted: there are only as many such
// patterns as levels.
//
// Patterns are not safe for concurrent use.
type Patterns[S comparable] map[S][]pattern

type pattern struct {
	hash  uint64
	count int // filters
}

var patternSeed = maphash.MakeSeed()

// patternOf returns a hash of a valid filter's pattern, 0 if the filter is not counted.
func patternOf(filter string) uint64 {
	share := ""
	if tail, ok := strings.CutPrefix(filter, sharePrefix); ok {
		share, filter, _ = strings.Cut(tail, separator)
	}
	var h maphash.Hash
	h.SetSeed(patternSeed)
	h.WriteString(share)
	wildcards, place := 0, byte(0) // there are at most MaxLevels places
	for level := range strings.SplitSeq(filter, separator) {
		if level == "+" || level == "#" {
			wildcards++
			h.WriteByte(level[0])
			h.WriteByte(place)
		}
		place++
	}
	if share == "" && wildcards < 2 {
		return 0
	}
	return h.Sum64() | 1
}

// Add counts a new filter of a session.
func (p Patterns[S]) Add(session S, filter string) {
	hash := patternOf(filter)
	if hash == 0 {
		return
	}
	if i := find(p[session], hash); i >= 0 {
		p[session][i].count++
		return
	}
	p[session] = append(p[session], pattern{hash, 1})
}

// Remove undoes Add.
func (p Patterns[S]) Remove(session S, filter string) {
	hash := patternOf(filter)
	if hash == 0 {
		return
	}
	list := p[session]
	i := find(list, hash)
	if list[i].count--; list[i].count > 0 {
		return
	}
	if len(list) == 1 {
		delete(p, session)
		return
	}
	p[session] = slices.Delete(list, i, i+1)
}

// Fit reports whether a session may get these filters: whether it then has at most MaxPatterns, or no
// more than now.
func (p Patterns[S]) Fit(session S, filters ...string) bool {
	var more []pattern
	for _, filter := range filters {
		hash := patternOf(filter)
		if hash == 0 || find(p[session], hash) >= 0 || find(more, hash) >= 0 {
			continue
		}
		if more = append(more, pattern{hash: hash}); len(p[session])+len(more) > MaxPatterns {
			return false
		}
	}
	return true
}

func find(list []pattern, hash uint64) int {
	return slices.IndexFunc(list, func(x pattern) bool { return x.hash == hash })
}
