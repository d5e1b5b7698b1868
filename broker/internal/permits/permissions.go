package permits

import (
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/internal/delivery"
	"github.com/shoalmq/shoal/broker/packet"
)

// Restrict returns permissions that allow a subscription or a delivery only if both rules and the answers do. rules may be
// nil. A PUBLISH needs Decide besides.
func (c *Cache) Restrict(rules *access.Permissions) access.Permissions {
	p := &permissions{cache: c}
	if rules != nil {
		p.rules = *rules
	}
	return p
}

type permissions struct {
	cache *Cache
	rules access.Permissions // nil allows everything
}

var _ delivery.AskingPermissions = (*permissions)(nil)

func (p *permissions) Publish(topic string, qos packet.QoS, retain bool) bool {
	return p.rules == nil || p.rules.Publish(topic, qos, retain)
}

func (p *permissions) Subscribe(filter string, qos packet.QoS, shared bool) bool {
	return (p.rules == nil || p.rules.Subscribe(filter, qos, shared)) && p.cache.Allows(filter, qos) == access.TopicAllowed
}

func (p *permissions) Receive(topic string) bool {
	return (p.rules == nil || p.rules.Receive(topic)) && p.cache.Receives(topic) == access.TopicAllowed
}

// AwaitsAnswer asks about the topic of a queued message if neither a filter nor the rules decide. That happens after UNSUBSCRIBE.
func (p *permissions) AwaitsAnswer(topic string, qos packet.QoS, now time.Duration) bool {
	if _, decides := p.cache.match(topic); decides || p.rules != nil && !p.rules.Receive(topic) {
		return false
	}
	return p.cache.Decide(access.TopicQuestion{Topic: topic, QoS: qos, Subscribe: true}, now).Answer == ""
}

func (p *permissions) ReceiveRules(filter string) []access.ReceiveRule {
	if p.rules != nil {
		return p.rules.ReceiveRules(filter)
	}
	return nil
}

func (p *permissions) ExplainReceive(topic string) access.Decision {
	d := access.Decision{Allowed: true}
	if p.rules != nil {
		d = p.rules.ExplainReceive(topic)
	}
	return withAnswer(d, p.cache.Receives(topic))
}

func (p *permissions) ExplainSubscribe(filter string, shared bool) access.Decision {
	d := access.Decision{Allowed: true}
	if p.rules != nil {
		d = p.rules.ExplainSubscribe(filter, shared)
	}
	return withAnswer(d, p.cache.Allows(filter, packet.QoS0))
}

// withAnswer leaves the decision to the rules if they deny, or if the service was not asked.
func withAnswer(d access.Decision, answer access.TopicAnswer) access.Decision {
	if !d.Allowed || answer == "" {
		return d
	}
	return access.Decision{Allowed: answer == access.TopicAllowed, By: access.BackEndAnswered + string(answer)}
}
