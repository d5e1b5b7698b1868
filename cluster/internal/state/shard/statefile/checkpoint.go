package statefile

import (
	"fmt"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// StepRows and stepBytes limit what a checkpoint encodes in one hold of the lock: about
// 0.2 ms.
const (
	StepRows  = 128
	stepBytes = 64 << 10
)

// Rows is one transaction of the state file, to which a checkpoint is written. Neither key
// nor value is changed after the call.
type Rows interface {
	Put(bucket string, key, value []byte) error
	Delete(bucket string, key []byte) error
}

// Checkpoint is the state of a shard at one index, as the difference to the checkpoint
// before. Only one exists at a time.
type Checkpoint struct {
	f          *File
	generation uint32
	meta       []byte
	// dirty is shared with Touch, guarded by the owner's lock.
	dirty   []dirtyRow
	changes int
	// bodies is complete when all dirty rows have been encoded.
	bodies *body.Writing
	parts  []Part
}

// Part is a part of the state that does not use Touch for its rows, and writes them itself.
type Part interface {
	// Write writes the changes since the checkpoint before. It may run at the same time as
	// everything else.
	Write(Rows) error
	// Done ends the checkpoint. If written is false, the next checkpoint writes all of it.
	Done(written bool)
}

// Freeze begins a checkpoint of the present state. It is fast. Done must be called before
// the next Freeze. meta is the row with all small parts of the state.
func (f *File) Freeze(meta []byte) *Checkpoint {
	if f.writing != nil {
		panic("shard: Freeze during a checkpoint")
	}
	c := &Checkpoint{f: f, generation: f.generation, meta: meta, dirty: f.dirty, changes: f.changes, bodies: f.bodies.Freeze()}
	f.generation, f.dirty, f.changes, f.writing = f.generation+1, nil, 0, c
	return c
}

// Add adds a part. It must be called right after Freeze.
func (c *Checkpoint) Add(p Part) { c.parts = append(c.parts, p) }

// Use must be called for each body b that a row of the checkpoint refers to.
func (c *Checkpoint) Use(b *body.Body) { c.bodies.Use(b) }

// encode encodes a frozen row, unless that was done before. The owner's lock is held. After
// that only Write uses the row.
func (c *Checkpoint) encode(d *dirtyRow) {
	if d.encoded || d.object == nil {
		return
	}
	d.value = d.object.Row(Encoder{c.bodies.Use, c.f.userOf})
	d.encoded = true
}

// Write writes the checkpoint to rows. lock must call its argument with the machine's lock
// held, as for Apply. Write holds the lock only for short periods and does no I/O
// meanwhile.
func (c *Checkpoint) Write(rows Rows, lock func(func())) error {
	if err := c.writeDirty(rows, lock); err != nil {
		return err
	}
	for _, b := range c.bodies.Bodies() {
		if err := rows.Put(BucketBodies, NumberKey(b.Seq), Encode(&shoalpb.BodyRow{Message: b.Message, AtMs: b.At})); err != nil {
			return fmt.Errorf("write body: %w", err)
		}
	}
	for _, seq := range c.bodies.Dead() {
		if err := rows.Delete(BucketBodies, NumberKey(seq)); err != nil {
			return fmt.Errorf("delete body: %w", err)
		}
	}
	for _, p := range c.parts {
		if err := p.Write(rows); err != nil {
			return err
		}
	}
	if err := rows.Put(BucketMeta, metaKey, c.meta); err != nil {
		return fmt.Errorf("write meta row: %w", err)
	}
	return nil
}

// writeDirty writes the rows of changed objects.
func (c *Checkpoint) writeDirty(rows Rows, lock func(func())) error {
	for rest := c.dirty; len(rest) > 0; {
		n := 0
		lock(func() {
			for size := 0; n < len(rest) && n < StepRows && size < stepBytes; n++ {
				c.encode(&rest[n])
				size += len(rest[n].value)
			}
		})
		for i := range rest[:n] {
			if err := writeRow(rows, &rest[i]); err != nil {
				return err
			}
		}
		rest = rest[n:]
	}
	return nil
}

func writeRow(rows Rows, d *dirtyRow) error {
	key := RowKey(d.name, d.number)
	if d.object == nil {
		if err := rows.Delete(d.bucket, key); err != nil {
			return fmt.Errorf("delete from %s: %w", d.bucket, err)
		}
		return nil
	}
	if err := rows.Put(d.bucket, key, d.value); err != nil {
		return fmt.Errorf("write to %s: %w", d.bucket, err)
	}
	d.value = nil
	return nil
}

// Done ends the checkpoint. err is nil if everything that Write wrote is on disk; otherwise
// the next checkpoint writes it again. The caller holds the lock as for Apply. Calls after
// the first do nothing.
func (c *Checkpoint) Done(err error) {
	f := c.f
	if f.writing != c {
		return
	}
	f.writing = nil
	c.bodies.Done(err == nil)
	for _, p := range c.parts {
		p.Done(err == nil)
	}
	if err != nil {
		changes := f.changes + c.changes
		f.requeueDirty(c.dirty, c.generation)
		f.changes = changes // requeueDirty has counted some rows again
	}
}
