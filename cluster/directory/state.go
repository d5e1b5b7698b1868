package directory

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file has the state as a whole: checkpoints, digest, and restoring from the state
// file.

// Freeze starts a checkpoint of the state at Applied. It takes about as long as an apply.
// The caller then calls Write and Done. Freeze abandons the former checkpoint if that is
// not done.
func (m *machine) Freeze() *Checkpoint {
	c := newCheckpoint(m.routes, m.smallRows(m.applied), m.checkpointPage)
	c.users = m.users.freeze()
	return c
}

// smallRows returns all rows except those of routes, users and rules. There are only a few.
func (m *machine) smallRows(applied uint64) []row {
	return slices.Concat(
		[]row{
			{bucketStreams, onlyKey, m.streams.AppendRow(nil)},
			{bucketCluster, onlyKey, encode(m.clusterRow(applied))},
		},
		m.nodeRows(),
		m.placementRows(),
		m.bans.rows(),
		m.users.rows(),
	)
}

func (m *machine) clusterRow(applied uint64) *shoalpb.DirectoryRow {
	r := &shoalpb.DirectoryRow{
		Format: rowFormat, Applied: applied, ClusterId: m.clusterID, Shards: m.Shards(), Version: m.version, Slots: m.slots,
		Additions: m.additions, Transfers: m.lastTransfer, Transfer: m.activeTransfer, Retained: m.retainedMoves, Replicas: m.replicas,
	}
	if m.additions > 0 { // older builds do not know the field
		r.Founded = m.initialShards
	}
	return r
}

// Digest returns a hash of the replicated state. It is the same on all replicas that
// applied the same entries. It does not contain Applied, because not every replica applies
// raft's own entries. It reads all routes and users.
func (m *machine) Digest() [32]byte {
	h := sha256.New()
	var buf []byte
	add := func(r row) {
		buf = buf[:0]
		for _, part := range [][]byte{[]byte(r.bucket), r.key, r.value} {
			buf = append(binary.AppendUvarint(buf, uint64(len(part))), part...)
		}
		h.Write(buf)
	}
	for _, r := range m.smallRows(0) {
		add(r)
	}
	m.routes.eachRow(add)
	m.users.eachRow(add)
	return [32]byte(h.Sum(nil))
}

// StoredVersion returns the cluster version in the rows that checkpoints have written, 0 if there are
// none. scan is as for Restore.
func StoredVersion(scan func(bucket string, fn func(k, v []byte) error) error) (version uint32, err error) {
	err = scan(bucketCluster, func(_, v []byte) error {
		var r shoalpb.DirectoryRow
		err := r.UnmarshalVT(v)
		version = r.Version
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("read the cluster version: %w", err)
	}
	return version, nil
}

// Restore fills a new machine with the rows that checkpoints have written. scan must call
// fn for each row of a bucket; a missing bucket has no rows. Restore does not keep k and v.
// After an error the machine must not be used.
func (m *machine) Restore(scan func(bucket string, fn func(k, v []byte) error) error) error {
	known := routeRows{}
	// Streams come before routes, because they say which processes are fenced.
	for _, b := range []struct {
		bucket string
		load   func(k, v []byte) error
	}{
		{bucketStreams, func(_, v []byte) error { return m.streams.LoadRow(v) }},
		{bucketCluster, m.loadCluster},
		{bucketNodes, m.loadNode},
		{bucketPlacement, m.loadPlacement},
		{bucketBans, m.bans.load},
		{bucketUsers, m.users.loadUser},
		{bucketRules, m.users.loadRules},
		{bucketConnectors, m.users.loadConnector},
		{bucketLimits, m.users.loadLimits},
		{bucketTenants, m.users.loadTenant},
		{bucketUserState, m.users.loadState},
		{bucketRoutes, func(k, v []byte) error { return m.routes.load(k, v, known, m.isFenced) }},
	} {
		err := scan(b.bucket, func(k, v []byte) error {
			if err := b.load(k, v); err != nil {
				return fmt.Errorf("row %q: %w", k, err)
			}
			return nil
		})
		if err != nil {
			return fmt.Errorf("restore directory: %s: %w", b.bucket, err)
		}
	}
	return nil
}

func (m *machine) loadCluster(_, v []byte) error {
	var r shoalpb.DirectoryRow
	if err := decode(v, &r); err != nil {
		return err
	}
	if born := r.ClusterId != ""; born && len(r.Slots) != Slots || !born && len(r.Slots) != 0 || r.Shards > MaxShards {
		return fmt.Errorf("invalid number of slots (%d) or shards (%d)", len(r.Slots), r.Shards)
	}
	for _, shard := range r.Slots {
		if shard == 0 || shard > r.Shards {
			return fmt.Errorf("shard %d does not exist", shard)
		}
	}
	m.applied, m.clusterID, m.version = r.Applied, r.ClusterId, r.Version
	m.slots, m.placement = r.Slots, make([]Placement, r.Shards)
	m.initialShards, m.additions, m.lastTransfer, m.activeTransfer = cmp.Or(r.Founded, r.Shards), r.Additions, r.Transfers, r.Transfer
	m.retainedMoves, m.replicas = r.Retained, r.Replicas
	return nil
}
