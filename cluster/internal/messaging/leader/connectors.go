package leader

import (
	"context"
	"maps"
	"slices"

	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// storeForConnector proposes a QoS 0 message for the queue of a connector. Nobody waits for it, so it shares its
// log entry with others. If the proposal fails, the message is lost and counted.
func (fs *feeds) storeForConnector(v shard.Volatile) {
	if isFull := fs.shard.config.IsFull; isFull != nil && isFull(fs.shard.replica.ID()) {
		fs.shard.config.drop(loss.NoSpace, v.Client, v.Message)
		return
	}
	done := func(_ raftgroup.Result, err error) {
		if err != nil {
			fs.shard.dropForLeaderChange(v.Client, v.Message)
		}
	}
	live := &shoalpb.Proposal{Live: &shoalpb.Live{Client: v.Client, Message: v.Message}}
	if !(raftgroup.Joined{Replica: fs.shard.replica.Replica}).Propose(fs.shard.tasks.Context(), live, done) {
		fs.shard.dropForLeaderChange(v.Client, v.Message)
	}
}

// LedConnectors returns the connectors of the shards that this node believes to lead. It asks no other node.
func (l *Leads) LedConnectors() (list []*shoalpb.ConnectorInfo) {
	l.mu.RLock()
	leads := slices.Collect(maps.Values(l.byShard))
	l.mu.RUnlock()
	for _, lead := range leads {
		if lead.shard.replica.Leads() {
			lead.shard.replica.Read(func(m *Machine) {
				for _, i := range m.Connectors(max(lead.shard.replica.Clock().Now(), m.Clock())) {
					lead.readers.addUnread(m, i.Session)
					lead.addTimeLeft(m, i.Session)
					list = append(list, i)
				}
			})
		}
	}
	return list
}

// readConnectors answers a request for connectors.
func (l *Lead) readConnectors(ctx context.Context, req *shoalpb.SessionsRequest) *shoalpb.SessionsReply {
	r := &shoalpb.SessionsReply{Knows: lastSessionsField()}
	page := setAsidePage{after: req.SetAsideAfter, limit: int(min(req.SetAside, waitingPage))}
	r.NotLeader = !l.readConfirmed(ctx, func(m *Machine, now uint64) {
		r.Connectors = slices.DeleteFunc(m.Connectors(now), func(i *shoalpb.ConnectorInfo) bool {
			i.Leader = l.shard.config.Peers.Node()
			l.readers.addUnread(m, i.Session)
			return req.Prefix != "" && i.Session.Client != req.Prefix
		})
		if req.Prefix != "" && len(r.Connectors) > 0 {
			page.readHead(m, r.Connectors[0].State.SetAside, now)
		}
		if req.Notes && req.Prefix != "" && len(r.Connectors) > 0 {
			r.Connectors[0].State.Notes = m.ConnectorNotes(req.Prefix)
		}
	})
	if !page.loadEvicted(l.shard) || page.readTail(l.shard) != nil && len(page.entries) == 0 {
		return &shoalpb.SessionsReply{NotLeader: true} // messages have moved meanwhile, so the caller has to ask again
	}
	if len(page.entries) > 0 {
		r.Connectors[0].Entries = page.entries
	}
	return r
}
