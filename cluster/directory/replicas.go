package directory

import (
	"cmp"
	"fmt"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// CheckReplicas returns an error unless shards may have this many replicas. An even number would
// survive no more failures than one replica less.
func CheckReplicas(n int) error {
	if n != Replicas && n != highReplicaCount {
		return fmt.Errorf("a shard has %d or %d replicas, not %d", Replicas, highReplicaCount, n)
	}
	return nil
}

// ReplicaCount returns how many replicas each shard has if the cluster has enough nodes.
func (m *machine) ReplicaCount() int { return int(cmp.Or(m.replicas, Replicas)) }

// applySetReplicas changes ReplicaCount; Plan then adds or removes replicas. It returns the reason of a
// refusal, or "".
func (m *machine) applySetReplicas(s *shoalpb.SetReplicas, eff *Effects) string {
	if m.clusterID == "" {
		return "the cluster has not been created yet"
	}
	if err := CheckReplicas(int(s.Replicas)); err != nil {
		return err.Error()
	}
	m.replicas = s.Replicas
	eff.Nodes = true
	return ""
}
