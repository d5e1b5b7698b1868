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
	rules   *Rules   // the version of the rules from which clauses was built
	sourced *sourced // likewise; nil without a Source
	clauses *clauses
	answers [maxCachedAnswers]answer
	next    uint8
}

// maxCachedAnswers is how many of a client's last answers are kept. Most clients publish to a
// few topics, and finding an answer here is faster than matching the rules.
const maxCachedAnswers = 8

// maxCachedTopicBytes is the length of the longest topic whose answer is cached. Publishers choose the topics
// that a subscriber is checked for, and no limit counts this memory.
const maxCachedTopicBytes = 256

// answer is a decision, and the question that it answers.
type answer struct {
	topic  string // empty for none
	action action
	allow  bool
}

// action is what a client wants to do with a topic: receive from it, or publish to it with a
// certain QoS and RETAIN flag.
type action uint8

const receiving action = 0xFF

func publishing(qos packet.QoS, retain bool) action {
	if retain {
		return action(qos) | 4
	}
	return action(qos)
}

// Publish is part of access.Permissions.
func (p *permissions) Publish(topic string, qos packet.QoS, retain bool) bool {
	return p.decideCached(topic, publishing(qos, retain), qos, retain)
}

// Receive is part of access.Permissions.
func (p *permissions) Receive(topic string) bool { return p.decideCached(topic, receiving, 0, false) }

func (p *permissions) decideCached(topic string, what action, qos packet.QoS, retain bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.refreshRules()
	for i := range p.answers {
		if a := &p.answers[i]; a.action == what && a.topic == topic {
			return a.allow
		}
	}
	allow := p.decide(p.clauses, topic, what, qos, retain) && (p.granted == nil || p.decide(p.granted, topic, what, qos, retain))
	if len(topic) <= maxCachedTopicBytes {
		p.answers[p.next%maxCachedAnswers] = answer{strings.Clone(topic), what, allow} // topic may be reused
		p.next++
	}
	return allow
}

func (p *permissions) decide(s *clauses, topic string, what action, qos packet.QoS, retain bool) bool {
	var allow bool
	var by *rule
	if what == receiving {
		allow, by = s.receive(topic)
	} else {
		allow, by = s.publish(topic, qos, retain)
	}
	if !allow {
		p.logDenial("topic denied", topic, by)
	}
	return allow
}

// Subscribe is part of access.Permissions.
func (p *permissions) Subscribe(filter string, qos packet.QoS, shared bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.refreshRules()
	allow, by := p.clauses.subscribe(filter, shared)
	switch grants := p.client.Identity.Grants; {
	case !allow || grants == nil:
	case slices.ContainsFunc(grants, isConditional):
		allow, by = subscribeGranted(p.client.Identity, filter, qos, shared)
	default:
		allow, by = p.granted.subscribe(filter, shared)
	}
	if !allow {
		p.logDenial("subscription denied", filter, by)
	}
	return allow
}

// refreshRules switches to the latest rules. If they forbid the client to connect, it loses all
// permissions. mu is held.
func (p *permissions) refreshRules() {
	rules := p.set.rules.Load()
	same := rules == p.rules
	if was := p.sourced; was != nil && was.version != p.set.source.Version() {
		p.sourced = p.set.askSource(p.client)
		same = same && was.layers.equal(&p.sourced.layers)
	}
	if same {
		return
	}
	connect := false
	p.rules = rules
	p.clauses, connect = p.set.clausesFor(p.client, rules, p.sourced)
	if !connect {
		p.clauses = &clauses{common: &list{}}
	}
	p.answers = [maxCachedAnswers]answer{}
}

func (p *permissions) logDenial(what, topic string, by *rule) {
	where := "no rule allows it"
	if by != nil {
		where = by.where
	}
	p.set.log.Debug(what, "client", p.client.ID, "user", p.client.Identity.Username, "topic", topic, "by", where)
}
