package control

import (
	"context"
	"fmt"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// changeRetirement carries out the commands with which a program, such as the Helm chart's job, lowers and raises
// the number of nodes. Such a program keeps no state, so the directory records which drains are its own.
// All three commands may be repeated.
func (n *Controller) changeRetirement(ctx context.Context, g routing.Replica, req *shoalpb.OperateRequest) (text string, err error) {
	n.operatorMu.Lock()
	defer n.operatorMu.Unlock()
	var node directory.Node
	var isMember, isRetired, staysOut bool
	g.Read(func(m *routing.Machine) {
		node, isMember = m.Node(req.Node)
		isRetired, staysOut = m.Retired(req.Node), m.Removed(req.Node) && !m.Readmitted(req.Node)
	})
	readmit := &shoalpb.SetNode{Node: req.Node, Readmit: true}
	switch req.Command {
	case "retire":
		if isMember && !node.Drained {
			return req.Node + " is drained", commitNode(ctx, g, &shoalpb.SetNode{Node: req.Node, Drained: true, Retired: true})
		}
	case "unretire":
		switch {
		case isRetired && isMember: // the same entry works if the removal ends before it
			return req.Node + " takes replicas and leaderships again", commitNode(ctx, g, readmit)
		case !isRetired && node.Leaving:
			return "", fmt.Errorf("it is being removed at an operator's wish: to keep it, run `shoal cluster undrain %s`", req.Node)
		case !isRetired && staysOut:
			return "", fmt.Errorf("an operator had drained or removed it, and it is no member any more: to let it join again, run `shoal cluster readmit %s`", req.Node)
		}
		fallthrough
	case "readmit":
		if staysOut {
			return req.Node + " may join again: when it runs, it moves its files aside and starts with an empty data directory", commitNode(ctx, g, readmit)
		}
	}
	return "nothing was changed for " + req.Node, nil
}
