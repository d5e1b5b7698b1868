package users

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/acl"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// login is one way in which a client may come in.
type login struct {
	at   *Listener
	part Part // zero if nothing admits the name at the listener
	// evidence says how likely the user's clients are to come this way.
	evidence evidence
	client   *access.Client // nil if err says why it cannot connect
	err      error
	// namespace is that of the client's tenant, nil for none.
	namespace *topic.Namespace
}

type evidence int

const (
	notAdmitted evidence = iota
	nameIgnored          // the listener has no authentication
	noSecret             // the cluster has the user, but nothing to log in with
	mayHaveName          // there may be a certificate or a token for the name
	hasName
)

// logins returns the ways in for the client of a question, at least one for each listener that it asks about.
func (s *Service) logins(all *directory.Users, in *types.AccessQuestion) (list []login, err error) {
	var remote net.Addr
	if in.Address != "" {
		ip, err := netip.ParseAddr(in.Address)
		if err != nil {
			return nil, errors.New("address: want an IP address such as 192.0.2.7")
		}
		remote = net.TCPAddrFromAddrPort(netip.AddrPortFrom(ip, 0))
	}
	user := all.Find(in.User).Decode()
	for i := range s.Listeners {
		at := &s.Listeners[i]
		if in.Listener != "" && in.Listener != at.Name {
			continue
		}
		parts := at.partsFor(all, in.User)
		if len(parts) == 0 {
			list = append(list, login{at: at, err: whyNotAdmitted(in.User, user != nil)})
		}
		for _, p := range parts {
			l := login{at: at, part: p, evidence: hasName}
			switch {
			case p.Kind == anonymous && in.User != "":
				l.evidence = nameIgnored
			case p.Kind == ClusterUsers && len(user.Secrets) == 0:
				l.evidence = noSecret
			case p.admitsAnyName():
				l.evidence = mayHaveName
			}
			l.client, l.err = p.client(in.User, all.FindOrRemoved(in.User).Decode(), cmp.Or(in.Client, user.GetClientId(), in.User), access.Peer{Listener: at.Name, Remote: remote})
			if l.err == nil {
				l.namespace, l.err = tenantOf(all, &l, in.Tenant)
			}
			list = append(list, l)
		}
	}
	if list == nil {
		return nil, fmt.Errorf("listener: this node has none with the name %q; want %s", access.Logged(in.Listener), s.listenerNames(func(*Listener) bool { return true }))
	}
	return list, nil
}

// tenantOf returns the Namespace that a login leads to. If wanted is not "", it must be that of this tenant.
func tenantOf(all *directory.Users, l *login, wanted string) (*topic.Namespace, error) {
	who := l.client.Identity
	if l.part.admitsAnyName() && l.part.Kind != Certificate { // a token or the login service may name the tenant
		who.Tenant = wanted
	}
	name := cmp.Or(l.at.Tenant, who.Tenant, all.Find(who.Username).Decode().GetTenant())
	switch t := all.Tenant(name); {
	case wanted != "" && name != wanted:
		return nil, fmt.Errorf("this login does not lead to tenant %q", wanted)
	case t == nil: // Preview refuses one that does not exist, but a plan may be about to add it
		return nil, nil
	default:
		return t.Namespace, nil
	}
}

func whyNotAdmitted(name string, isInCluster bool) error {
	switch {
	case name == "":
		return errors.New("the listener takes no anonymous clients")
	case isInCluster:
		return errors.New("the listener does not use the cluster's users")
	}
	return fmt.Errorf("there is no user %q in the cluster or in a password file of the listener", access.Logged(name))
}

func bestEvidence(list []login) (best evidence) {
	for i := range list {
		best = max(best, list[i].evidence)
	}
	return best
}

// rulesAt returns the rules of a listener at one revision of the users.
func (s *Service) rulesAt(all *directory.Users, at *Listener) *acl.Set {
	if !at.UsesCluster {
		return at.Rules
	}
	return at.Rules.With(fixedSource{s.Logins, all})
}

// Permissions returns what the rules of one revision allow a client, for each of the logins that give the overall
// answer of CheckAccess. It leaves out those that cannot connect. Of in, it uses the names and the address.
func (s *Service) Permissions(all *directory.Users, in types.AccessQuestion) (list []access.Permissions) {
	logins, _ := s.logins(all, &in) // an unknown listener has none
	best := bestEvidence(logins)
	for _, l := range logins {
		if l.evidence != best || l.err != nil {
			continue
		}
		if p, err := s.rulesAt(all, l.at).Permissions(l.client); err == nil {
			list = append(list, p) // nil allows everything
		}
	}
	return list
}

