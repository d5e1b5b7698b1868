package storage

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/shoalmq/shoal/storage/durable"
)

const identityName = "identity"

// Identity says which node the directory belongs to, and what the node has promised. The file
// has one line of JSON and one line with its CRC32C, so that people can read it.
type Identity struct {
	// Format is the version of the directory's format.
	Format int `json:"format"`
	// NodeID is the node's stable name.
	NodeID string `json:"node_id"`
	// DiskID is random. It is created with the directory and written into every file. For
	// raft, a node with another disk is another server.
	DiskID string `json:"disk_id"`
	// Nonce is random and created with the directory. The cluster id is derived from the
	// nonce of the first founding member in sorted order.
	Nonce string `json:"nonce"`
	// ClusterID is the cluster that this disk belongs to; "" before the cluster is created.
	ClusterID string `json:"cluster_id"`
	// Former lists the clusters from which ClusterID was recovered, separated by spaces. It has
	// several after repeated recoveries. "" if it was not recovered.
	Former string `json:"former,omitempty"`
	// Recovering is true while ClusterID is being recovered: the logs of some groups may still be those
	// of the former cluster, and no node may use them.
	Recovering bool `json:"recovering,omitempty"`
	// Boot is the number of the node's last process on this disk. It starts at 1 and only
	// rises.
	Boot uint64 `json:"boot"`
	// Promise is the exact set of servers with which this server has promised to found a
	// cluster; nil if there is no promise, or it was withdrawn.
	Promise []string `json:"promise"`
	// Shards is the number of shards of the cluster, 0 before it is created.
	Shards int `json:"shards"`
	// ClusterVersion is a version that the cluster has reached, 0 if none is recorded. Releases up to 0.8.0 record none.
	ClusterVersion uint32 `json:"cluster_version,omitempty"`
	// Files lists the files that the directory must hold. If one is missing, the disk is bad:
	// without the file the node would forget votes or entries.
	Files []string `json:"files"`
	// Site is where the cluster has last accepted a process of this disk.
	Site Site `json:"site,omitzero"`
	// Outdated, if not empty, says how it became known that this disk lacks what a process with its DiskID has done.
	// Its files are sound, but it must not vote again.
	Outdated string `json:"outdated,omitempty"`
	// Copied, if not empty, says how it became known that this is a copy, and that the original goes on.
	Copied string `json:"copied,omitempty"`
}

// Site lets a process notice that its disk may be a copy of one that is in use. It is zero for a cluster of one node.
type Site struct {
	// Addr is the address that the process has advertised, and Machine has the IP addresses of its machine.
	Addr    string `json:"addr"`
	Machine string `json:"machine"`
	// Others has the addresses of the other nodes, by name.
	Others map[string]string `json:"others"`
	// Stopped says that the process has stopped in order.
	Stopped bool `json:"stopped,omitempty"`
}

// ReadIdentity returns the identity of the data directory at path. The rest of the directory
// may be damaged.
func ReadIdentity(path string) (Identity, error) { return readIdentity(path) }

// IsUnbound reports whether the node has neither been in a cluster nor promised to found one. Then
// nothing that it has stored or promised depends on its name.
func (id Identity) IsUnbound() bool {
	return id.ClusterID == "" && id.Former == "" && len(id.Promise) == 0 && !slices.ContainsFunc(id.Files, isStateName)
}

func newIdentity(nodeID string) Identity {
	return Identity{Format: boltFormat, NodeID: nodeID, DiskID: durable.RandomHex(8), Nonce: durable.RandomHex(16)}
}

func (id Identity) clone() Identity {
	id.Promise = slices.Clone(id.Promise)
	id.Files = slices.Clone(id.Files)
	id.Site.Others = maps.Clone(id.Site.Others)
	return id
}

func (id Identity) encode() ([]byte, error) {
	line, err := json.Marshal(id)
	if err != nil {
		return nil, err
	}
	return fmt.Appendf(line, "\ncrc32c %08x\n", durable.Checksum(line)), nil
}

// decodeIdentity parses the contents b of the identity file. file is its path, for errors.
func decodeIdentity(file string, b []byte) (Identity, error) {
	line, rest, found := bytes.Cut(b, []byte("\n"))
	if !found || string(rest) != fmt.Sprintf("crc32c %08x\n", durable.Checksum(line)) {
		return Identity{}, durable.BadDisk(file, "CRC does not match")
	}
	var id Identity
	if err := json.Unmarshal(line, &id); err != nil {
		return Identity{}, durable.BadDisk(file, "not an identity: %v", err)
	}
	if id.Format > Format {
		return id, fmt.Errorf("%s has format %d, this program knows %d: %w", file, id.Format, Format, ErrNewerFormat)
	}
	if id.Format < 1 || id.NodeID == "" || id.DiskID == "" {
		return id, durable.BadDisk(file, "fields are missing")
	}
	return id, nil
}

// SetSite durably records Identity.Site.
func (d *Dir) SetSite(p Site) error {
	return d.updateIdentity(func(id *Identity) { id.Site = p })
}

// SetClusterVersion durably raises Identity.ClusterVersion, and does what RaiseFormat does.
func (d *Dir) SetClusterVersion(version uint32) error {
	if d.Identity().ClusterVersion >= version {
		return nil
	}
	return d.updateIdentity(func(id *Identity) { id.ClusterVersion, id.Format = version, partsFormat })
}

// SetOutdated durably records Identity.Outdated.
func (d *Dir) SetOutdated(reason string) error {
	return d.updateIdentity(func(id *Identity) { id.Outdated = reason })
}

// SetCopied durably records Identity.Copied.
func (d *Dir) SetCopied(reason string) error {
	return d.updateIdentity(func(id *Identity) { id.Copied = reason })
}
