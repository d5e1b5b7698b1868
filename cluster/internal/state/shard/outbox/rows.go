package outbox

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Row returns the entry's row in the state file.
func (e Entry) Row() []byte {
	if e.Body != nil {
		return statefile.Encode(&shoalpb.OutboxRow{Body: e.Body.Seq, Retain: e.Retain, Picks: e.Picks})
	}
	return statefile.Encode(&shoalpb.OutboxRow{Route: e.Route})
}

// rowKey consists of group, boot, node and number. Only the node has a variable length, so
// the entries of a target are next to each other and in order.
func rowKey(t *shoalpb.Target, n uint64) []byte {
	k := make([]byte, 0, 20+len(t.Node))
	k = binary.BigEndian.AppendUint32(k, t.Group)
	k = binary.BigEndian.AppendUint64(k, t.Boot)
	k = append(k, t.Node...)
	return binary.BigEndian.AppendUint64(k, n)
}

// ParseKey returns the target and the number of the entry in a row.
func ParseKey(k []byte) (*shoalpb.Target, uint64, error) {
	if len(k) < 20 {
		return nil, 0, fmt.Errorf("invalid outbox key %x: %w", k, statefile.ErrCorrupt)
	}
	end := len(k) - 8
	return &shoalpb.Target{
		Group: binary.BigEndian.Uint32(k),
		Boot:  binary.BigEndian.Uint64(k[4:]),
		Node:  string(k[12:end]),
	}, binary.BigEndian.Uint64(k[end:]), nil
}

// frozen is the outboxes' part of a checkpoint.
type frozen struct {
	set     *Set
	changed []frozenOutbox
	removed []*Outbox
}

// frozenOutbox has the changes of one outbox: rows below base are deleted from the file,
// and entries are added.
type frozenOutbox struct {
	outbox             *Outbox
	fileBase, fileNext uint64 // rows in the file
	base, next         uint64 // rows after the checkpoint
	entries            []Entry
}

// Freeze begins a checkpoint. It copies the entries that are not in the file yet, because
// apply may remove them meanwhile, and calls use for each body that they refer to.
func (s *Set) Freeze(use func(*body.Body)) statefile.Part {
	p := &frozen{set: s, removed: s.removed}
	s.removed = nil
	for _, o := range s.list {
		f := frozenOutbox{outbox: o, fileBase: o.fileBase, fileNext: o.fileNext, base: o.base, next: o.next()}
		if f.fileBase == f.base && f.fileNext == f.next {
			continue
		}
		from := max(f.fileNext, f.base)
		f.entries = slices.Clone(o.entries[from-o.base:])
		for _, e := range f.entries {
			if e.Body != nil {
				use(e.Body)
			}
		}
		p.changed = append(p.changed, f)
	}
	return p
}

// Write implements statefile.Part.
func (p *frozen) Write(rows statefile.Rows) error {
	for _, o := range p.removed {
		if err := deleteRows(rows, o, o.fileBase, o.fileNext); err != nil {
			return err
		}
	}
	for _, f := range p.changed {
		if err := deleteRows(rows, f.outbox, f.fileBase, min(f.fileNext, f.base)); err != nil {
			return err
		}
		first := f.next - uint64(len(f.entries))
		for i, e := range f.entries {
			if err := rows.Put(statefile.BucketOutbox, rowKey(f.outbox.target, first+uint64(i)), e.Row()); err != nil {
				return fmt.Errorf("write outbox entry: %w", err)
			}
		}
	}
	return nil
}

func deleteRows(rows statefile.Rows, o *Outbox, from, to uint64) error {
	for n := from; n < to; n++ {
		if err := rows.Delete(statefile.BucketOutbox, rowKey(o.target, n)); err != nil {
			return fmt.Errorf("delete outbox entry: %w", err)
		}
	}
	return nil
}

// Done implements statefile.Part.
func (p *frozen) Done(written bool) {
	if !written {
		p.set.removed = append(p.set.removed, p.removed...)
		return
	}
	for _, f := range p.changed {
		f.outbox.fileBase, f.outbox.fileNext = f.base, f.next
	}
}

// Meta returns the ranges of all outboxes, for the row with the small parts of the state.
func (s *Set) Meta() (rows []*shoalpb.OutboxMeta) {
	for _, o := range s.list {
		rows = append(rows, &shoalpb.OutboxMeta{Target: o.target, Base: o.base, Next: o.next(), Unsent: o.firstUnsent})
	}
	return rows
}

// Restore begins to restore the outboxes. RestoreRow must follow for each entry.
func (s *Set) Restore(meta []*shoalpb.OutboxMeta) {
	for _, o := range meta {
		s.list = append(s.list, &Outbox{
			target: o.Target, base: o.Base, entries: make([]Entry, o.Next-o.Base), firstUnsent: o.Unsent,
			fileBase: o.Base, fileNext: o.Next, lastRetained: o.Next - 1,
		})
	}
}

// RestoreRow restores one entry.
func (s *Set) RestoreRow(k, v []byte, bodies *body.Restorer) error {
	row := &shoalpb.OutboxRow{}
	if err := statefile.Decode(v, row); err != nil {
		return err
	}
	t, n, err := ParseKey(k)
	if err != nil {
		return err
	}
	o := s.Find(t)
	if o == nil || n < o.base || n >= o.next() {
		return fmt.Errorf("unexpected outbox entry %d to %v: %w", n, t, statefile.ErrCorrupt)
	}
	e := Entry{Route: row.Route, Retain: row.Retain, Picks: row.Picks}
	if row.Route == nil {
		if e.Body = bodies.Use(row.Body); e.Body == nil {
			return statefile.MissingBody(row.Body)
		}
	}
	o.entries[n-o.base] = e
	o.bytes += e.bytes()
	return nil
}

// RestoreWait makes w wait for an entry again.
func (s *Set) RestoreWait(w *Waiter, row *shoalpb.PendingRow) error {
	o := s.Find(row.Target)
	if o == nil || row.N < o.base || row.N >= o.next() {
		return fmt.Errorf("awaited outbox entry %d to %v is missing: %w", row.N, row.Target, statefile.ErrCorrupt)
	}
	o.entries[row.N-o.base].Waiter = w
	w.Pending = append(w.Pending, Pending{o, row.N})
	return nil
}

// Restored returns an error if an entry is missing.
func (s *Set) Restored() error {
	for _, o := range s.list {
		for i, e := range o.entries {
			if e.Body == nil && e.Route == nil {
				return fmt.Errorf("outbox entry %d to %v is missing: %w", o.base+uint64(i), o.target, statefile.ErrCorrupt)
			}
		}
	}
	return nil
}
