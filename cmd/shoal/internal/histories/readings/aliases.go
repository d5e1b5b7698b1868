package readings

import (
	"cmp"
	"slices"

	"github.com/shoalmq/shoal/cmd/shoal/internal/message/payload"
)

// A birth of Sparkplug B may give the aliases other meanings, and a window still has messages from before it.

const maxEarlierBirths, earlierBirthsBytes = 8, 192

// earlierBirths has the births of an entry before its last one.
type earlierBirths struct {
	list []payload.Event // the newest first
	size int
}

// bytes accepts nil.
func (all *earlierBirths) bytes() int {
	if all == nil {
		return 0
	}
	return earlierBirthsBytes + all.size
}

// earlierBirths may return nil.
func (e *entry) earlierBirths() *earlierBirths {
	if e.extras == nil || e.extras.rarities == nil {
		return nil
	}
	return e.extras.rarities.births
}

// noteBirth takes the births in any order, and more than once.
func (e *entry) noteBirth(end uint64, data []byte) (isLast bool) {
	life := &e.extras.life
	earlier := life.Birth
	if isLast = life.NoteBirth(end, data); earlier.Birth == nil || earlier.End == end {
		return isLast
	}
	if !isLast {
		earlier = payload.Event{End: end}
	}
	if e.rare().births == nil {
		e.rare().births = new(earlierBirths)
	}
	all := e.earlierBirths()
	i, isKnown := slices.BinarySearchFunc(all.list, earlier.End, func(b payload.Event, end uint64) int { return cmp.Compare(end, b.End) })
	if isKnown || i == maxEarlierBirths {
		return isLast
	}
	if earlier.Birth == nil {
		earlier.Birth = payload.ParseBirth(data)
	}
	all.list = slices.Insert(all.list[:min(len(all.list), maxEarlierBirths-1)], i, earlier)
	all.share(life.Birth.Birth)
	return isLast
}

// share lets births that declare the same use the same memory.
func (all *earlierBirths) share(last *payload.Birth) {
	all.size = 0
	for _, b := range all.list {
		all.size, last = all.size+b.Share(last), b.Birth
	}
}

// forgetBirths drops the earlier births that have left the history, which begins at the offset first.
func (e *entry) forgetBirths(first uint64) {
	all := e.earlierBirths()
	if all == nil || all.list[len(all.list)-1].End > first {
		return
	}
	if all.list = slices.DeleteFunc(all.list, func(b payload.Event) bool { return b.End <= first }); len(all.list) == 0 {
		e.rare().births = nil
		return
	}
	all.share(e.extras.life.Birth.Birth)
}

// birthAt returns what is declared for the message with this end, or nil if that is not known.
func (e *entry) birthAt(end uint64) *payload.Birth {
	b, all := e.extras.life.BirthAt(end), e.earlierBirths()
	if b != nil || all == nil {
		return b
	}
	if i := slices.IndexFunc(all.list, func(b payload.Event) bool { return b.End <= end }); i >= 0 {
		return all.list[i].Birth
	}
	return nil
}
