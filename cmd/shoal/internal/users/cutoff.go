package users

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/acl"
	"github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file finds the persistent sessions that a change of rules cuts off.

// maxNamedSessions bounds the sessions in one line of a note.
const maxNamedSessions = 20

// Snapshot has the users and all rules at one time.
type Snapshot struct {
	Users   *directory.Users
	service *Service
}

// Snapshot returns the present users and rules, including those of files.
func (s *Service) Snapshot() Snapshot {
	logins := &Logins{Cluster: s.Logins.Cluster, now: s.Logins.now} // with its own cache, which keeps an old revision
	logins.groups.Store(&groupRules{})
	listeners := slices.Clone(s.Listeners)
	for i := range listeners {
		listeners[i].Rules = listeners[i].Rules.Snapshot()
	}
	return Snapshot{s.Logins.Cluster.Users(), &Service{Logins: logins, Listeners: listeners}}
}

// HasCommonRulesOf reports whether two snapshots differ at most in single users.
func (s Snapshot) HasCommonRulesOf(other Snapshot) bool {
	return s.Users.RulesRevision() == other.Users.RulesRevision() && s.Users.AllowsTopics() == other.Users.AllowsTopics() &&
		slices.EqualFunc(s.service.Listeners, other.service.Listeners, func(a, b Listener) bool { return a.Rules.IsSameLoad(b.Rules) })
}

// Subscriber is a persistent session, with what is known of its last login.
type Subscriber struct {
	Client, User, Address, Listener string
	Queued                          uint64
	Filters                         []string
}

// inOwnNames returns the question about the session's client, and its filters in the same order, with the names that rules get. ok
// is false if its tenant is gone.
func (s *Subscriber) inOwnNames(all *directory.Users) (q types.AccessQuestion, filters []string, ok bool) {
	ns, ok := all.NamespaceOfClient(s.Client)
	q = types.AccessQuestion{User: s.User, Address: s.Address, Listener: s.Listener, Tenant: ns.Name()}
	q.Client, _ = ns.UnmountClient(s.Client)
	for _, filter := range s.Filters {
		own, hasName := ns.UnmountFilter(filter)
		filters, ok = append(filters, own), ok && hasName
	}
	return q, filters, ok
}

// CutOffs collects the sessions that may read less after a change than before.
type CutOffs struct {
	Before, After Snapshot

	wholly, partly, members, unknown sessionList
}

// Check adds a session if the change cuts it off.
func (c *CutOffs) Check(s Subscriber) {
	if c.Before.HasCommonRulesOf(c.After) && c.Before.Users.Find(s.User) == c.After.Users.Find(s.User) {
		return
	}
	q, filters, ok := s.inOwnNames(c.Before.Users)
	if !ok {
		return
	}
	before := c.Before.service.Permissions(c.Before.Users, q)
	if len(before) == 0 { // only another node may have its listener, or the address is that of a Unix socket
		q.Address, q.Listener = "", ""
		before = c.Before.service.Permissions(c.Before.Users, q)
	}
	if len(before) == 0 {
		if s.User == "" && s.Listener == "" {
			c.unknown.add(s)
		}
		return
	}
	after := c.After.service.Permissions(c.After.Users, q)
	var lost, lostShares []string
	readsSome := false
	for n, whole := range filters {
		_, filter, isShared, _ := topic.ParseShare(whole) // SUBSCRIBE has checked it
		filter, gate := throughHistory(filter)
		loses := len(after) < len(before)
		for i, p := range after {
			was := before[min(i, len(before)-1)]
			loses = loses || acl.Withdraws(was, p, filter) || gate != "" && acl.Withdraws(was, p, gate)
			readsSome = readsSome || p == nil || p.Subscribe(filter, packet.QoS1, false) && (gate == "" || p.Receive(gate))
		}
		if loses && isShared {
			lostShares = append(lostShares, s.Filters[n])
		} else if loses {
			lost = append(lost, s.Filters[n])
		}
	}
	if s.Filters = lostShares; lostShares != nil {
		c.members.add(s)
	}
	switch s.Filters = lost; {
	case lost == nil:
	case readsSome:
		c.partly.add(s)
	default:
		c.wholly.add(s)
	}
}

// throughHistory returns the filter for the original topics of a subscription. If that reads a history, gate is the topic
// that stands for the history in rules.
func throughHistory(whole string) (filter, gate string) {
	name, ok := history.NameIn(whole)
	if !ok {
		return whole, ""
	}
	c, err := history.Open(&shoalpb.HistoryInfo{End: math.MaxInt64, State: &shoalpb.HistoryState{Definition: &shoalpb.HistoryDefinition{Name: name}}}, whole, "")
	if err != nil {
		return whole, ""
	}
	return history.FilterOf(c), history.Topic(name)
}

// Note names the sessions. It is empty if there are none.
func (c *CutOffs) Note() string {
	return JoinNotes(
		c.wholly.text("this change cuts off %s: %s. Messages wait, within the limits of the queue, until a rule allows the client to subscribe to them"),
		c.partly.text("this change partly cuts off %s: %s. Denied messages are discarded once the client gets another message of its queue"),
		c.members.text("this change cuts off %s from a Shared Subscription, or a part of it: %s. Denied messages go to the members that may read them, and stay only if there is none"),
		c.unknown.text("this change may cut off %s whose user is unknown: %s"),
	)
}

// sessionList counts sessions, and keeps those with the longest queues.
type sessionList struct {
	count int
	named []Subscriber
}

func (l *sessionList) add(s Subscriber) {
	l.count++
	i, _ := slices.BinarySearchFunc(l.named, s, func(a, b Subscriber) int {
		return cmp.Or(cmp.Compare(b.Queued, a.Queued), cmp.Compare(a.Client, b.Client))
	})
	l.named = slices.Insert(l.named, i, s)[:min(l.count, maxNamedSessions)]
}

// text fills a format with the number of the sessions and their list.
func (l *sessionList) text(format string) string {
	if l.count == 0 {
		return ""
	}
	var names []string
	for _, s := range l.named {
		user := ""
		if s.User != "" {
			user = fmt.Sprintf("user %q, ", access.Logged(s.User))
		}
		names = append(names, fmt.Sprintf("%q (%ssubscription %q, %d queued)", access.Logged(s.Client), user, access.Logged(s.Filters[0]), s.Queued))
	}
	if more := l.count - len(l.named); more > 0 {
		names = append(names, fmt.Sprintf("and %d more", more))
	}
	count := fmt.Sprintf("%d persistent session", l.count)
	if l.count > 1 {
		count += "s"
	}
	return fmt.Sprintf(format, count, strings.Join(names, ", "))
}
