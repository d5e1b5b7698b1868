package cluster

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/cluster/report"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Status is [report.Reporter.Status].
func (n *Node) Status() report.Status { return n.Reporter.Status() }

// Latencies returns only the histograms of commits, which cost far less to read than all metrics.
func (n *Node) Latencies() []prometheus.Collector {
	return []prometheus.Collector{n.metrics.Commits, n.metrics.Disk}
}

// Overview is [report.Reporter.Overview].
func (n *Node) Overview(ctx context.Context) report.Overview { return n.Reporter.Overview(ctx) }

// Digests is [report.Reporter.Digests].
func (n *Node) Digests() []report.GroupDigest { return n.Reporter.Digests() }

// CanLose is [report.Reporter.CanLose].
func (n *Node) CanLose(ctx context.Context, node string) (report.Loss, error) {
	return n.Reporter.CanLose(ctx, node)
}

// Paths is [report.Reporter.Paths].
func (n *Node) Paths(ctx context.Context, client, topic string) report.Paths {
	return n.Reporter.Paths(ctx, client, topic)
}

// Elsewhere is [report.Reporter.Elsewhere].
func (n *Node) Elsewhere(names []string) string { return n.Reporter.Elsewhere(names) }

// PublishesSystem is [report.Reporter.PublishesSystem].
func (n *Node) PublishesSystem() bool { return n.Reporter.PublishesSystem() }

// Sessions is [report.Inventory.Sessions].
func (n *Node) Sessions(ctx context.Context, q report.SessionQuery) (report.Page[report.Session], error) {
	return n.Inventory.Sessions(ctx, q)
}

// Session is [report.Inventory.Session].
func (n *Node) Session(ctx context.Context, client string) (*report.SessionDetails, error) {
	return n.Inventory.Session(ctx, client)
}

// Subscriptions is [report.Inventory.Subscriptions].
func (n *Node) Subscriptions(ctx context.Context, q report.SubscriptionQuery) (report.Page[report.Subscription], error) {
	return n.Inventory.Subscriptions(ctx, q)
}

// Registers is [report.Inventory.Registers].
func (n *Node) Registers(ctx context.Context, filter, cursor string, limit int) (report.Page[report.Register], error) {
	return n.Inventory.Registers(ctx, filter, cursor, limit)
}

// Kick is [report.Inventory.Kick].
func (n *Node) Kick(ctx context.Context, client string) (found bool, err error) {
	return n.Inventory.Kick(ctx, client)
}

// DeleteSession is [report.Inventory.DeleteSession].
func (n *Node) DeleteSession(ctx context.Context, client string) (found bool, err error) {
	return n.Inventory.DeleteSession(ctx, client)
}

// Ask is [report.Questions.Ask].
func (n *Node) Ask(ctx context.Context, node, question string, query []byte) ([]byte, error) {
	return n.Questions.Ask(ctx, node, question, query)
}

// AskAll is [report.Questions.AskAll].
func (n *Node) AskAll(ctx context.Context, question string, query []byte) (map[string][]byte, error) {
	return n.Questions.AskAll(ctx, question, query)
}

// Trace is [report.Traces.Trace].
func (n *Node) Trace(ctx context.Context, f event.Filter, limit time.Duration, pass func([]event.Event) error) error {
	return n.Traces.Trace(ctx, f, limit, pass)
}

// ServeWatch is [report.Traces.ServeWatch].
func (n *Node) ServeWatch(r *shoalpb.WatchRequest, stream grpc.ServerStreamingServer[shoalpb.WatchReply]) error {
	return n.Traces.ServeWatch(r, stream)
}
