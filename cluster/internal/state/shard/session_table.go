package shard

import (
	"strings"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/ordered"
)

// sessionTable has a row for each Client Identifier with an owner, a durable session or former
// owners.
type sessionTable struct {
	byClient map[string]*session
	sorted   *ordered.List[*session] // the same sessions, by Client Identifier
	// withOwner has those with a connection, so that a list of clients does not pass the others.
	withOwner *ordered.List[*session]
	// nameBytes is the total length of the Client Identifiers.
	nameBytes int
	// connectorRows counts the rows with names that are reserved for connectors.
	connectorRows int
	// loading is the row that tracks a backup while it is loaded, or nil: see backup_load.go.
	loading *session
}

func newSessionTable() sessionTable {
	client := func(s *session) string { return s.client }
	return sessionTable{byClient: map[string]*session{}, sorted: ordered.NewList(client), withOwner: ordered.NewList(client)}
}

// add adds the row of a new Client Identifier.
func (t *sessionTable) add(s *session) {
	t.byClient[s.client] = s
	t.sorted.Insert(s)
	if s.reservedFor == backlog.Loading {
		t.loading = s
	}
	t.nameBytes += len(s.client)
	t.connectorRows += boolToInt(s.reservedFor == backlog.Connector)
}

func (t *sessionTable) remove(s *session) {
	delete(t.byClient, s.client)
	t.sorted.Remove(s)
	t.nameBytes -= len(s.client)
	t.connectorRows -= boolToInt(s.reservedFor == backlog.Connector)
	if t.loading == s {
		t.loading = nil
	}
}

// noteOwner must follow each change of s, and its removal.
func (t *sessionTable) noteOwner(s *session) {
	switch isListed := s.marks&listedWithOwner != 0; {
	case s.owner != nil && !isListed:
		t.withOwner.Insert(s)
		s.marks |= listedWithOwner
	case s.owner == nil && isListed:
		t.withOwner.Remove(s)
		s.marks &^= listedWithOwner
	}
}

// owned returns the session if conn owns it, else nil.
func (t *sessionTable) owned(client string, conn uint64) *session {
	if s := t.byClient[client]; s != nil && s.attached() && s.conn == conn {
		return s
	}
	return nil
}

func byClient(a, b *session) int { return strings.Compare(a.client, b.client) }
