package acl

import (
	"slices"
	"strings"
	"sync"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/packet"
)

// permissions are what one client may do. mu guards the fields that change. It is held
// while rules are matched, which takes a microsecond.
type permissions struct {
	set     *Set
	client  *access.Client
	granted *clauses // nil for no grants; does not change

	mu      sync.Mutex
	of      *Rules // the version to which chosen belongs
	chosen  *clauses
	answers [answersKept]answer
	next    uint8
}

// answersKept is how many of a client's last answers are kept. Most clients publish to a
// few topics, and finding an answer here is faster than matching the rules.
const answersKept = 8

// longestKept is the longest topic whose answer is kept. Every subscriber is asked about the topics that
// somebody else has chosen, and nobody counts this memory.
const longestKept = 256

// answer is a decision, and the question that it answers.
type answer struct {
	topic string // empty for none
	about about
	allow bool
}

// about is the question about a topic: may the client receive from it, or publish to it
// with this QoS and RETAIN flag?
type about uint8

const receiving about = 0xFF

func publishing(qos packet.QoS, retain bool) about {
	if retain {
		return about(qos) | 4
	}
	return about(qos)
}

func newPermissions(s *Set, c *access.Client, rules *Rules, chosen *clauses) *permissions {
	return &permissions{set: s, client: c, granted: granted(c.Identity.Grants), of: rules, chosen: chosen}
}

// Publish is part of access.Permissions.
func (p *permissions) Publish(topic string, qos packet.QoS, retain bool) bool {
	return p.ask(topic, publishing(qos, retain), qos, retain)
}

// Receive is part of access.Permissions.
func (p *permissions) Receive(topic string) bool { return p.ask(topic, receiving, 0, false) }

func (p *permissions) ask(topic string, what about, qos packet.QoS, retain bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.renew()
	for i := range p.answers {
		if a := &p.answers[i]; a.about == what && a.topic == topic {
			return a.allow
		}
	}
	allow := p.decide(p.chosen, topic, what, qos, retain) && (p.granted == nil || p.decide(p.granted, topic, what, qos, retain))
	if len(topic) <= longestKept {
		p.answers[p.next%answersKept] = answer{strings.Clone(topic), what, allow} // topic may be reused
		p.next++
	}
	return allow
}

func (p *permissions) decide(s *clauses, topic string, what about, qos packet.QoS, retain bool) bool {
	var allow bool
	var by *rule
	if what == receiving {
		allow, by = s.receive(topic)
	} else {
		allow, by = s.publish(topic, qos, retain)
	}
	if !allow {
		p.tell("topic denied", topic, by)
	}
	return allow
}

// Subscribe is part of access.Permissions.
func (p *permissions) Subscribe(filter string, qos packet.QoS, shared bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.renew()
	allow, by := p.chosen.subscribe(filter, shared)
	switch grants := p.client.Identity.Grants; {
	case !allow || grants == nil:
	case slices.ContainsFunc(grants, isConditional):
		allow, by = subscribeGranted(grants, filter, qos, shared)
	default:
		allow, by = p.granted.subscribe(filter, shared)
	}
	if !allow {
		p.tell("subscription denied", filter, by)
	}
	return allow
}

// renew takes over new rules. A client that may not connect by the new rules may do
// nothing any more. mu is held.
func (p *permissions) renew() {
	rules := p.set.rules.Load()
	if rules == p.of {
		return
	}
	connect := false
	p.of = rules
	p.chosen, connect = rules.choose(p.client)
	if !connect {
		p.chosen = &clauses{common: &list{}}
	}
	p.answers = [answersKept]answer{}
}

func (p *permissions) tell(what, topic string, by *rule) {
	where := "no rule allows it"
	if by != nil {
		where = by.where
	}
	p.set.log.Debug(what, "client", p.client.ID, "user", p.client.Identity.Username, "topic", topic, "by", where)
}
