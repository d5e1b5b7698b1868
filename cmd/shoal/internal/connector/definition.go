package connector

import (
	"context"

	"github.com/shoalmq/shoal/broker/session"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// payer is the user to whom the sessions of all connectors are charged. Those of clients are hashes.
const payer = 1

// Definition is a connector as this node knows it, from its configuration or from the cluster. It is immutable.
type Definition struct {
	// Name has no slash.
	Name   string
	Topics []string
	// Excluded are Topic Filters whose messages are not queued.
	Excluded []string
	// History is the history that it reads instead of new messages, "" for none. Start says where it begins there.
	History, Start string
	Queue          *shoalpb.QueueLimits
	// Bridge: entries keep QoS 2, and what the connector publishes does not come back to it.
	Bridge bool
	// MaxAttempts bounds the failures that one message may have caused; 0 for no bound.
	MaxAttempts int
	// MaxRowsBytes is that of each target.Message.
	MaxRowsBytes int
	// Files are those that Kind reads when it connects.
	Files []string
	// Hash is the same on nodes whose files say the same about the connector.
	Hash uint64
	// InCluster: it is the cluster's definition. Clashes: it is from this node's file, and the cluster has one too.
	InCluster, Clashes bool
	// KindName is the key of the kind in the configuration, such as "postgres".
	KindName string
	Kind     Kind
}

// Kind is the part of a connector that knows the other system.
type Kind interface {
	// Check connects and reports what would keep Run from working. It changes nothing.
	Check(ctx context.Context) error
	// Run works until ctx ends, which it does when s is lost. It handles the failures of the other
	// system itself. After an error the session is opened again, and the unfinished entries come again.
	Run(ctx context.Context, s *Session) error
	// CheckFiles checks the secrets and certificates, without connecting.
	CheckFiles() error
	// CopiesRetained reports whether the other system wants the retained messages of the connector's topics.
	CopiesRetained() bool
}

// clientOf returns the Client Identifier of a connector's session.
func clientOf(name string) string { return session.ConnectorPrefix + name }

// nameOf returns the name of a connector.
func nameOf(i *shoalpb.ConnectorInfo) string { return i.Session.Client[len(session.ConnectorPrefix):] }
