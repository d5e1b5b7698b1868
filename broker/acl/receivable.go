package acl

import "github.com/shoalmq/shoal/broker/access"

// maxReceiveRules bounds what ReceiveRules returns, because a session keeps it.
const maxReceiveRules = 32

// ReceiveRules is part of access.Permissions. If both the rules and the grants limit the client, it returns the rules.
func (p *permissions) ReceiveRules(filter string) []access.ReceiveRule {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.refreshRules()
	for _, s := range [...]*clauses{p.clauses, p.granted} {
		if s == nil {
			continue
		}
		if all, _ := s.subscribe(filter, true); !all {
			list := s.receiveRules()
			for i := range list {
				list[i].IsGranted = s == p.granted
			}
			return list
		}
	}
	return nil
}

// receiveRules returns the clauses that decide about deliveries. What does not fit is allowed.
func (s *clauses) receiveRules() (list []access.ReceiveRule) {
	allow := true
	for layer := s; layer != nil && len(list) < maxReceiveRules; layer = layer.next {
		layer.each(func(c *clause) bool {
			if c.receive {
				list = append(list, access.ReceiveRule{Filter: c.filter, Allow: !c.deny})
			}
			return len(list) < maxReceiveRules
		})
		allow = layer.allow
	}
	return append(list, access.ReceiveRule{Allow: allow || len(list) == maxReceiveRules})
}
