package directory

import (
	"slices"
	"strings"
	"unsafe"

	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// routes owns the routes: for each Topic Filter, and for each Shared Subscription, the targets that
// have subscribers. It also knows which of them the state file lacks. Code that changes the targets of
// a filter calls markDirty first, and calls record if Match may return something else.
type routes struct {
	filters filterList
	trie    topic.Trie[filterPos] // index of the plain filters
	shared  shares
	sources sources
	kept    map[string]keptRoutes // by node
	recent  recentChanges
	// dirty are the filters whose routes changed since the last checkpoint was frozen. A filter that was
	// removed and added again may be listed several times. nextCheckpoint is the number of the checkpoint
	// that will write them.
	dirty          nameList
	nextCheckpoint uint32
	// frozen is the checkpoint that is being written, if any.
	frozen *Checkpoint
	// sweepCursor is the position after the next filter that sweep scans for the first dead process. It is
	// 0 before that scan begins.
	sweepCursor filterPos
}

func newRoutes() *routes {
	return &routes{trie: topic.Trie[filterPos]{Unordered: true}, sources: sources{ids: map[Source]int{}}, kept: map[string]keptRoutes{}, nextCheckpoint: 1}
}

// apply adds or removes one route. An invalid filter is answered with "quota".
func (r *routes) apply(source Source, c *shoalpb.RouteChange) *shoalpb.Answer {
	_, _, shared, err := topic.ParseShare(c.Filter)
	if err != nil || c.Qos > 2 {
		return &shoalpb.Answer{Code: shoalpb.Code_CODE_QUOTA}
	}
	switch {
	case shared && c.Present:
		r.setShare(source, c.Filter, memberCount{uint8(c.Qos), c.Members, c.Attached, c.Behind, topic.Seats(c.Seats), c.AtMostOnce})
	case shared:
		r.removeShare(source, c.Filter)
	case c.Present:
		r.set(source, c.Filter, uint8(c.Qos))
	default:
		r.remove(source, c.Filter)
	}
	return nil
}

// markDirty must be called before the routes of f change, because a checkpoint that is being written
// may need the old routes.
func (r *routes) markDirty(f *filter) {
	if f.dirtyIn == r.nextCheckpoint {
		return
	}
	if r.frozen != nil {
		r.frozen.save(f.name)
	}
	f.dirtyIn = r.nextCheckpoint
	r.dirty.add(f.name)
}

// find returns the record of a plain filter, nil if it has no routes.
func (r *routes) find(filter string) *filter {
	if p := r.trie.Find(filter); p != nil {
		return r.filters.at(*p)
	}
	return nil
}

// findOrAdd returns the record of a plain filter, and adds it if it is missing. It keeps the string.
func (r *routes) findOrAdd(name string) *filter {
	p := r.trie.Grow(name)
	if *p == 0 {
		*p = r.filters.add(name)
	}
	return r.filters.at(*p)
}

// drop removes the record of a filter or Shared Subscription that has no targets any more.
func (r *routes) drop(p filterPos) {
	if moved := r.filters.remove(p); moved == "" {
		return
	} else if sh := r.shared.share(moved); sh != nil {
		sh.pos = p
	} else {
		*r.trie.Find(moved) = p
	}
}

// set adds or changes the route of source for filter. It keeps the string.
func (r *routes) set(source Source, filter string, qos uint8) {
	t, f := r.sources.target(source), r.findOrAdd(filter)
	have, known := f.qos(t.id)
	if known && have == qos {
		return
	}
	r.markDirty(f) // a checkpoint treats a filter without targets as missing
	r.recent.record(f.name)
	r.put(t, f, qos)
}

func (r *routes) put(t *target, f *filter, qos uint8) {
	if _, known := f.qos(t.id); !known {
		t.routes++
	}
	f.set(t.id, qos)
}

// remove removes the route of source for filter, if there is one.
func (r *routes) remove(source Source, filter string) {
	id, ok := r.sources.ids[source]
	if !ok {
		return
	}
	if f := r.find(filter); f != nil {
		if _, ok := f.qos(id); ok {
			r.recent.record(f.name)
			r.clear(r.sources.byID[id], f)
		}
	}
}

func (r *routes) clear(t *target, f *filter) {
	r.markDirty(f)
	f.clear(t.id)
	t.routes--
	if f.empty() {
		name := f.name
		p := *r.trie.Find(name)
		r.trie.Delete(name)
		r.drop(p)
	}
}

// setShare adds or changes the route of source for a Shared Subscription.
func (r *routes) setShare(source Source, name string, w memberCount) {
	sh := r.shared.share(name)
	if sh != nil {
		if i, ok := sh.find(source); ok && sh.targets[i].memberCount == w {
			return
		}
	} else {
		sh = r.addShare(name)
	}
	r.markDirty(r.filters.at(sh.pos))
	filter, _ := innerFilter(sh.name)
	r.recent.record(filter)
	r.putShare(r.sources.target(source), sh, w)
}

// addShare adds a Shared Subscription without targets. It must not exist yet.
func (r *routes) addShare(name string) *share {
	sh := r.shared.add(strings.Clone(name))
	sh.pos = r.filters.add(sh.name)
	return sh
}

func (r *routes) putShare(t *target, sh *share, w memberCount) {
	if _, known := sh.find(t.Source); !known {
		t.routes++
	}
	sh.set(t, w)
}

// removeShare removes the route of source for a Shared Subscription, if there is
// one.
func (r *routes) removeShare(source Source, name string) {
	if sh := r.shared.share(name); sh != nil {
		if i, ok := sh.find(source); ok {
			filter, _ := innerFilter(name)
			r.recent.record(filter)
			r.clearShare(sh.targets[i].target, sh)
		}
	}
}

func (r *routes) clearShare(t *target, sh *share) {
	r.markDirty(r.filters.at(sh.pos))
	t.routes--
	if sh.remove(t.Source); len(sh.targets) == 0 {
		r.shared.delete(sh)
		r.drop(sh.pos)
	}
}

// fence invalidates the routes of all processes of node below boot. sweep removes them.
func (r *routes) fence(node string, boot uint64) {
	for range r.sources.invalidate(node, boot) {
		r.recent.record("")
	}
}

// sweep removes routes of fenced processes: at most limit, and fewer if it has to scan many filters to
// find them. It goes from the last filter to the first, so a filter that takes the position of a
// removed one has been scanned already.
func (r *routes) sweep(limit int) {
	for left := limit * scansPerRemoval; len(r.sources.dead) > 0; r.sources.release() {
		t := r.sources.dead[0]
		if r.sweepCursor == 0 {
			r.sweepCursor = r.filters.count + 1
		}
		for r.sweepCursor = min(r.sweepCursor, r.filters.count+1); t.routes > 0; left-- {
			if left <= 0 {
				return
			}
			r.sweepCursor--
			if r.sweepFrom(t, r.sweepCursor) {
				left -= scansPerRemoval - 1
			}
		}
		r.sweepCursor = 0
	}
}

// sweepFrom removes the route of t for the filter at p, if there is one.
func (r *routes) sweepFrom(t *target, p filterPos) (removed bool) {
	f := r.filters.at(p)
	if _, removed = f.qos(t.id); removed {
		r.clear(t, f)
	} else if sh := r.shareAt(f); sh != nil {
		if _, removed = sh.find(t.Source); removed {
			r.clearShare(t, sh)
		}
	}
	return removed
}

// shareAt returns the Shared Subscription of f, nil if f is a plain filter. Only plain filters keep
// their targets in f itself.
func (r *routes) shareAt(f *filter) *share {
	if !f.empty() {
		return nil
	}
	return r.shared.share(f.name)
}

// removeShards removes the routes of the shards 1 to shards, except those in kept.
func (r *routes) removeShards(shards uint32, kept []uint32) {
	var filters, shared []string
	r.filters.each(func(f *filter) {
		if r.shareAt(f) == nil {
			filters = append(filters, f.name)
		} else {
			shared = append(shared, f.name)
		}
	})
	for group := uint32(1); group <= shards; group++ {
		if slices.Contains(kept, group) {
			continue
		}
		for _, filter := range filters {
			r.remove(Source{Group: group}, filter)
		}
		for _, name := range shared {
			r.removeShare(Source{Group: group}, name)
		}
	}
}

// Memory that the routes of one filter take, in bytes, without the filter's text and its
// node in the trie. TestHeld compares these figures with the heap.
const (
	sharedBytes = 160 // the targets of a Shared Subscription
	changeBytes = 16  // the entry in the list for the next checkpoint
)

// Held returns approximately how many bytes of memory the routes take.
func (m *machine) Held() int { return m.routes.memory() }

func (r *routes) memory() int {
	shared := &r.shared.byFilter
	return r.trie.Bytes() + shared.Bytes() + shared.Len()*sharedBytes + int(r.filters.count)*int(unsafe.Sizeof(filter{})) + r.dirty.count()*changeBytes
}
