package directory

import (
	"errors"
	"slices"
)

// Rows is a state file that is open for one write transaction. It does not keep keys and
// values after the call. Delete of a missing row is no error.
type Rows interface {
	Put(bucket string, key, value []byte) error
	Delete(bucket string, key []byte) error
}

// Checkpoint writes the state at one index to the state file: the changes since the former
// checkpoint.
type Checkpoint struct {
	routes    *routes
	pageRows  int // how many rows of routes are encoded in one hold of the lock
	smallRows []row
	users     usersCheckpoint
	// todo are the filters to write. The list is not changed any more.
	todo nameList
	// lastEncoded is the highest filter already encoded; Write goes in ascending order.
	lastEncoded string
	// saved are rows as they were at the checkpoint's index, for filters that changed later,
	// before Write had encoded them. It may have some that are not in todo.
	saved map[string]row
	// alive are the targets that were alive at the checkpoint's index. Their ids are still
	// valid in every filter that has not changed since: an id is reused only after it was
	// removed from all filters.
	alive []uint64
	// singleTargetRows caches the values of rows with one target, by targetSet.one. Most rows share one of
	// them.
	singleTargetRows map[uint32][]byte
}

// newCheckpoint starts a checkpoint of the present routes, and of the small rows. It
// abandons the former checkpoint if that is not done.
func newCheckpoint(r *routes, small []row, page int) *Checkpoint {
	if r.frozen != nil {
		r.frozen.Done(errors.New("abandoned for a newer checkpoint"))
	}
	c := &Checkpoint{routes: r, pageRows: page, smallRows: small, todo: r.dirty, saved: map[string]row{}, alive: slices.Clone(r.sources.alive), singleTargetRows: map[uint32][]byte{}}
	r.dirty, r.frozen = nil, c
	r.nextCheckpoint++
	return c
}

// Write writes the checkpoint. Call it once, from any goroutine; Apply and Match may run
// meanwhile. lock must call its argument while it holds the machine's lock.
func (c *Checkpoint) Write(rows Rows, lock func(func())) error {
	for _, r := range c.smallRows {
		if err := put(rows, r); err != nil {
			return err
		}
	}
	// Ascending keys suit the B+tree. todo may be read without the lock.
	for page := range slices.Chunk(c.todo.sorted(), c.pageRows) {
		var encoded []row
		lock(func() { encoded = c.encode(page) })
		for _, r := range encoded {
			if err := put(rows, r); err != nil {
				return err
			}
		}
	}
	return c.users.write(rows)
}

// sorted returns the names in order, each once.
func (l nameList) sorted() []string {
	names := slices.Concat(l...)
	slices.Sort(names)
	return slices.Compact(names)
}

func put(rows Rows, r row) error {
	if r.value == nil {
		return rows.Delete(r.bucket, r.key)
	}
	return rows.Put(r.bucket, r.key, r.value)
}

func (c *Checkpoint) encode(page []string) []row {
	encoded := make([]row, 0, len(page))
	for _, filter := range page {
		r, ok := c.saved[filter]
		if !ok {
			r = c.row(filter)
		}
		delete(c.saved, filter)
		encoded = append(encoded, r)
	}
	c.lastEncoded = page[len(page)-1]
	return encoded
}

// row returns the row of a filter that has not changed since the checkpoint's index.
func (c *Checkpoint) row(filter string) row {
	f := c.routes.find(filter)
	if f == nil || f.one == 0 || len(filter) > maxKeyBytes {
		return c.routes.row(filter, c.alive)
	}
	value, known := c.singleTargetRows[f.one]
	if !known {
		value = c.routes.row(filter, c.alive).value
		c.singleTargetRows[f.one] = value
	}
	return row{bucketRoutes, routeKey(filter), value}
}

// Done ends the checkpoint. After an error the next checkpoint contains all of it again.
func (c *Checkpoint) Done(err error) {
	if c.routes.frozen != c {
		return
	}
	c.routes.frozen = nil
	if err != nil {
		c.routes.dirty = slices.Concat(c.todo, c.routes.dirty)
		c.users.retry()
	}
}

// save keeps the present row of filter for the checkpoint, unless it is encoded or saved
// already.
func (c *Checkpoint) save(filter string) {
	if filter <= c.lastEncoded {
		return
	}
	if _, kept := c.saved[filter]; !kept {
		c.saved[filter] = c.routes.row(filter, c.alive)
	}
}
