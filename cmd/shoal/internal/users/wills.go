package users

import (
	"slices"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/acl"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/directory"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// DeniesWill reports whether today's rules of its client's listener forbid a Will, or its user is gone from there. If this node
// lacks the listener, the decision at CONNECT stands.
func (l *Logins) DeniesWill(listeners []Listener, all *directory.Users, login *shoalpb.Login, will *shoalpb.Message) bool {
	i := slices.IndexFunc(listeners, func(at Listener) bool { return at.Name == login.Subject.GetListener() })
	if i < 0 || login.Subject == nil {
		return false
	}
	if listeners[i].lacksUser(all, login.Subject.GetUser()) {
		return true
	}
	c, rules := broker.ClientOf(login.Subject, will.Publisher), listeners[i].Rules
	if listeners[i].UsesCluster {
		rules = rules.With(fixedSource{l, all})
	}
	if user := all.Find(login.User).Decode(); user != nil && login.Secret != 0 {
		c.Identity.Proof = assumedProof{rightsOf(login.User, user)}
	}
	return !rules.Ask(c, acl.Question{Publish: will.Topic, QoS: packet.QoS(will.Qos), Retain: will.Retain}).Decision.Allowed
}

// lacksUser reports whether no part of the chain can admit a name. Only files and the cluster can say so.
func (l *Listener) lacksUser(all *directory.Users, name string) bool {
	return name != "" && len(l.Chain) > 0 && !slices.ContainsFunc(l.Chain, func(p Part) bool {
		if p.Has != nil {
			return p.Has(name)
		}
		return p.Kind != ClusterUsers || all.Find(name) != ""
	})
}
