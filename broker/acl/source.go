package acl

import (
	"slices"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/packet"
)

// Source has rules that come before those of a file, and that differ from client to client. It is safe
// for concurrent use and does not block.
type Source interface {
	// Version changes whenever Layers may have another result. It is called for every message.
	Version() uint64
	Layers(who *access.Identity) Layers
}

// Layers are the rules that a Source has for one client.
type Layers struct {
	// Lists are asked in order. The first rule that applies decides.
	Lists []*Rules
	// Groups replace those of the client's Identity, also for the rules of the file.
	Groups []string
	// Default decides if no rule applies: "allow" or "deny". If it is empty, the default of the file
	// decides, and without a file Restricted does.
	Default    string
	Restricted bool
}

func (l *Layers) equal(m *Layers) bool {
	return slices.Equal(l.Lists, m.Lists) && slices.Equal(l.Groups, m.Groups) && l.Default == m.Default && l.Restricted == m.Restricted
}

// With returns a Set that asks a Source first, and then the file of s. The two share the file's rules.
func (s *Set) With(source Source) *Set {
	both := *s
	both.source = source
	return &both
}

// sourced is what a client has last got from a Source.
type sourced struct {
	version uint64
	layers  Layers
}

// askSource returns nil if the Set has no Source.
func (s *Set) askSource(c *access.Client) *sourced {
	if s.source == nil {
		return nil
	}
	version := s.source.Version() // first, so that no change is missed
	return &sourced{version, s.source.Layers(c.Identity)}
}

// clausesFor returns the rules for a client, and whether it may connect. from may be nil.
func (s *Set) clausesFor(c *access.Client, file *Rules, from *sourced) (*clauses, bool) {
	if from == nil {
		return file.clausesFor(c)
	}
	l := &from.layers
	if !slices.Equal(l.Groups, c.Identity.Groups) {
		client, who := *c, *c.Identity
		client.Identity, who.Groups = &who, l.Groups
		c = &client
	}
	first, _ := file.clausesFor(c)
	if !c.Identity.Superuser {
		first.allow = s.allowsByDefault(file, l)
	}
	for _, list := range slices.Backward(l.Lists) {
		before, _ := list.clausesFor(c)
		if before.next = first; before.connectBy == nil {
			before.connectBy = first.connectBy
		}
		first = before
	}
	return first, first.mayConnect()
}

// allowsByDefault returns the decision if no rule applies.
func (s *Set) allowsByDefault(file *Rules, l *Layers) bool {
	switch {
	case l.Default != "":
		return l.Default == "allow"
	case s.path == "":
		return !l.Restricted
	}
	return file.allow
}

// Question asks what a client could do. With neither Publish nor Subscribe it is about connecting.
type Question struct {
	// Publish is a Topic Name.
	Publish string
	QoS     packet.QoS
	Retain  bool
	// Subscribe is a Topic Filter, without the $share of a Shared Subscription.
	Subscribe string
	Shared    bool
}

// Answer is the answer to a Question.
type Answer struct {
	Decision access.Decision
	// Rule is the rule that decides, nil for none and for one of Mosquitto's format.
	Rule *Spec
	// CannotConnect means that the rule forbids the client to connect, whatever the question was.
	CannotConnect bool
}

// Ask says what the rules would decide for a client. It ignores the Grants of its Identity.
func (s *Set) Ask(c *access.Client, q Question) Answer {
	chosen, connect := s.clausesFor(c, s.rules.Load(), s.askSource(c))
	allow, by := connect, chosen.connectBy
	switch {
	case connect && q.Publish != "":
		allow, by = chosen.publish(q.Publish, q.QoS, q.Retain)
	case connect && q.Subscribe != "":
		allow, by = chosen.subscribe(q.Subscribe, q.Shared)
	}
	a := Answer{Decision: decision(allow, by), CannotConnect: !connect}
	if by != nil {
		a.Rule = by.spec
	}
	return a
}
