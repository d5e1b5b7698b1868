// Package peerquery lets the node that serves an API request ask the other nodes for what is not replicated, such as
// their configuration, their automatic bans and their load. It has both sides: the code that asks, and the code that
// answers for this node.
//
// A question is declared once, beside the method that answers it:
//
//	var askConnections = newQuestion("connections-of", (*Node).localConnections)
//
// The method's signature fixes the types of the query and the answer for both sides. askConnections.one asks
// one node, and askConnections.all all that are up. A node of an older version may not know a question;
// both then return an error that says so.
//
// A report is a question to all nodes together with the route of the HTTP API that shows their answers. It also
// has one declaration, and package api finds it in Reports:
//
//	var askLoad = newList(list[none, types.Load]{path: "/api/v1/load", question: "load", local: (*Node).localLoad})
package peerquery

import (
	"context"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/acl"
	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/tickets"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/devices"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/losses"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories/readings"
	"github.com/shoalmq/shoal/cmd/shoal/internal/rebalance"
	"github.com/shoalmq/shoal/cmd/shoal/internal/topics"
	"github.com/shoalmq/shoal/cmd/shoal/internal/users"
)

// Node is this node: it answers about itself, and asks the others. Its exported fields do not change.
type Node struct {
	ID      string
	Cluster *cluster.Node
	Broker  *broker.Broker
	// Metrics has at least the histograms of latencies.
	Metrics prometheus.Gatherer
	// Started is when this process began.
	Started time.Time
	// Losses knows when this node has lost messages.
	Losses *losses.Ledger
	// CrashRecord knows which processes have ended with messages in memory.
	CrashRecord *losses.CrashRecord
	// SysTotals has the counters below $SYS.
	SysTotals *SysTotals
	// Settings returns the effective configuration.
	Settings func() map[string]string
	// CommonSettings returns what should be the same on all nodes.
	CommonSettings func() health.Settings
	// HealthFacts describes this node for the list of problems.
	HealthFacts func() health.NodeFacts
	// Health checks the cluster with the facts of all nodes.
	Health *health.Monitor
	// CheckStart returns why this node would not start with its files as they are now, or "".
	CheckStart func() string
	// SetLogLevel changes what this node logs.
	SetLogLevel func(slog.Level)
	// Rules say what clients may do; nil allows everything.
	Rules *acl.Set
	// ListenersHaveRules means that Rules do not hold for all clients.
	ListenersHaveRules bool
	Connectors         Connectors
	Users              *users.Service
	// Ready returns nil if this node takes clients. Mover moves them to other nodes.
	Ready func() error
	Mover *rebalance.Mover
	// Tap watches the messages that are published at this node.
	Tap *topics.Tap
	// Readings has the latest values in the histories that this node leads.
	Readings *readings.Indexes
	// Devices knows when clients were last seen.
	Devices *devices.Registry
	// LoginProofs answers another node with the proofs of slow passwords.
	LoginProofs func(users.ProofsQuery) users.Proofs
	// TicketKeys answers another node with the keys of TLS session tickets.
	TicketKeys func() []tickets.Key

	traffic trafficHistory
}

// Connectors shows the connectors of the cluster: a *connector.Manager.
type Connectors interface {
	List(context.Context) (report.Page[connector.Status], error)
	Status(ctx context.Context, name string) (connector.Status, error)
	SetAside(ctx context.Context, name, cursor string, limit int) (report.Page[connector.SetAsideMessage], error)
}
