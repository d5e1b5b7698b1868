package shard

import (
	"strings"

	mqtt "github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file is the only one that tells from a Client Identifier what its session is for.

const (
	// loadingPrefix begins the name of the row with the progress of a backup. Client Identifiers have no U+0000
	// ([MQTT-1.5.4-2]).
	loadingPrefix = "\x00backup "
)

// reservedFor returns the role for which a name is reserved. That of set-aside messages is reserved for their connector.
func reservedFor(client string) backlog.Role {
	switch {
	case mqtt.IsConnector(client):
		return backlog.Connector
	case strings.HasPrefix(client, mqtt.LeftoverPrefix):
		return backlog.Leftover
	case strings.HasPrefix(client, loadingPrefix):
		return backlog.Loading
	}
	return backlog.Client
}

// roleOf returns the role of s. That is not always the one for which its name is reserved: a client of an older format may
// have such a name.
func (m *machine) roleOf(s *session) backlog.Role {
	switch {
	case s.connector() != nil:
		return backlog.Connector
	case s.reservedFor == backlog.Connector:
		return backlog.SetAside
	case s.reservedFor == backlog.Leftover && (len(s.subs) > 0 || s.owner != nil || !m.rules.Leftovers):
		return backlog.Client
	}
	return s.reservedFor
}

// isReserved reports whether an Open must be refused because it would create, replace or end a session with a
// reserved name. s may be nil.
func (m *machine) isReserved(s *session, open *shoalpb.Open) bool {
	switch reservedFor(open.Client) {
	case backlog.Leftover:
		return m.rules.LeftoversAreReserved && !isOperatorDelete(open)
	case backlog.Connector:
		return m.rules.Connectors && (s.connector() == nil || open.CleanStart || open.ExpiryS != neverExpires)
	}
	return false
}

// connectorOf returns the name of the connector whose rejected messages a session has.
func connectorOf(setAside string) string { return setAside[:strings.LastIndexByte(setAside, '/')] }
