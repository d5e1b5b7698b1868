package connector

import (
	"context"
	"fmt"

	"google.golang.org/protobuf/proto"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// A connector runs with the file of whichever node leads its shard. Lower limits would delete what it has queued, so only a
// decision lowers them: see package declared.

// appliedName is the file in the data directory that has the declaredLimits of each connector.
const appliedName = "declared-connectors"

// declaredLimits are the limits of a connector's queue in a node's configuration.
type declaredLimits struct {
	Messages uint64 `json:"max_queued_messages"`
	Bytes    uint64 `json:"max_queued_bytes"`
}

func (j *job) declaredLimits() declaredLimits {
	return declaredLimits{j.Queue.GetMessages(), j.Queue.GetBytes()}
}

// isDecision reports whether the operator has changed the limits since this node last applied them.
func (j *job) isDecision() bool {
	last, isKnown := j.applied.Last(j.node.ClusterID(), j.Name)
	return j.InCluster || isKnown && last != j.declaredLimits()
}

// noteLimits makes the present limits those from which a decision differs.
func (j *job) noteLimits() {
	if j.InCluster {
		return
	}
	if err := j.applied.Note(j.node.ClusterID(), j.Name, j.declaredLimits()); err != nil {
		j.log.Warn("cannot note the limits of a connector; after a restart, the configuration will only raise them", "err", err)
	}
}

// queueLimits returns the limits with which this node opens the session.
func (j *job) queueLimits(ctx context.Context) (*shoalpb.QueueLimits, error) {
	if j.isDecision() {
		return j.Queue, nil
	}
	i, err := j.node.Inventory.Connector(ctx, clientOf(j.Name), 0, 0)
	if err != nil {
		return nil, fmt.Errorf("read its limits: %w", err)
	}
	now, declared := i.GetSession().GetLimits(), j.declaredLimits()
	if !isLower(declared.Messages, now.GetMessages()) && !isLower(declared.Bytes, now.GetBytes()) {
		return j.Queue, nil
	}
	limits := proto.CloneOf(j.Queue)
	limits.Messages, limits.Bytes = max(declared.Messages, now.Messages), max(declared.Bytes, now.Bytes)
	j.log.Warn("the queue of a connector has higher limits than this node's configuration says, and keeps them", "max_queued_messages", limits.Messages,
		"max_queued_bytes", limits.Bytes, "remedy", "correct the configuration; to lower a limit, change it in the files of running nodes and send SIGHUP")
	return limits, nil
}

// isLower reports whether a declared limit is below the one in force. 0 stands for that of the shard.
func isLower(declared, inForce uint64) bool { return 0 < declared && declared < inForce }
