package users

// recentTable is a map that keeps at least the size entries that were used last, and at most twice as many.
type recentTable[V any] struct {
	size         int
	newer, older map[uint64]V
}

func (r *recentTable[V]) find(key uint64) (v V, found bool) {
	if v, found = r.newer[key]; found {
		return v, true
	}
	if v, found = r.older[key]; found {
		r.put(key, v)
	}
	return v, found
}

func (r *recentTable[V]) put(key uint64, v V) {
	if r.remove(key); r.newer == nil || len(r.newer) >= r.size {
		r.older, r.newer = r.newer, map[uint64]V{}
	}
	r.newer[key] = v
}

func (r *recentTable[V]) remove(key uint64) {
	delete(r.newer, key)
	delete(r.older, key)
}
