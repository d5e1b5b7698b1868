// Package statefile writes a shard's incremental checkpoints. It tracks which rows of the shard's state file have
// changed since the last checkpoint, and encodes them while the shard goes on applying entries. Package storage has the
// file itself.
//
// The state file lags behind memory. File.Freeze quickly fixes the state at one index: it
// takes the list of changed rows and starts a new generation. Checkpoint.Write encodes the
// rows of the list later. If an object must change before it is written, File.Touch, which
// comes before every change, encodes it first.
package statefile

import "github.com/shoalmq/shoal/cluster/internal/state/shard/body"

// File is a shard's view of its state file. It owns the list of rows that have changed
// since the last checkpoint. Each object in the list knows its index there.
type File struct {
	bodies *body.Store
	userOf func(id uint32) uint64
	// generation counts checkpoints, from 1. An object is in the dirty list of the
	// generation in which it last changed.
	generation uint32
	dirty      []dirtyRow
	changes    int // number of changes, not counting changes of bodies
	// writing is the checkpoint between Freeze and Done, or nil.
	writing *Checkpoint
}

// New returns the File of an empty shard. userOf must return the user with an ID: see
// Encoder.
func New(bodies *body.Store, userOf func(id uint32) uint64) *File {
	return &File{bodies: bodies, userOf: userOf, generation: 1}
}

// Tracked is an object's index in a dirty list. Objects embed it.
type Tracked struct {
	generation uint32 // 0: unchanged since it was restored
	index      uint32
}

// Track returns t.
func (t *Tracked) Track() *Tracked { return t }

// Object is an object with its own row: a session, a segment of a queue, a filter.
type Object interface {
	Track() *Tracked
	// Key returns the arguments for RowKey. They never change.
	Key() (bucket, name string, number uint64)
	// Row encodes the object.
	Row(Encoder) []byte
}

// Encoder has the functions that objects need to encode themselves.
type Encoder struct {
	// Use must be called for each body that a row refers to.
	Use func(*body.Body)
	// UserOf returns the hash of the user with an ID. Sessions store only the ID, to save
	// memory.
	UserOf func(id uint32) uint64
}

// dirtyRow is one row to be written.
type dirtyRow struct {
	object Object // nil: the row is to be deleted
	bucket string
	name   string
	number uint64
	// value is the encoded row of a frozen object, until it is written.
	value   []byte
	encoded bool // the row has been encoded
}

// Touch must be called before every change of an object. It adds the object to the dirty
// list. If the object is frozen and not yet written, it encodes its row first.
func (f *File) Touch(o Object) {
	t := o.Track()
	if t.generation == f.generation {
		return
	}
	if c := f.writing; c != nil && t.generation == c.generation {
		c.encode(&c.dirty[t.index])
	}
	f.addDirty(o)
}

func (f *File) addDirty(o Object) {
	t := o.Track()
	t.generation, t.index = f.generation, uint32(len(f.dirty))
	bucket, name, number := o.Key()
	f.dirty = append(f.dirty, dirtyRow{object: o, bucket: bucket, name: name, number: number})
	f.changes++
}

// Forget marks the row of an object for deletion. The object must not be used afterwards.
func (f *File) Forget(o Object) {
	f.Touch(o)
	f.dirty[o.Track().index].object = nil
}

// Changed counts a change that is not in the dirty list.
func (f *File) Changed() { f.changes++ }

// Changes returns the changes since the last checkpoint.
func (f *File) Changes() body.Changes {
	c := f.bodies.Changes()
	c.Refs += f.changes
	return c
}

// Dirty returns how many rows are in the dirty list.
func (f *File) Dirty() int { return len(f.dirty) }

// requeueDirty puts the rows of a failed checkpoint back into the dirty list, before the later
// ones. The order matters if a row was deleted and then made again with the same name.
func (f *File) requeueDirty(failed []dirtyRow, generation uint32) {
	since := f.dirty
	f.dirty = nil
	for _, d := range failed {
		switch {
		case d.object == nil:
			f.dirty = append(f.dirty, dirtyRow{bucket: d.bucket, name: d.name, number: d.number})
		case d.object.Track().generation == generation:
			f.addDirty(d.object)
		}
	}
	for _, d := range since {
		if d.object != nil {
			d.object.Track().index = uint32(len(f.dirty))
		}
		f.dirty = append(f.dirty, d)
	}
}
