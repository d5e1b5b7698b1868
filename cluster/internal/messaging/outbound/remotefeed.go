package outbound

import (
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// remoteFeed is the feed of a leader on another node. It converts the replies to the form that a leader on
// this node sends.
type remoteFeed struct {
	remote *peers.RemotePipe[shoalpb.FeedRequest, shoalpb.FeedReply]
}

// Send implements streamloop.Pipe.
func (r *remoteFeed) Send(req *shoalpb.FeedRequest) error { return r.remote.Send(req) }

// Close implements streamloop.Pipe.
func (r *remoteFeed) Close() { r.remote.Close() }

// Recv implements streamloop.Pipe.
func (r *remoteFeed) Recv() (leader.FeedWord, error) {
	m, err := r.remote.Recv()
	if err != nil {
		return leader.FeedWord{}, err
	}
	w := leader.FeedWord{Term: m.Term, NotLeader: m.NotLeader, Leader: m.Leader}
	w.Notices, w.Taken = m.Notices, m.Taken
	for _, s := range m.Sessions {
		w.Sessions = append(w.Sessions, leader.SessionEntries{Client: s.Client, Conn: s.Conn, Values: s.Values, Entries: deliveries(s.Entries)})
	}
	return w, nil
}

func deliveries(entries []*shoalpb.FeedEntry) []session.Delivery {
	out := make([]session.Delivery, len(entries))
	for i, e := range entries {
		out[i] = session.Delivery{
			Seq: e.Seq, QoS: uint8(e.Qos), Released: e.Released, Retain: e.Retain, Denied: e.Denied,
			Identifiers: e.Identifiers, Message: e.Message, Age: time.Duration(e.AgeMs) * time.Millisecond,
			Share: e.Share, Report: e.Report, Backlog: e.Backlog, After: e.After, Ordered: e.Ordered, AtMs: e.AtMs,
		}
	}
	return out
}
