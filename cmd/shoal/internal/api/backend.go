package api

import (
	"context"
	"log/slog"
	"time"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/lastbackup"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/explain"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/losses"
)

// Backend is the node behind a Server, with one interface for each area of the API. A new area gets
// a new interface and a field here. All methods must be safe for concurrent use.
type Backend struct {
	Health      Health
	Reports     Reports
	Placement   Placement
	Nodes       Nodes
	Sessions    Sessions
	Messages    Messages
	Bans        Bans
	Diagnostics Diagnostics
	Agreement   Agreement // nil for none
	Topics      Topics    // nil for none
	Traffic     Traffic   // nil for none
	Backups     Backups
	Connectors  Connectors     // nil for none
	Logins      Logins         // nil for none
	Users       Users          // nil for none
	Devices     Devices        // nil for none
	Losses      *losses.Ledger // nil for one that follows Diagnostics.Drops
	Problems    Problems       // nil for none
	Delays      Delays         // nil for none
	Crashes     Crashes        // nil for none
	// LastBackup, if not nil, is told of each whole backup.
	LastBackup *lastbackup.Record
	Queues     Queues // nil for none
	// QueueLimits is nil for none.
	QueueLimits QueueLimits
	Histories   Histories // nil for none
	Readings    Readings  // nil for none
	// ReadingsView is the setting http-readings-view.
	ReadingsView string
	// Descriptions is nil for none.
	Descriptions Descriptions
	// MemoryLimit is that of the node in bytes, 0 if it is unknown. It bounds the bodies of requests.
	MemoryLimit int64
	// ConnectorTools works on the same connectors as Connectors. It is nil for none.
	ConnectorTools connector.Tools
}

// Health answers the probes. Its methods return nil if all is well, else the reason.
type Health interface {
	Ready() error
	Live() error
}

// Reports describes the cluster.
type Reports interface {
	// Status and Digests describe this node, Overview the whole cluster.
	Status() report.Status
	Digests() []report.GroupDigest
	Overview(context.Context) report.Overview
	// Trace passes on what happens to the clients and messages that a filter selects, until ctx ends
	// or the time is over.
	Trace(ctx context.Context, f event.Filter, limit time.Duration, pass func([]event.Event) error) error
}

// Placement changes the members, shards and replicas of the cluster. Each method returns a text that
// describes what happens next.
type Placement interface {
	// Operate carries out the command drain, undrain, remove, readmit, retire, unretire or rebalance.
	Operate(ctx context.Context, command, node string, force bool) (text string, err error)
	// AddShards raises the number of shards to the given one.
	AddShards(ctx context.Context, shards uint32, force bool) (text string, err error)
	// SetReplicas changes how many replicas each shard has.
	SetReplicas(ctx context.Context, replicas uint32) (text string, err error)
}

// Nodes inspects and steers the processes of the nodes.
type Nodes interface {
	// Configuration returns the configuration of a node; "" is this node.
	Configuration(ctx context.Context, node string) (Configuration, error)
	// ChangeLogLevel changes the log level of a node, or of all that answer for "". It returns the
	// names of the changed nodes.
	ChangeLogLevel(ctx context.Context, node string, level slog.Level) ([]string, error)
	// Load says how busy the nodes are.
	Load(context.Context) ([]Load, error)
	// CanLose says whether a node can be stopped now.
	CanLose(ctx context.Context, node string) (report.Loss, error)
	// MoveClients begins to move clients from nodes with many of them to others, at most rate per
	// second (0: as configured), or stops that. It describes what happens next.
	MoveClients(ctx context.Context, rate int, stop bool) (text string, err error)
}

// Sessions lists and ends sessions. A method that takes a Query works on the page that it selects.
type Sessions interface {
	// Session returns nil if the client has none.
	Session(ctx context.Context, client string) (*report.SessionDetails, error)
	Sessions(context.Context, Query) (report.Page[report.Session], error)
	Subscriptions(context.Context, Query) (report.Page[report.Subscription], error)
	// Kick ends the connections of sessions.
	Kick(context.Context, Query) (Deleted, error)
	DeleteSessions(context.Context, Query) (Deleted, error)
}

// Messages publishes messages, and lists and deletes retained ones. A method that takes a Query works
// on the page that it selects.
type Messages interface {
	// Publish returns nil when the cluster has acknowledged the message.
	Publish(context.Context, Message) error
	Retained(context.Context, Query) (report.Page[report.Register], error)
	// RetainedMessage returns nil if no message is retained for the topic.
	RetainedMessage(ctx context.Context, topic string) (*RetainedMessage, error)
	ClearRetained(context.Context, Query) (Deleted, error)
}

// Bans lists, sets and lifts bans.
type Bans interface {
	// Bans returns the page of bans that a Query selects.
	Bans(context.Context, Query) (report.Page[Ban], error)
	// Ban bans clients on all nodes.
	Ban(context.Context, Ban) error
	// LiftBans ends the bans that a Query selects.
	LiftBans(context.Context, Query) (Deleted, error)
}

// Diagnostics finds out why messages are lost or late, and why clients were disconnected.
type Diagnostics interface {
	// Explain says why a client got no messages of a topic.
	Explain(context.Context, Query) (*explain.Explanation, error)
	// Ended returns which connections of a client ended or were refused lately, the newest last;
	// "" means all clients.
	Ended(ctx context.Context, client string) ([]Ended, error)
	// Drops counts lost messages by node and reason. A shard's counters are there even if they are 0.
	Drops(context.Context) ([]Drop, error)
	// Latencies returns the latencies of all nodes that answer.
	Latencies(context.Context) ([]Latency, error)
}
