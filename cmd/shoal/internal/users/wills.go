package users

import (
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/acl"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/directory"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// clockMargin covers the difference of two nodes' clocks, and the time from a client's admission to its Open.
const clockMargin = 10 * time.Second

// DeniesWill reports whether today's rules of its client's listener forbid a Will, or its user is gone from there. The
// decision at CONNECT stands if this node lacks the listener, or nothing has changed here since: while new files are copied
// from node to node, those of the client's node may be the newer ones. filesRead is when this node has last read its own.
func (l *Logins) DeniesWill(listeners []Listener, filesRead time.Time, all *directory.Users, login *shoalpb.Login, will *shoalpb.Message) bool {
	i := slices.IndexFunc(listeners, func(at Listener) bool { return at.Name == login.Subject.GetListener() })
	if i < 0 || login.Subject == nil {
		return false
	}
	hasNewFiles := filesRead.Add(clockMargin).UnixMilli() > login.Subject.AdmittedMs
	if !hasNewFiles && (!listeners[i].UsesCluster || login.LastEdit == all.LastEdit()) {
		return false
	}
	if hasNewFiles && listeners[i].lacksUser(all, login.Subject.User) {
		return true
	}
	ns, _ := all.NamespaceOfClient(will.Publisher) // directory.Users.IsRevoked knows of a tenant that is gone
	name, _ := ns.Unmount(will.Topic)
	c, rules := broker.ClientOf(login.Subject, will.Publisher), listeners[i].Rules
	if listeners[i].UsesCluster {
		rules = rules.With(fixedSource{l, all})
	}
	if user := all.Find(login.User).Decode(); user != nil && login.Secret != 0 {
		c.Identity.Proof = assumedProof{rightsOf(login.User, user)}
	}
	return !rules.Ask(c, acl.Question{Publish: name, QoS: packet.QoS(will.Qos), Retain: will.Retain}).Decision.Allowed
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
