package server

import (
	"slices"
	"sync"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/cluster/directory"
)

// applySessionOwner sets up session-owner. With auto, a node that admits no users has no sessions to protect.
func (s *Server) applySessionOwner(b *broker.Config) {
	mode := s.config.SessionOwner
	b.OwnSessions = mode == "user" || mode == "name" || mode == "auto" && s.config.HasLogins()
	if mode == "auto" {
		b.IsUser = s.isUser
	}
	if mode == "auto" || mode == "name" {
		s.access.logins.HasSession = func(client, user string) (bool, error) { return apiSessions{s.node}.isOfUser(client, user) }
	}
}

// isUser is broker.Config.IsUser. A payer is a hash, so only a name that this node knows can prove that it is a user.
func (s *Server) isUser(client string, payer uint64) bool {
	if last := s.devices.LastUser(client); last != "" && admission.UserPayer(last) == payer {
		return true
	}
	all := s.node.Users()
	return s.userPayers.has(payer, all.LastEdit(), func(add func(string)) {
		all.Each("", func(name string, _ directory.StoredUser) bool { add(name); return true })
		for _, l := range s.access.listeners {
			for _, part := range l.Chain {
				if part.Names != nil {
					part.Names(func(name string) bool { add(name); return true })
				}
			}
		}
	})
}

// userPayers caches the payers of the users of the cluster and of password files. Safe for concurrent use.
type userPayers struct {
	mu      sync.Mutex
	isValid bool
	version uint64
	sorted  []uint64
}

// has calls list first if the cluster's users have another version, or after forget.
func (p *userPayers) has(payer, version uint64, list func(add func(name string))) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.isValid || p.version != version {
		p.isValid, p.version, p.sorted = true, version, nil
		list(func(name string) { p.sorted = append(p.sorted, admission.UserPayer(name)) })
		slices.Sort(p.sorted)
	}
	_, found := slices.BinarySearch(p.sorted, payer)
	return found
}

// forget must be called when files have changed.
func (p *userPayers) forget() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.isValid = false
}
