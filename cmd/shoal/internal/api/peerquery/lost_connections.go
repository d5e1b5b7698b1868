package peerquery

import (
	"context"
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/cmd/shoal/internal/devices"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/explain"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/losses"
)

// This file finds the connections that have ended with their node. The leader of a client's shard has an event for each,
// but only until it restarts. So the record of the device also counts: it says where the client was connected, and the list of
// crashes when that node went down. That record may lack the last half minute, and is replaced by the next connection.

// maxRecordLag is how far the record of a device may be behind its last packet.
const maxRecordLag = 2 * time.Minute

// recent is Broker.Recent, but the event of a lost connection names the node that had it.
func (n *Node) recent(f event.Filter) []event.Event {
	events := n.Broker.Recent(f)
	for i := range events {
		if e := &events[i]; e.Reason == event.NodeWentDown {
			e.Node, e.Target = e.Target, ""
		}
	}
	return events
}

// crashesAndOutages returns the crashes that the nodes remember, and one for each node that is down, the oldest first.
func (n *Node) crashesAndOutages(ctx context.Context) []losses.Crash {
	list, _ := concat(askCrashes.all(ctx, n, none{})) // a node that is too old to tell hides no outage
	for _, x := range n.Cluster.Status().Nodes {
		if !x.Up && x.Node != n.ID {
			list = append(list, n.CrashRecord.OfSilent(x.Node, time.Duration(x.DownSeconds)*time.Second))
		}
	}
	return losses.MergeCrashes(list)
}

// lostConnection returns the Disconnect that the node of a device would have recorded, had it not gone down. d may be nil.
func lostConnection(d *devices.Device, crashes []losses.Crash) (e event.Event, ok bool) {
	if d == nil || !d.HasLostNode() {
		return e, false
	}
	// Records have whole seconds, and the end of the previous connection may lie within the one in which this began.
	at := slices.MaxFunc([]time.Time{d.LastSeen.Time, d.ConnectedAt.Time.Add(time.Second)}, time.Time.Compare)
	i := slices.IndexFunc(crashes, func(c losses.Crash) bool { return c.Node == d.Node && at.Sub(c.Time) < 2*losses.CrashInterval })
	if i < 0 {
		return e, false
	}
	// If the Keep Alive had long run out, an earlier crash has ended the connection, and is forgotten.
	keepAlive := time.Duration(d.KeepAliveSeconds) * time.Second
	if silence := crashes[i].Time.Sub(at); silence > 0 && (keepAlive == 0 || silence < keepAlive*3/2+maxRecordLag) {
		at = crashes[i].Time
	}
	return event.Event{Time: at, First: at, Node: d.Node, Kind: event.Disconnect, Client: d.Client, User: d.User, Reason: event.NodeWentDown}, true
}

// lostConnections returns up to maxEnded of them, of one client or of all.
func (n *Node) lostConnections(ctx context.Context, client string) (list []event.Event) {
	crashes := n.crashesAndOutages(ctx)
	if len(crashes) == 0 {
		return nil
	}
	page, _ := n.Devices.List(ctx, devices.Query{Client: client, LostNode: true, Limit: maxEnded}) // only a cursor can be wrong
	for i := range page.Items {
		if e, ok := lostConnection(&page.Items[i], crashes); ok {
			list = append(list, e)
		}
	}
	return list
}

// addLostConnections adds those of the client in question, and of the possible publishers.
func (n *Node) addLostConnections(ctx context.Context, f *explain.Facts, crashes []losses.Crash) {
	if len(crashes) == 0 {
		return
	}
	queries := []devices.Query{{Client: f.Client, LostNode: true}}
	for _, client := range possiblePublishers(f) {
		queries = append(queries, devices.Query{Client: client, LostNode: true})
	}
	for i, d := range n.Devices.Lookup(ctx, queries) {
		switch e, ok := lostConnection(d, crashes); {
		case ok && i == 0:
			f.LostConnection = &e
			for k := range f.Nodes {
				f.Nodes[k].Events = slices.DeleteFunc(f.Nodes[k].Events, func(x event.Event) bool { return isSameEnd(&e, x.Client, x.Node, x.Reason) })
			}
		case ok:
			f.Publishers = append(slices.DeleteFunc(f.Publishers, func(x event.Event) bool { return isSameEnd(&e, x.Client, x.Node, x.Reason) }), e)
		}
	}
}

// isSameEnd reports whether a shard's event tells of the same end as lost. The time of lost is better: a cluster
// that was down notices the end only when it starts again.
func isSameEnd(lost *event.Event, client, node, reason string) bool {
	return client == lost.Client && node == lost.Node && reason == lost.Reason
}
