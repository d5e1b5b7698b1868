package leader

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/state/capacity"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
	peerpb "github.com/shoalmq/shoal/proto/peer"
)

// This file passes requests about histories to their leaders, and answers them. history_page.go reads the records.

// AskHistory asks the leader of the history that r names, or else that of r.Group. It tries until ctx ends.
func (l *Leads) AskHistory(ctx context.Context, r *shoalpb.HistoryRequest) (*shoalpb.HistoryReply, error) {
	for why := peers.ErrNoLeader; ; {
		if r.Name != "" {
			r.Group = l.view.ShardOf(history.Session(r.Name))
		}
		reply, err := l.AcceptHistory(ctx, r), error(nil)
		if reply.NotLeader {
			reply, err = peers.AskLeader(ctx, l.config.Peers, r.Group, func(ctx context.Context, p peerpb.PeerClient) (*shoalpb.HistoryReply, error) {
				return p.History(ctx, r)
			})
		}
		switch {
		case err == nil && reply.Error == "":
			return reply, nil
		case err == nil:
			why = errors.New(reply.Error)
		case ctx.Err() == nil:
			why = err
		}
		if task.Pause(ctx, 5*peers.RetryDelay); ctx.Err() != nil {
			return nil, fmt.Errorf("read a history in %s: %w", shoalpb.GroupName(r.Group), why)
		}
	}
}

// AcceptHistory answers a request at the shard's leader.
func (l *Leads) AcceptHistory(ctx context.Context, r *shoalpb.HistoryRequest) *shoalpb.HistoryReply {
	var reply *shoalpb.HistoryReply
	if lead := l.serving(r.Group); lead != nil && r.Cursor != nil {
		reply = lead.readHistory(ctx, r, l.files)
	} else if lead != nil && lead.confirmHistory(ctx, r.Name) {
		reply = lead.describeHistories(r)
	}
	if reply == nil {
		return &shoalpb.HistoryReply{NotLeader: true, Leader: l.config.Peers.Hint(r.Group)}
	}
	return reply
}

// describeHistories answers a request without a cursor.
func (l *Lead) describeHistories(r *shoalpb.HistoryRequest) *shoalpb.HistoryReply {
	reply := &shoalpb.HistoryReply{}
	switch {
	case len(r.UnreadOf) > 0:
		l.shard.replica.Read(func(m *Machine) {
			reply.Unread = m.Histories().Unread(r.UnreadOf, max(l.shard.replica.Clock().Now(), m.Clock()))
		})
	case r.Pins:
		l.shard.replica.Read(func(m *Machine) {
			if reply.Pins = m.ReaderPins(max(l.shard.replica.Clock().Now(), m.Clock())); m.Loading().Backup != "" {
				reply.Error = "a backup is being restored"
			}
		})
	case r.BehindIn != "":
		reply.Unread = l.readers.furthestBehind(r.BehindIn)
	default:
		reply.Histories = l.histories(r.Name)
	}
	return reply
}

// confirmHistory reports whether this node has all that was acknowledged for a history, or for all if name is empty.
func (l *Lead) confirmHistory(ctx context.Context, name string) (owns bool) {
	l.readConfirmed(ctx, func(m *Machine, _ uint64) { owns = name == "" || m.Owns(history.Session(name)) })
	return owns
}

// LedHistories returns the histories of the shards that this node believes to lead. It asks no other node.
func (l *Leads) LedHistories() (list []*shoalpb.HistoryInfo) {
	l.mu.RLock()
	leads := slices.Collect(maps.Values(l.byShard))
	l.mu.RUnlock()
	for _, lead := range leads {
		if lead.shard.replica.Leads() {
			list = append(list, lead.histories("")...)
		}
	}
	return list
}

// histories describes the history with a name, or all if name is empty.
func (l *Lead) histories(name string) (list []*shoalpb.HistoryInfo) {
	g, now := l.shard.replica, uint64(l.shard.replica.Clock().Wall().UnixMicro())
	g.Read(func(m *Machine) {
		list = m.Histories().Describe(name)
		for _, i := range list {
			i.Outlook = m.Histories().Outlook(i.State.Definition.Name, now)
		}
	})
	for _, i := range list {
		i.Leader, i.NowUs = l.shard.config.Peers.Node(), now
		i.Outlook.DiskRoom = l.diskRoomOf(i)
		i.FileBytes = g.State().SpoolUsage(i.State.Spool).DiskBytes
		for _, p := range g.Parts.Status().Bad {
			if p.Lost && p.Spool == i.State.Spool && p.From >= i.First {
				var step shard.HistoryStep
				g.Read(func(m *Machine) {
					step, _ = m.Histories().Next(&shoalpb.HistoryCursor{Name: i.State.Definition.Name, Id: i.State.Id, Offset: p.From})
				})
				if step.Part.From <= p.From && p.From < step.Part.To { // retention may just have removed it
					i.Missing += step.Part.Len()
					i.Unreadable = append(i.Unreadable, &shoalpb.HistoryPeriod{SinceUs: step.Part.MinWallUs, UntilUs: step.Part.MaxWallUs + 1})
				}
			}
		}
	}
	return list
}

// IsLost reports whether no replica can read the part of a spool that has an offset.
func IsLost(g *raftgroup.Replica, spool, offset uint64) bool {
	return slices.ContainsFunc(g.Parts.Status().Bad, func(p raftgroup.BadPart) bool {
		return p.Lost && p.Spool == spool && p.From <= offset && offset < p.To
	})
}

// diskRoomOf returns how many bytes of records a history can have, if they compress as its files do. It returns 0 if that is not
// known.
func (l *Lead) diskRoomOf(i *shoalpb.HistoryInfo) uint64 {
	disk := l.diskOutlook.Load()
	if disk == nil {
		return 0
	}
	left, listed := disk.Left[history.Session(i.State.Definition.Name)]
	if !listed {
		left = disk.Free
	}
	if files := l.shard.replica.State().SpoolUsage(i.State.Spool); files.DiskBytes > 0 {
		left = capacity.Scale(min(left, 1<<46), files.DataBytes, files.DiskBytes)
	}
	return max(i.Bytes+left, 1)
}
