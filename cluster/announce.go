package cluster

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/logformat"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
	peerpb "github.com/shoalmq/shoal/proto/peer"
)

// supportedVersion is the highest cluster version that this node supports. The features of a version may
// be used when the directory says that every node supports it.
func (c *Config) supportedVersion() uint32 { return cmp.Or(c.Version, logformat.LastFormat) }

const (
	// announceTimeout bounds one attempt to announce a process.
	announceTimeout = 2 * time.Second
	// announceMaxDelay is the longest pause between attempts. The first ones are shorter: until
	// the directory knows the new process, others wait for the former one.
	announceMaxDelay = 5 * peers.RetryDelay
)

// announce registers a process of this node in the directory. It returns when this node's
// copy of the directory has the process, with its boot: the one given, or a higher one if
// the directory requires it. An error means that the directory refuses this disk. resumes is the first boot of a
// process that wants its sessions back, or 0.
func (n *Node) announce(ctx context.Context, boot, resumes uint64) (uint64, error) {
	if err := n.awaitTurn(ctx, boot); err != nil {
		return 0, err
	}
	waits := ""
	for pause := peers.RetryDelay; ctx.Err() == nil; pause = min(2*pause, announceMaxDelay) {
		if n.health.silenceReason() != nil { // it would ask for no lease, and everybody would wait for its next fence
			task.Pause(ctx, pause)
			continue
		}
		info := n.nodeInfo(boot)
		info.LeaseMs, info.DeadAfterMs = n.view.Detection.Recorded()
		n.announcedBoot.Store(boot)
		known := n.view.Changed.Next()
		if n.isAnnounced(info) {
			n.arrival.isAccepted.Store(true)
			n.noteAccepted(boot)
			n.arrival.siteDue.Set()
			return boot, nil
		}
		reply, err := n.askAnnounce(ctx, info, &shoalpb.AnnounceRequest{Resumes: resumes})
		switch {
		case err != nil:
			n.log.Debug("could not announce this process", "err", err)
		case reply.MinBoot > boot:
			// The node had other disks, or was declared dead meanwhile.
			if boot, err = n.dir.RaiseBoot(reply.MinBoot); err != nil {
				return 0, err
			}
			n.setBoot(boot)
			continue
		case reply.Wait:
			if waits != reply.Error {
				waits = reply.Error
				level := slog.LevelInfo
				if reply.Twice {
					level = slog.LevelError
				}
				n.log.Log(ctx, level, "waiting to be accepted by the cluster", "reason", waits)
				n.lifecycle.setPhase("waiting to be accepted by the cluster: " + waits)
			}
		case reply.BadDisk:
			return 0, n.outdate(reply.Error)
		case reply.Removed:
			return 0, &removedError{reply.Error}
		case reply.Error != "":
			return 0, fmt.Errorf("announce boot %d of disk %s: %s", boot, n.disk, reply.Error)
		}
		t := time.NewTimer(pause)
		select {
		case <-known:
		case <-t.C:
		case <-ctx.Done():
		}
		t.Stop()
	}
	return 0, ctx.Err()
}

// nodeInfo describes a process of this node, except for the times of its lease.
func (n *Node) nodeInfo(boot uint64) *shoalpb.NodeInfo {
	return &shoalpb.NodeInfo{
		Node: n.config.NodeID, Disk: n.disk, Boot: boot,
		RpcAddr: n.rpcAddr, HttpAddr: n.config.HTTPAddr, MqttAddr: n.config.MQTTAddr,
		Version: n.config.supportedVersion(), Build: n.config.Build, Host: n.config.Host, Zone: n.config.Zone,
	}
}

// completeRecord announces a process again when an upgrade is over, if its record lacks fields that
// older nodes would not have understood. It returns when the record is complete.
func (n *Node) completeRecord(ctx context.Context, boot uint64) {
	for ; ctx.Err() == nil; task.Pause(ctx, announceMaxDelay) {
		var recorded *shoalpb.NodeInfo
		n.view.Read(func(d *routing.Machine) {
			node, _ := d.Node(n.config.NodeID)
			recorded = node.Info
		})
		info := n.nodeInfo(boot)
		info.LeaseMs, info.DeadAfterMs = recorded.GetLeaseMs(), recorded.GetDeadAfterMs() // see package lease
		if recorded.GetBoot() != boot || proto.Equal(recorded, info) {
			return
		}
		if n.view.Format() < n.config.supportedVersion() {
			continue
		}
		if _, err := n.askAnnounce(ctx, info, &shoalpb.AnnounceRequest{}); err != nil {
			n.log.Debug("could not update this process's record", "err", err)
		}
	}
}

// removedError says that an operator has removed this node. The process stays and does
// nothing: if it ended, a service manager would start it again and again.
type removedError struct{ reason string }

func (e *removedError) Error() string { return e.reason }

// isAnnounced reports whether this node's copy of the directory has exactly this process.
func (n *Node) isAnnounced(info *shoalpb.NodeInfo) (known bool) {
	n.view.Read(func(d *routing.Machine) {
		node, ok := d.Node(info.Node)
		known = ok && node.Up && node.Info.Boot == info.Boot && node.Info.Disk == info.Disk && node.Info.LeaseMs == info.LeaseMs &&
			node.Info.RpcAddr == info.RpcAddr
	})
	return known
}

// askAnnounce asks the directory's leader, on whichever node it is. The local replica cannot
// be asked who leads: it is not told if this server has left the directory's configuration.
func (n *Node) askAnnounce(ctx context.Context, info *shoalpb.NodeInfo, req *shoalpb.AnnounceRequest) (*shoalpb.AnnounceReply, error) {
	data, err := info.MarshalVT()
	if err != nil {
		return nil, err
	}
	req.Info, req.ClusterId = data, n.lifecycle.clusterID()
	inner, cancel := context.WithTimeout(ctx, announceTimeout)
	reply := n.control.AcceptAnnounce(inner, req)
	cancel()
	if !reply.NotLeader {
		return reply, nil
	}
	return peers.AskLeader(ctx, n.Links.Peers, 0, func(ctx context.Context, p peerpb.PeerClient) (*shoalpb.AnnounceReply, error) {
		return p.Announce(ctx, req)
	})
}

// warnIfTwoNodes warns if the cluster has two nodes: it is less available than one node.
func (n *Node) warnIfTwoNodes() {
	members := 0
	n.view.Read(func(d *routing.Machine) { members = len(d.Nodes()) })
	if members == 2 {
		n.log.Warn("the cluster has two nodes, and stops if either fails. Add a third, or remove one: shoal cluster remove NODE --force")
	}
}
