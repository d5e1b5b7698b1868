package users

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/acl"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/directory"
)

// Listener says which rules apply at a listener.
type Listener struct {
	Name string
	// Rules has the listener's file, if HasFile is set. It asks the cluster's rules first, even without UsesCluster.
	Rules   *acl.Set
	HasFile bool
	// UsesCluster: the listener's authentication has the part cluster.
	UsesCluster bool
}

// CheckAccess says whether a user may do something. It asks the same code as a connection does.
func (s *Service) CheckAccess(ctx context.Context, in AccessQuestion) (AccessAnswer, error) {
	q, err := parseQuestion(&in)
	if err != nil {
		return AccessAnswer{}, invalid(err)
	}
	at, peer, err := s.findPeer(&in)
	if err != nil {
		return AccessAnswer{}, invalid(err)
	}
	all, err := s.read(ctx)
	if err != nil {
		return AccessAnswer{}, err
	}
	user := all.Find(in.User).Decode()
	c := &access.Client{ID: cmp.Or(in.Client, user.GetClientId(), in.User), Identity: &access.Identity{Username: in.User}, Peer: peer}
	if user != nil {
		locked := whyLocked(user, c.ID)
		switch {
		case locked != nil:
		case s.Logins.hasPassed(user.ExpiresMs):
			locked = errExpired
		case len(user.Secrets) == 0:
			locked = errors.New("the user has no secret")
		}
		if locked != nil {
			return AccessAnswer{Reason: "The client cannot connect: " + locked.Error() + "."}, nil
		}
		c.Identity.Proof = assumedProof{rightsOf(in.User, user)}
	}
	if q.Publish != "" && broker.IsReserved(q.Publish) {
		return AccessAnswer{Reason: "Only the server publishes to topics below $SYS and $share."}, nil
	}
	a := at.Rules.Ask(c, q)
	reason := explain(all, at, q, a)
	if user == nil && in.User != "" {
		reason = fmt.Sprintf("There is no user %q in the cluster. If another part of the authentication accepts the name: %s", access.Logged(in.User), reason)
	}
	if !at.UsesCluster {
		reason += fmt.Sprintf(` This holds once the authentication of listener %s has "- cluster: {}".`, at.Name)
	}
	return AccessAnswer{Allowed: a.Decision.Allowed, By: a.Decision.By, Rule: a.Rule, Reason: reason}, nil
}

func parseQuestion(in *AccessQuestion) (q acl.Question, err error) {
	if in.QoS < 0 || in.QoS > 2 {
		return q, errors.New("qos: want 0, 1 or 2")
	}
	switch strings.ToLower(in.Action) {
	case "connect":
	case "publish":
		q, err = acl.Question{Publish: in.Topic, QoS: packet.QoS(in.QoS), Retain: in.Retain}, topic.ValidateName(in.Topic)
	case "subscribe":
		_, q.Subscribe, q.Shared, err = topic.ParseShare(in.Topic)
	default:
		return q, errors.New("action: want publish, subscribe or connect")
	}
	if err != nil {
		err = fmt.Errorf("topic: %w", err)
	}
	return q, err
}

// findPeer returns where the client of a question comes from. By default that is the first listener for the
// cluster's users.
func (s *Service) findPeer(in *AccessQuestion) (*Listener, *access.Peer, error) {
	i := max(0, slices.IndexFunc(s.Listeners, func(l Listener) bool { return l.UsesCluster }))
	if in.Listener != "" {
		i = slices.IndexFunc(s.Listeners, func(l Listener) bool { return l.Name == in.Listener })
	}
	if i < 0 || i >= len(s.Listeners) {
		return nil, nil, fmt.Errorf("listener: this node has none with the name %q", access.Logged(in.Listener))
	}
	peer := &access.Peer{Listener: s.Listeners[i].Name}
	if in.Address != "" {
		ip, err := netip.ParseAddr(in.Address)
		if err != nil {
			return nil, nil, errors.New("address: want an IP address such as 192.0.2.7")
		}
		peer.Remote = net.TCPAddrFromAddrPort(netip.AddrPortFrom(ip, 0))
	}
	return &s.Listeners[i], peer, nil
}

// explain returns the reason for an answer.
func explain(all *directory.Users, at *Listener, q acl.Question, a acl.Answer) string {
	verdict := "Denied"
	if a.Decision.Allowed {
		verdict = "Allowed"
	}
	switch {
	case a.CannotConnect:
		return fmt.Sprintf("The client cannot connect: denied by %s.", a.Decision.By)
	case a.Decision.By != "" && a.Decision.Allowed && q.Subscribe != "" && strings.ContainsAny(q.Subscribe, "+#") && !q.Shared:
		return fmt.Sprintf("Allowed by %s. The client gets only those matching topics that the rules allow.", a.Decision.By)
	case a.Decision.By != "":
		return fmt.Sprintf("%s by %s.", verdict, a.Decision.By)
	case q.Publish == "" && q.Subscribe == "":
		return "Allowed: no rule forbids the client to connect."
	case all.Group("").Rules.GetByDefault() != "":
		return verdict + " by the cluster's default: no rule applies."
	case at.HasFile:
		return verdict + " by the default of the rule file: no rule applies."
	case a.Decision.Allowed:
		return "Allowed: no rule applies, and the cluster has no rule that allows a topic, so all that is not denied is allowed."
	}
	return "Denied: no rule allows it."
}
