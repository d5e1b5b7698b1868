package leader

import (
	"context"
	"maps"
	"slices"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/raftgroup"
	"github.com/shoalmq/shoal/cluster/shard"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// setAsidePageBytes bounds the messages of one answer to an operator. The last one may exceed it.
const setAsidePageBytes = 1 << 20

// storeForConnector proposes a QoS 0 message for the queue of a connector. Nobody waits for it, so it shares its
// log entry with others. If the proposal fails, the message is lost and counted.
func (l *feeds) storeForConnector(v shard.Volatile) {
	if l.c.IsFull != nil && l.c.IsFull(l.g.ID()) {
		l.c.lose("no_space", v.Client, v.Message)
		return
	}
	done := func(_ raftgroup.Result, err error) {
		if err != nil {
			l.lose(v.Client, v.Message)
		}
	}
	live := &shoalpb.Proposal{Live: &shoalpb.Live{Client: v.Client, Message: v.Message}}
	if !(raftgroup.Joined{Replica: l.g.Replica}).Propose(l.tasks.Context(), live, done) {
		l.lose(v.Client, v.Message)
	}
}

// LedConnectors returns the connectors of the shards that this node believes to lead. It asks no other node.
func (l *Leads) LedConnectors() (list []*shoalpb.ConnectorInfo) {
	l.mu.RLock()
	leads := slices.Collect(maps.Values(l.by))
	l.mu.RUnlock()
	for _, lead := range leads {
		if lead.g.Leads() {
			lead.g.Read(func(m *Machine) { list = append(list, m.Connectors(max(lead.g.Clock().Now(), m.Clock()))...) })
		}
	}
	return list
}

// readConnectors answers a request for connectors.
func (l *reader) readConnectors(ctx context.Context, req *shoalpb.SessionsRequest) *shoalpb.SessionsReply {
	r := &shoalpb.SessionsReply{Knows: uint32(sessionsFields.Get(sessionsFields.Len() - 1).Number())}
	var entries []*shoalpb.ConnectorEntry
	evicted := map[uint64]*shoalpb.ConnectorEntry{} // by the number of the message
	r.NotLeader = !l.read(ctx, func(m *Machine, now uint64) {
		r.Connectors = slices.DeleteFunc(m.Connectors(now), func(i *shoalpb.ConnectorInfo) bool {
			i.Leader = l.c.Peers.Node()
			return req.Prefix != "" && i.Session.Client != req.Prefix
		})
		if req.Prefix == "" || len(r.Connectors) == 0 {
			return
		}
		size := 0
		m.Queued(r.Connectors[0].State.SetAside, req.SetAsideAfter, int(min(req.SetAside, waitingPage)), now, func(d session.Delivery, at shard.Stored) {
			if size >= setAsidePageBytes {
				return
			}
			e := &shoalpb.ConnectorEntry{Seq: d.Seq, Message: d.Message}
			if entries, size = append(entries, e), size+at.Size; at.Body != 0 {
				evicted[at.Body] = e
			}
		})
	})
	if len(evicted) > 0 {
		found := l.load(slices.Collect(maps.Keys(evicted)))
		if len(found) < len(evicted) { // one was finished meanwhile, so the caller has to ask again
			return &shoalpb.SessionsReply{NotLeader: true}
		}
		for number, e := range evicted {
			e.Message = found[number].Message
		}
	}
	if len(entries) > 0 {
		r.Connectors[0].Entries = entries
	}
	return r
}
