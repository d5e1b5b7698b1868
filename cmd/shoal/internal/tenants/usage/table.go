package usage

import "time"

// silence is after how long a node or a shard counts as missing. It outlasts an election.
const silence = 5 * time.Second

// nodeRow is a tenant at one node. Nodes of two releases exchange the rows, so no field may change its name or type.
type nodeRow struct {
	Connections uint64 `json:"c,omitzero"`
	// Packets and Bytes are what the node's process has let pass the rates, and Waits is as in admission.TenantCounts.
	Packets uint64 `json:"p,omitzero"`
	Bytes   uint64 `json:"b,omitzero"`
	Waits   uint64 `json:"w,omitzero"`
	// Traffic includes that of the node's former processes.
	Traffic traffic `json:"t,omitzero"`
}

// shardRow is a cluster.TenantUsage.
type shardRow struct {
	Sessions      uint64 `json:"s,omitzero"`
	Retained      uint64 `json:"r,omitzero"`
	RetainedBytes uint64 `json:"rb,omitzero"`
	Queued        uint64 `json:"q,omitzero"`
	QueuedBytes   uint64 `json:"qb,omitzero"`
}

// table has the rows of one node or shard. One node writes it, and the others have copies.
type table[R comparable] struct {
	// id is random, and new for each process and each time of leading. version rises with each change.
	id, version uint64
	rows        map[key]versioned[R]
	// heardAt is when it was last known to be current.
	heardAt time.Time
}

type versioned[R any] struct {
	row     R
	version uint64
}

func newTable[R comparable](id uint64) *table[R] {
	return &table[R]{id: id, rows: map[key]versioned[R]{}}
}

func (t *table[R]) row(k key) R { return t.rows[k].row }

// isLive takes nil for a table that was never heard of.
func (t *table[R]) isLive(now time.Time) bool { return t != nil && now.Sub(t.heardAt) < silence }

func (t *table[R]) set(k key, r R) {
	if t.row(k) != r {
		t.version++
		t.rows[k] = versioned[R]{r, t.version}
	}
}

// delta has the rows of a table that have changed after the version Since.
type delta[R any] struct {
	ID      uint64    `json:"id"`
	Since   uint64    `json:"since"`
	Version uint64    `json:"version"`
	Rows    map[key]R `json:"rows,omitempty"`
}

func (t *table[R]) deltaSince(since uint64) delta[R] {
	d := delta[R]{ID: t.id, Since: since, Version: t.version}
	if since < t.version {
		d.Rows = map[key]R{}
		for k, r := range t.rows {
			if r.version > since {
				d.Rows[k] = r.row
			}
		}
	}
	return d
}

// apply returns the copy t, which may be nil, with d. That is a new table if d has all of another one. If d does not fit, the
// copy stays as it is. Otherwise apply calls changed for each row of d.
func (t *table[R]) apply(d delta[R], now time.Time, changed func(k key, former, r R)) *table[R] {
	if t == nil || t.id != d.ID {
		if d.Since > 0 {
			return t
		}
		t = newTable[R](d.ID)
	}
	if d.Since > t.version || d.Version < t.version {
		return t
	}
	for k, r := range d.Rows {
		changed(k, t.row(k), r)
		t.rows[k] = versioned[R]{row: r}
	}
	t.version, t.heardAt = d.Version, now
	return t
}