// CheckAccess says whether a user may do something, for each listener and login. The logins with the best evidence
// give the overall answer, which is no only if it is no for all of them.
func (s *Service) CheckAccess(ctx context.Context, in types.AccessQuestion) (types.AccessAnswer, error) {
	q, err := parseQuestion(&in)
	if err != nil {
		return types.AccessAnswer{}, invalid(err)
	}
	all, err := s.read(ctx)
	if err != nil {
		return types.AccessAnswer{}, err
	}
	logins, err := s.logins(all, &in)
	if err != nil {
		return types.AccessAnswer{}, invalid(err)
	}
	replayed, err := s.replayedHistory(ctx, q)
	if err != nil {
		return types.AccessAnswer{}, err
	}
	answers, best := make([]types.ListenerAnswer, len(logins)), bestEvidence(logins)
	var chosen *types.ListenerAnswer
	for i := range logins {
		l, a := &logins[i], &answers[i]
		*a = s.answer(all, l, q, replayed)
		a.Listener, a.Login = l.at.Name, l.part.String()
		if l.evidence == best && (chosen == nil || a.Allowed && !chosen.Allowed) {
			chosen = a
		}
	}
	return types.AccessAnswer{Allowed: chosen.Allowed, By: chosen.By, Rule: chosen.Rule, Reason: chosen.Reason, Listeners: &answers, Note: s.rulesNote(nil)}, nil
}

// answer asks the broker and the listener's rules, as a connection does after its authentication.
func (s *Service) answer(all *directory.Users, l *login, q acl.Question, replayed *shoalpb.HistoryInfo) types.ListenerAnswer {
	var limits *admission.Limits
	err := l.err
	if err == nil {
		l.client.ID, limits, err = l.at.Preview(l.client)
	}
	if err == nil && l.namespace != nil && all.Tenant(l.namespace.Tenant).IsLocked() {
		err = errTenantDisabled
	}
	if errors.Is(err, access.ErrClientIDReserved) {
		err = fmt.Errorf("%w; shoal user list --search finds that user", err)
	}
	switch {
	case err != nil:
		return types.ListenerAnswer{Reason: "The client cannot connect: " + strings.TrimPrefix(err.Error(), access.ErrNotAuthorized.Error()+": ") + "."}
	case q.Publish != "" && broker.IsReserved(l.namespace.Mount(q.Publish)):
		return types.ListenerAnswer{Reason: "Only the server publishes to topics below $SYS and $share."}
	case limits.IsTooLong(q.Publish + q.Subscribe):
		return types.ListenerAnswer{Reason: "The topic has more bytes or levels than the client's limits allow."}
	}
	ask := func(q acl.Question) types.ListenerAnswer {
		a := s.rulesAt(all, l.at).Ask(l.client, q)
		return types.ListenerAnswer{Allowed: a.Decision.Allowed, By: a.Decision.By, Rule: a.Rule, Reason: explain(all, l.at, q, a) + explainLogin(all, l)}
	}
	if replayed != nil && keepsTopicOf(replayed, l.namespace) {
		return answerReplay(replayed, q, ask)
	}
	return ask(q)
}

// explainLogin returns the sentences that follow the reason if the client does not log in as a user of the cluster.
func explainLogin(all *directory.Users, l *login) (text string) {
	switch {
	case l.evidence == nameIgnored:
		return fmt.Sprintf(" Listener %s checks no names, so the client is anonymous.", l.at.Name)
	case l.part.File != "":
		text = fmt.Sprintf(" The %s admits this name.", &l.part)
	case l.part.Kind == Certificate:
		text = " This holds for a certificate with this name."
	case l.part.admitsAnyName():
		text = fmt.Sprintf(" This holds if the %s admits this name, and adds no groups or rights.", &l.part)
	}
	if text != "" && all.Find(l.client.Identity.Username) != "" {
		text += " The groups and rules of the cluster's user do not apply to such a login."
		if l.part.Kind == Certificate {
			text += ` For them, write "- cluster: {certificate: cn}" in place of the part certificate.`
		}
	}
	return text
}

func parseQuestion(in *types.AccessQuestion) (q acl.Question, err error) {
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
	case !at.UsesCluster && at.RuleFile == "":
		return fmt.Sprintf("Allowed: listener %s has no rules, and those of the cluster do not apply there.", at.Name)
	case at.UsesCluster && defaultOf(all) != "":
		return verdict + " by the cluster's default: no rule applies."
	case at.RuleFile != "":
		return fmt.Sprintf("%s by the default of the rule file %s: no rule applies.", verdict, at.RuleFile)
	case a.Decision.Allowed:
		return "Allowed: no rule applies, and the cluster has never had a rule that allows a topic, so all that is not denied is allowed."
	}
	return "Denied: no rule allows it."
}
