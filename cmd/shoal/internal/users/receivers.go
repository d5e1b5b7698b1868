package users

import (
	"slices"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// ReceiveRights is cluster.Config.ReceiveRights. This node cannot know the rules of a listener that it lacks.
func (s *Service) ReceiveRights(client string, r *shoalpb.Receiver, subs []*shoalpb.Subscription) (rights shoalpb.ReceiveRights, isKnown bool) {
	i := slices.IndexFunc(s.Listeners, func(at Listener) bool { return at.Name == r.Subject.Listener })
	if i < 0 {
		return rights, false
	}
	nothing := shoalpb.ReceiveRights{Rules: []*shoalpb.ReceiveRule{{}}, DeniesSome: len(subs) > 0}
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
	if permissions = broker.MountPermissions(permissions, ns); permissions == nil {
		return rights, true
	}
	list := permissions.ReceiveRules("#")
	for _, sub := range subs {
		_, filter, _, _ := topic.ParseShare(sub.Filter) // it was valid at SUBSCRIBE
		own := permissions.ReceiveRules(filter)
		if own != nil {
			list, rights.DeniesSome = own, true // "#" leaves out the topics that begin with $
		}
		rights.AllowsSome = rights.AllowsSome || sub.Qos > 0 && (own == nil || permissions.Subscribe(filter, packet.QoS(sub.Qos), false))
	}
	rights.Rules = broker.EncodeReceiveRules(list)
	return rights, true
}
