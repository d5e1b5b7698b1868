package routing

import (
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	shoalpb "github.com/shoalmq/shoal/proto"
	"github.com/shoalmq/shoal/storage"
)

// Machine is this node's copy of the directory.
type Machine struct {
	*directory.Machine
	eff       directory.Effects
	onEffects func(*directory.Effects, uint64)
	// onRouteChange is called, with the replica's lock held, when Match may give other results for
	// the Topic Names that filter matches, or for all if it is empty.
	onRouteChange func(filter string)
	// onUsers is called before onEntry, with the users as of that entry.
	onUsers func(*directory.Users)
	// onEntry is called for every entry, with the replica's lock held.
	onEntry            func(index, term uint64)
	notifiedGeneration uint64 // generation up to which onRouteChange has been called
	// clock, if not nil, follows the time in the entries.
	clock *raftgroup.Clock
}

func (d *Machine) Apply(index, term uint64, e *shoalpb.Entry) ([]raftgroup.Result, error) {
	rs, err := d.Machine.Apply(index, e, &d.eff)
	d.onUsers(d.Users())
	d.onEntry(index, term)
	if d.clock != nil {
		d.clock.Follow(term, e.ClockMs)
		d.clock.Heard(index, e.ClockMs)
	}
	for now := d.Generation(); d.notifiedGeneration < now; {
		d.notifiedGeneration++
		filter := d.Changed(d.notifiedGeneration)
		if filter == "" {
			d.notifiedGeneration = now
		}
		d.onRouteChange(filter)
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

func (d *Machine) Dirty() (refs, bytes int) { return d.UnsavedUsers(), 0 }

func (d *Machine) Held(add func(string, int)) {
	add("routes", d.Machine.Held())
	add("users", d.Users().Bytes())
}

func (d *Machine) Freeze() raftgroup.Checkpoint {
	c := d.Machine.Freeze()
	return raftgroup.Checkpoint{
		Write: func(rows storage.Rows, lock func(func())) error { return c.Write(rows, lock) },
		Done:  c.Done,
	}
}

func (d *Machine) Fresh(scan raftgroup.Scan) (raftgroup.Machine, error) {
	m := &Machine{Machine: directory.New(), onEffects: d.onEffects, onRouteChange: d.onRouteChange, onUsers: d.onUsers, onEntry: d.onEntry, clock: d.clock}
	return m, m.Restore(scan)
}

func (d *Machine) Adopted(index, term uint64) {
	d.onUsers(d.Users())
	d.onEntry(index, term)
	if clockMs, _, _ := d.Time(); d.clock != nil {
		d.clock.Follow(term, clockMs)
	}
	d.notifiedGeneration = d.Generation()
	d.onRouteChange("")
	d.eff.All = true
}

func (d *Machine) Publish() {
	d.onEffects(&d.eff, d.FenceNumber())
	d.eff.Reset()
}

type (
	Replica = raftgroup.Group[*Machine]
)
