package acl

import (
	"fmt"
	"log/slog"
	"sync/atomic"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/internal/textfile"
)

// Set is an access.Authorizer with the rules of a file. Without a file, clients may do what
// the grants of their identity allow, or everything if there are none. It is safe for
// concurrent use.
type Set struct {
	path   string
	parse  func(name string, data []byte) (*Rules, error)
	log    *slog.Logger
	rules  *atomic.Pointer[Rules]
	source Source // nil for none
}

// NewSet returns a Set that allows nothing until Load. If path is empty, the Set has no file.
// parse is ParseMosquitto or ParseYAML.
func NewSet(path string, parse func(string, []byte) (*Rules, error), log *slog.Logger) *Set {
	s := &Set{path: path, parse: parse, log: log, rules: new(atomic.Pointer[Rules])}
	s.rules.Store(&Rules{allow: path == ""})
	return s
}

// Load reads the file. After an error the old rules stay in use. New rules apply to connected
// clients from their next packet on.
func (s *Set) Load() error {
	data, err := textfile.ReadCommented(s.path, textfile.MaxBytes)
	if err != nil {
		return fmt.Errorf("read rules: %w", err)
	}
	r, err := s.parse(s.path, data)
	if err != nil {
		return fmt.Errorf("rules of %s: %w", s.path, textfile.HideSecrets(err))
	}
	s.rules.Store(r)
	return nil
}

// FileDeniesByDefault reports whether the file, asked alone, denies what none of its rules allows.
func (s *Set) FileDeniesByDefault() bool { return !s.rules.Load().allow }

// Permissions is part of access.Authorizer.
func (s *Set) Permissions(c *access.Client) (access.Permissions, error) {
	rules, from := s.rules.Load(), s.askSource(c)
	chosen, connect := s.clausesFor(c, rules, from)
	if !connect {
		s.log.Debug("client may not connect", "client", c.ID, "user", c.Identity.Username)
		return nil, fmt.Errorf("%w: the access rules forbid this client to connect", access.ErrNotAuthorized)
	}
	if s.path == "" && s.source == nil && c.Identity.Grants == nil {
		return nil, nil
	}
	return &permissions{set: s, client: c, granted: grantClauses(c.Identity), rules: rules, sourced: from, clauses: chosen}, nil
}
