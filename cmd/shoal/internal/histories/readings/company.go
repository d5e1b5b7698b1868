package readings

import (
	"cmp"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/cmd/shoal/internal/message/payload"
)

// A field that has come beside another one is no new name of it. So an entry remembers up to 64 groups of fields that have
// come together, of which none contains another. A value has a bit for each of its groups. Most topics have one group, whose
// bit is a flag and takes no memory.

// company has the bits of an entry's further groups.
type company struct{ byPlace []uint64 }

const (
	firstGroup              uint64 = 1
	companyBytes, bitsBytes        = 32, 8
)

// bytes accepts nil.
func (c *company) bytes() int {
	if c == nil {
		return 0
	}
	return companyBytes + bitsBytes*cap(c.byPlace)
}

// company may return nil.
func (e *entry) company() *company {
	if e.extras == nil || e.extras.rarities == nil {
		return nil
	}
	return e.extras.rarities.company
}

// groupsOf returns 0 for a place without a value.
func (e *entry) groupsOf(place int) (groups uint64) {
	if place < 0 || place >= len(e.values) {
		return 0
	}
	if c := e.company(); c != nil && place < len(c.byPlace) {
		groups = c.byPlace[place]
	}
	if e.values[place].flags.has(isInFirstGroup) {
		groups |= firstGroup
	}
	return groups
}

func (e *entry) setGroups(place int, groups uint64) {
	e.values[place].flags.set(isInFirstGroup, groups&firstGroup != 0)
	c := e.company()
	if groups &^= firstGroup; groups == 0 && (c == nil || place >= len(c.byPlace)) {
		return
	}
	if c == nil {
		c = new(company)
		e.rare().company = c
	}
	c.byPlace = append(c.byPlace, make([]uint64, max(len(e.values)-len(c.byPlace), 0))...)
	c.byPlace[place] = groups
}

// cameTogether reports whether one sample has had the values at both places.
func (e *entry) cameTogether(a, b int) bool { return e.groupsOf(a)&e.groupsOf(b) != 0 }

// sampled is the place of a value, and the payload.Reading.Sample that has it.
type sampled struct {
	sample int32
	place  int
}

// noteCompany takes a message whose values have been added. The samples of a batch count one by one, because a firmware
// update may lie between them.
func (e *entry) noteCompany(readings []payload.Reading) {
	all := make([]sampled, 0, fewValues)
	for i, place := 0, -1; i < len(readings); i++ {
		if r := &readings[i]; !r.Kind.IsMarker() && !r.IsRepeat() {
			if place = e.find(r.Name, place+1); place >= 0 {
				all = append(all, sampled{r.Sample, place})
			}
		}
	}
	slices.SortFunc(all, func(a, b sampled) int { return cmp.Or(cmp.Compare(a.sample, b.sample), cmp.Compare(a.place, b.place)) })
	for all = slices.Compact(all); len(all) > 0; {
		n := 1
		for n < len(all) && all[n].sample == all[0].sample {
			n++
		}
		e.addGroup(all[:n])
		all = all[n:]
	}
}

// addGroup takes the values of one sample, sorted by place. Their group replaces those that it contains.
func (e *entry) addGroup(members []sampled) {
	common, free := ^uint64(0), ^uint64(0)
	for _, m := range members {
		common &= e.groupsOf(m.place)
	}
	if common != 0 || len(members) < 2 {
		return
	}
	// Of two names with one step each, neither can be taken for the other. They are worth no memory.
	if !slices.ContainsFunc(members, func(m sampled) bool { return strings.ContainsAny(e.values[m.place].name.text, "./") }) {
		free = firstGroup
	}
	for place, rest := 0, members; place < len(e.values) && free != 0; place++ {
		if len(rest) > 0 && rest[0].place == place {
			rest = rest[1:]
		} else {
			free &^= e.groupsOf(place)
		}
	}
	lowest := free & -free
	for _, m := range members {
		e.setGroups(m.place, e.groupsOf(m.place)&^free|lowest)
	}
}

// maxOtherNames bounds rivalNames. Beyond it, the numbers count whatever their names.
const maxOtherNames = 16

// rivalNames has the names of the numbers in a series of window.otherNames.
type rivalNames []string

// bytes accepts nil.
func (all *rivalNames) bytes() int {
	if all == nil {
		return 0
	}
	n := sliceBytes + headerBytes*cap(*all)
	for _, name := range *all {
		n += allocated(len(name))
	}
	return n
}

func (all *rivalNames) add(name string) {
	if len(*all) < maxOtherNames && !slices.Contains(*all, name) {
		*all = append(*all, strings.Clone(name))
	}
}

// areCompanions reports whether each of them has meanwhile come together with the value at a place. It accepts nil.
func (all *rivalNames) areCompanions(e *entry, place int) bool {
	return all == nil || len(*all) < maxOtherNames && !slices.ContainsFunc(*all, func(name string) bool { return !e.cameTogether(place, e.find(name, 0)) })
}
