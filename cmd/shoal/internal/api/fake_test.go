package api

import (
	"context"
	"log/slog"
	"time"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/peerquery"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/explain"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// fakeNode is a node whose methods are functions. A test sets those that its requests need.
type fakeNode struct {
	Ready, Live                         func() error
	Status                              func() report.Status
	Digest                              func() []report.GroupDigest
	Overview                            func(context.Context) report.Overview
	Operate                             func(ctx context.Context, command, node string, force bool) (text string, err error)
	SetReplicas                         func(ctx context.Context, replicas uint32) (text string, err error)
	AddShards                           func(ctx context.Context, shards uint32, force bool) (text string, err error)
	MoveClients                         func(ctx context.Context, rate int, stop bool) (text string, err error)
	Configuration                       func(ctx context.Context, node string) (types.Configuration, error)
	Session                             func(ctx context.Context, client string) (*report.SessionDetails, error)
	Explain                             func(context.Context, peerquery.Subject) (*explain.Explanation, error)
	Sessions                            func(context.Context, Query) (report.Page[report.Session], error)
	Subscriptions                       func(context.Context, Query) (report.Page[report.Subscription], error)
	Retained                            func(context.Context, Query) (report.Page[report.Register], error)
	Message                             func(ctx context.Context, topic string) (*types.RetainedMessage, error)
	Kick, DeleteSessions, ClearRetained func(context.Context, Query) (types.Deleted, error)
	Trace                               func(ctx context.Context, f event.Filter, limit time.Duration, pass func([]event.Event) error) error
	SetLogLevel                         func(ctx context.Context, node string, level slog.Level) ([]string, error)
	Ban                                 func(context.Context, types.Ban) error
	LiftBans                            func(context.Context, Query) (types.Deleted, error)
	CanLose                             func(ctx context.Context, node string) (report.Loss, error)
	Publish                             func(context.Context, Message) error
	Report                              func(context.Context, *peerquery.Report, peerquery.Params) (any, error)
	Backups                             Backups
}

// attachFake is Attach for a fakeNode.
func (s *Server) attachFake(n fakeNode) {
	f := nodeFuncs{&n}
	s.Attach(Backend{Health: f, Cluster: f, Nodes: f, Sessions: f, Messages: f, Backups: n.Backups})
}

// nodeFuncs implements the interfaces of Backend with the functions of a fakeNode.
type nodeFuncs struct{ n *fakeNode }

func (f nodeFuncs) Ready() error                                 { return f.n.Ready() }
func (f nodeFuncs) Live() error                                  { return f.n.Live() }
func (f nodeFuncs) Status() report.Status                        { return f.n.Status() }
func (f nodeFuncs) Digests() []report.GroupDigest                { return f.n.Digest() }
func (f nodeFuncs) Overview(ctx context.Context) report.Overview { return f.n.Overview(ctx) }
func (f nodeFuncs) Trace(ctx context.Context, filter event.Filter, limit time.Duration, pass func([]event.Event) error) error {
	return f.n.Trace(ctx, filter, limit, pass)
}
func (f nodeFuncs) Operate(ctx context.Context, command, node string, force bool) (string, error) {
	return f.n.Operate(ctx, command, node, force)
}
func (f nodeFuncs) AddShards(ctx context.Context, shards uint32, force bool) (string, error) {
	return f.n.AddShards(ctx, shards, force)
}
func (f nodeFuncs) SetReplicas(ctx context.Context, replicas uint32) (string, error) {
	return f.n.SetReplicas(ctx, replicas)
}
func (f nodeFuncs) Configuration(ctx context.Context, node string) (types.Configuration, error) {
	return f.n.Configuration(ctx, node)
}
func (f nodeFuncs) ChangeLogLevel(ctx context.Context, node string, level slog.Level) ([]string, error) {
	return f.n.SetLogLevel(ctx, node, level)
}
func (f nodeFuncs) CanLose(ctx context.Context, node string) (report.Loss, error) {
	return f.n.CanLose(ctx, node)
}
func (f nodeFuncs) MoveClients(ctx context.Context, rate int, stop bool) (string, error) {
	return f.n.MoveClients(ctx, rate, stop)
}
func (f nodeFuncs) Session(ctx context.Context, client string) (*report.SessionDetails, error) {
	return f.n.Session(ctx, client)
}
func (f nodeFuncs) Sessions(ctx context.Context, q Query) (report.Page[report.Session], error) {
	return f.n.Sessions(ctx, q)
}
func (f nodeFuncs) Subscriptions(ctx context.Context, q Query) (report.Page[report.Subscription], error) {
	return f.n.Subscriptions(ctx, q)
}
func (f nodeFuncs) Kick(ctx context.Context, q Query) (types.Deleted, error) { return f.n.Kick(ctx, q) }
func (f nodeFuncs) DeleteSessions(ctx context.Context, q Query) (types.Deleted, error) {
	return f.n.DeleteSessions(ctx, q)
}
func (f nodeFuncs) Publish(ctx context.Context, m Message) error { return f.n.Publish(ctx, m) }
func (f nodeFuncs) Retained(ctx context.Context, q Query) (report.Page[report.Register], error) {
	return f.n.Retained(ctx, q)
}
func (f nodeFuncs) RetainedMessage(ctx context.Context, topic string) (*types.RetainedMessage, error) {
	return f.n.Message(ctx, topic)
}
func (f nodeFuncs) ClearRetained(ctx context.Context, q Query) (types.Deleted, error) {
	return f.n.ClearRetained(ctx, q)
}
func (f nodeFuncs) Ban(ctx context.Context, b types.Ban) error { return f.n.Ban(ctx, b) }
func (f nodeFuncs) LiftBans(ctx context.Context, p peerquery.Params) (types.Deleted, error) {
	return f.n.LiftBans(ctx, queryOf(p))
}
func (f nodeFuncs) Explain(ctx context.Context, q peerquery.Subject) (*explain.Explanation, error) {
	return f.n.Explain(ctx, q)
}

func (f nodeFuncs) Report(ctx context.Context, r *peerquery.Report, p peerquery.Params) (any, error) {
	return f.n.Report(ctx, r, p)
}
func (nodeFuncs) LimitSessions(context.Context, Query, *shoalpb.SetQueueLimits) (types.SessionsLimited, error) {
	return types.SessionsLimited{}, nil
}

func queryOf(p peerquery.Params) Query {
	return Query{Address: p.Address, Client: p.Client, User: p.User, Node: p.Node, Cursor: p.Cursor, Limit: p.Limit}
}
