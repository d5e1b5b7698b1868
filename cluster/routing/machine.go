package routing

import (
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/raftgroup"
	shoalpb "github.com/shoalmq/shoal/proto"
	"github.com/shoalmq/shoal/storage"
)

// Machine is this node's copy of the directory.
type Machine struct {
	*directory.Machine
	eff  directory.Effects
	tell func(*directory.Effects, uint64)
	// changed is called, with the replica's lock held, when Match may give other results for
	// the Topic Names that filter matches, or for all if it is empty.
	changed func(filter string)
	// seen is called for every entry, with the replica's lock held.
	seen  func(index, term uint64)
	shown uint64 // generation up to which changed has been called
	// clock, if not nil, follows the time in the entries.
	clock *raftgroup.Clock
}

func (d *Machine) Apply(index, term uint64, e *shoalpb.Entry) ([]raftgroup.Result, error) {
	rs, err := d.Machine.Apply(index, e, &d.eff)
	d.seen(index, term)
	if d.clock != nil {
		d.clock.Follow(term, e.ClockMs)
		d.clock.Heard(index, e.ClockMs)
	}
	for now := d.Generation(); d.shown < now; {
		d.shown++
		filter := d.Changed(d.shown)
		if filter == "" {
			d.shown = now
		}
		d.changed(filter)
	}
	out := make([]raftgroup.Result, len(rs))
	for i := range rs {
		out[i] = raftgroup.Result{Batch: rs[i].Batch, Refused: rs[i].Err}
	}
	return out, err
}

func (d *Machine) Check(e *shoalpb.Entry) error { return directory.Check(e) }

func (d *Machine) Applied() uint64 { return d.Machine.Applied() }

func (d *Machine) Digest() [32]byte { return d.Machine.Digest() }

func (d *Machine) Dirty() (refs, bytes int) { return 0, 0 }

func (d *Machine) Held(add func(string, int)) { add("routes", d.Machine.Held()) }

func (d *Machine) Freeze() raftgroup.Checkpoint {
	c := d.Machine.Freeze()
	return raftgroup.Checkpoint{
		Write: func(rows storage.Rows, lock func(func())) error { return c.Write(rows, lock) },
		Done:  c.Done,
	}
}

func (d *Machine) Fresh(scan raftgroup.Scan) (raftgroup.Machine, error) {
	m := &Machine{Machine: directory.New(), tell: d.tell, changed: d.changed, seen: d.seen, clock: d.clock}
	return m, m.Restore(scan)
}

func (d *Machine) Adopted(index, term uint64) {
	d.seen(index, term)
	if clockMs, _, _ := d.Time(); d.clock != nil {
		d.clock.Follow(term, clockMs)
	}
	d.shown = d.Generation()
	d.changed("")
	d.eff.All = true
}

func (d *Machine) Publish() {
	d.tell(&d.eff, d.FenceNumber())
	d.eff.Reset()
}

type (
	Replica = raftgroup.Group[*Machine]
)
