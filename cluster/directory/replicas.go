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
func (p *placements) ReplicaCount() int { return int(cmp.Or(p.replicas, Replicas)) }

// applySetReplicas changes ReplicaCount; Plan then adds or removes replicas. It returns the reason of a
// refusal, or "".
func (p *placements) applySetReplicas(s *shoalpb.SetReplicas, eff *Effects) string {
	if p.membership.clusterID == "" {
		return "the cluster is not born"
	}
	if err := CheckReplicas(int(s.Replicas)); err != nil {
		return err.Error()
	}
	p.replicas = s.Replicas
	eff.Nodes = true
	return ""
}
