package gossip

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"
)

// metaVersion is the first byte of encoded metadata. Newer builds may add fields at the end
// without changing it.
const metaVersion = 1

// Meta is what a node announces about itself. Encoded it may have at most 512 bytes.
type Meta struct {
	// Node is the stable name of the node, Disk the id of its data directory. Boot is the
	// number of the process.
	Node, Disk string
	Boot       uint64
	// ClusterID is empty until the node belongs to a cluster.
	ClusterID string
	// RPCAddr is "host:port" of the node's RPC listener; host may be a name.
	RPCAddr string
	// Expect and Shards are the node's settings for creating a cluster.
	Expect, Shards int
	// Format is the highest cluster version that the program supports. Releases up to 0.8.0 send 0.
	Format int
	// Draining means that the node must not get leaderships, and unless Stays is set, no clients either.
	Draining bool
	// Stays means that the node takes clients, although it may be Draining.
	Stays bool
	// Waits means that the process may be a copy of one that runs, so RPCAddr is not in the address book.
	Waits bool
	// Low means that the node's disk has no space for new messages.
	Low bool
	// Stalls means that a write to the node's disk is taking long. Hangs means that it has taken so
	// long that the node cannot serve.
	Stalls, Hangs bool
	// Commit is how long the node's disk usually takes for a commit, in whole milliseconds. It is 0 if
	// that is short.
	Commit time.Duration
}

// encode returns the encoded metadata. It returns an error if the metadata is too long, or
// would be with a cluster id.
func (m Meta) encode() ([]byte, error) {
	if err := m.check(); err != nil {
		return nil, err
	}
	b := []byte{metaVersion}
	for _, s := range []string{m.Node, m.Disk, m.ClusterID, m.RPCAddr} {
		b = binary.AppendUvarint(b, uint64(len(s)))
		b = append(b, s...)
	}
	for _, v := range []uint64{m.Boot, uint64(m.Expect), uint64(m.Shards), uint64(m.Format), flag(m.Draining), flag(m.Low), flag(m.Stalls), flag(m.Hangs), uint64(m.Commit.Milliseconds()), flag(m.Stays), flag(m.Waits)} {
		b = binary.AppendUvarint(b, v)
	}
	if most := metaBytes - max(0, clusterIDBytes-len(m.ClusterID)); len(b) > most {
		return nil, fmt.Errorf("gossip metadata has %d bytes, at most %d: shorten the node id (%d bytes) or the advertised address (%d bytes)",
			len(b), most, len(m.Node), len(m.RPCAddr))
	}
	return b, nil
}

// check returns an error if the node's name cannot be used in "node/disk".
func (m Meta) check() error {
	if m.Node == "" || strings.Contains(m.Node, "/") {
		return fmt.Errorf("gossip metadata names node %q", m.Node)
	}
	return nil
}

func flag(b bool) uint64 {
	if b {
		return 1
	}
	return 0
}

// readFlags reads flags that the first releases leave out, and returns the rest of b.
func readFlags(b []byte, flags ...*bool) []byte {
	for _, f := range flags {
		v, k := binary.Uvarint(b)
		*f, b = v != 0, b[max(k, 0):]
	}
	return b
}

var errBadMeta = errors.New("gossip metadata is truncated")

func decodeMeta(b []byte) (Meta, error) {
	if len(b) == 0 {
		return Meta{}, errBadMeta
	}
	if b[0] != metaVersion {
		return Meta{}, fmt.Errorf("gossip metadata has version %d, not %d", b[0], metaVersion)
	}
	b = b[1:]
	var m Meta
	for _, s := range []*string{&m.Node, &m.Disk, &m.ClusterID, &m.RPCAddr} {
		n, k := binary.Uvarint(b)
		if k <= 0 || n > uint64(len(b)-k) {
			return Meta{}, errBadMeta
		}
		*s, b = string(b[k:k+int(n)]), b[k+int(n):]
	}
	var numbers [5]uint64
	for i := range numbers {
		v, k := binary.Uvarint(b)
		if k <= 0 {
			return Meta{}, errBadMeta
		}
		numbers[i], b = v, b[k:]
	}
	m.Boot, m.Expect, m.Shards, m.Format = numbers[0], int(numbers[1]), int(numbers[2]), int(numbers[3])
	m.Draining = numbers[4] != 0
	b = readFlags(b, &m.Low, &m.Stalls, &m.Hangs)
	commit, k := binary.Uvarint(b)
	readFlags(b[max(k, 0):], &m.Stays, &m.Waits)
	m.Commit = time.Duration(min(commit, math.MaxInt32)) * time.Millisecond
	if err := m.check(); err != nil {
		return Meta{}, err
	}
	return m, nil
}
