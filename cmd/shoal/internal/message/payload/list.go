package payload

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
)

// maxUnitBytes bounds a unit that becomes part of a name.
const maxUnitBytes = 32

func (r *Reader) walkList(name string, n node, depth int, c context) {
	var b base
	batch := r.batchIn(n, depth, c)
	m, i, hasKeys, hasDevices := r.members(n), 0, false, false
	for ; r.failure != tooManyText; i++ {
		_, value, ok := m.next()
		if !ok {
			break
		}
		var it item
		inner := c
		if value.kind == object {
			it = r.itemKey(value, &b)
			inner = r.withKeys(value, c, &it)
		}
		if inner.Device() != c.Device() && depth+1 < maxDepth {
			hasDevices = true
			r.walkDevice(name, value, depth, inner, &it, b.value)
			continue
		}
		hasKeys, inner.isInItem, inner.isBatched = hasKeys || it.key != "", true, c.isBatched || batch != nil
		inner.isRepeat = c.isRepeat || batch != nil
		if batch == nil || i < MaxPositions || it.key != "" || r.wanted != nil { // a batch is complete without its positions
			r.walkItem(name, i, value, depth, inner, &it, b.value)
		}
	}
	if r.wanted == nil && !hasKeys && !hasDevices && i > 0 {
		r.add(Reading{Name: name, Kind: Length, value: node{raw: strconv.Itoa(i)}, context: context{source: c.source}})
	}
	if m.isBroken {
		r.failure = brokenText
	}
	if len(batch) > MaxPositions { // if not all fit, the newest must
		slices.Reverse(batch)
	}
	for i := 0; i < len(batch) && r.failure != tooManyText; i++ {
		r.samples++
		batch[i].Sample, batch[i].isBatched = r.samples, true
		r.walkObject(name, batch[i].node, depth, batch[i].context, nil)
	}
}

// walkItem reads the item at position i by its key, or else by that position. With -1 it has no position.
func (r *Reader) walkItem(list string, i int, n node, depth int, c context, it *item, base float64) {
	position, hasUnit := strconv.Itoa(i), it.key != "" && it.hasValue && it.unit != "" && len(it.unit) <= maxUnitBytes
	if r.wanted != nil {
		switch want := r.wanted.steps[depth]; {
		case want == step{it.key, true}:
		case want == step{text: position}:
			it.key = it.key[:min(len(it.key), MaxNameBytes)] // each of its readings gets a copy
		case hasUnit && want == step{it.key + "/" + it.unit, true}:
			it.key = want.text
		default:
			return
		}
	}
	if r.takesAll && len(list)+len(it.key) > MaxNameBytes {
		it.key = ""
	}
	switch {
	case r.wanted == nil && !r.takesAll && (it.key == "" && i >= MaxPositions || len(list)+len(it.key) > MaxNameBytes):
		r.isCut = true
		return
	case it.key == "":
		r.walk(memberName(list, position), n, depth+1, c)
		return
	case depth+1 >= maxDepth:
		r.isCut = true
		return
	case r.wanted != nil && depth+1 == len(r.wanted.steps):
		return
	case r.wanted == nil && i >= 0:
		r.add(Reading{Name: memberName(list, position), Kind: Position, value: node{raw: it.key}, context: context{source: c.source}})
	}
	if c.base = base; c.TimeUs() == 0 {
		c.at = cmp.Or(it.at, c.at)
	}
	name, from := ItemName(list, it.key), len(r.readings)
	if r.walkObject(name, n, depth+1, c, it); hasUnit && r.wanted == nil {
		r.addByUnit(name, it.unit, from)
	}
}

// addByUnit repeats the value of the item whose readings begin at from, because two records may differ only in their unit.
func (r *Reader) addByUnit(item, unit string, from int) {
	r.steps += len(r.readings) - from
	value := item + ".v"
	if i := slices.IndexFunc(r.readings[from:], func(x Reading) bool { return x.Name == value && x.Kind == Plain }); i >= 0 {
		x := r.readings[from+i]
		r.add(Reading{Name: item, Kind: Unit, value: node{raw: unit}, context: context{source: x.source}})
		x.Name = NameWithUnit(item, unit)
		r.add(x)
	}
}

// walkDevice reads an item in which Keys have found a device. In that device's row it needs no name, unless it is one of its tags.
func (r *Reader) walkDevice(list string, n node, depth int, c context, it *item, base float64) {
	for role, part := range it.parts {
		if c.isDevice(part) {
			it.parts[role] = ""
		}
	}
	if it.key = it.joinedParts(); it.key != "" && it.hasValue {
		r.walkItem(list, -1, n, depth, c, it, base)
		return
	}
	r.samples++
	if c.Sample, c.isBatched = r.samples, true; c.TimeUs() == 0 && it.isSample {
		c.at = it.at
	}
	r.walkObject(list, n, depth, c, nil)
}

// sample is an item of a batch.
type sample struct {
	node
	context
}

// batchIn returns the items of a list by their times, if it is a batch: all are objects, and all have different times.
// Items with keys are different things, except in a payload that is a list of what could each be a payload.
func (r *Reader) batchIn(list node, depth int, c context) (batch []sample) {
	var b base
	unit := ""
	for m := r.members(list); !c.isBatched; {
		_, n, ok := m.next()
		if !ok {
			break
		}
		if n.kind != object {
			return nil
		}
		it := r.itemKey(n, &b)
		x := sample{n, r.withKeys(n, c, &it)}
		hasOwnTime := x.TimeUs() != 0 && x.source != c.source && !x.HasBadTime()
		isTag := it.key != "" && (depth > 0 || it.hasValue || b.name != "" || isWriter(it.members[deviceRole]) || strings.EqualFold(it.members[idRole], "nodeId"))
		if !it.isSample && !hasOwnTime || isTag || x.Device() != c.Device() || len(batch) > 0 && it.unit != unit {
			return nil
		}
		if unit = it.unit; !hasOwnTime {
			x.at = it.at
		}
		batch = append(batch, x)
	}
	slices.SortFunc(batch, func(a, b sample) int { return cmp.Compare(a.at, b.at) })
	if n := len(batch); len(slices.CompactFunc(batch, func(a, b sample) bool { return a.at == b.at })) < n {
		return nil
	}
	return batch
}
