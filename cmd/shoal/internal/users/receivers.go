package users

import (
	"slices"

	"github.com/shoalmq/shoal/broker"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// ReceiveRules is cluster.Config.ReceiveRules. This node cannot know the rules of a listener that it lacks.
func (s *Service) ReceiveRules(client string, r *shoalpb.Receiver) (rules []*shoalpb.ReceiveRule, isKnown bool) {
	i := slices.IndexFunc(s.Listeners, func(at Listener) bool { return at.Name == r.Subject.Listener })
	if i < 0 {
		return nil, false
	}
	nothing := []*shoalpb.ReceiveRule{{}}
	all, c := s.Logins.Cluster.Users(), broker.ClientOf(r.Subject, client)
	if r.IsClusterUser {
		user := all.Find(r.Subject.User).Decode()
		if user == nil {
			return nothing, true
		}
		c.Identity.Proof = assumedProof{rightsOf(r.Subject.User, user)}
	}
	permissions, err := s.rulesAt(all, &s.Listeners[i]).Permissions(c)
	ns, exists := all.NamespaceOfClient(client)
	if err != nil || !exists {
		return nothing, true
	}
	if permissions != nil {
		rules = broker.EncodeReceiveRules(broker.MountPermissions(permissions, ns).ReceiveRules("#"))
	}
	return rules, true
}
