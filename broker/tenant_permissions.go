package broker

import (
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/broker/internal/delivery"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/topic"
)

// MountPermissions returns permissions that take the cluster's names, and ask own about the tenant's. They allow nothing outside the
// tenant, even if own is nil and so allows everything. For the operator, whose ns is nil, it returns own.
func MountPermissions(own access.Permissions, ns *topic.Namespace) access.Permissions {
	if ns == nil {
		return own
	}
	return &mountedPermissions{own, ns}
}

type mountedPermissions struct {
	own access.Permissions // nil allows everything
	ns  *topic.Namespace
}

var _ delivery.AskingPermissions = (*mountedPermissions)(nil)

// outsideTenant is the decision about a topic for which the tenant has no name.
var outsideTenant = access.Decision{By: "the topic is outside the client's tenant"}

// unmount also takes the topic that stands for a history, which is the same for all tenants. No subscription of a tenant matches it.
func (m *mountedPermissions) unmount(name string) (own string, ok bool) {
	if own, ok = m.ns.Unmount(name); ok {
		return own, true
	}
	h, ok := history.NameIn(name)
	return name, ok && name == history.Topic(h)
}

func (m *mountedPermissions) Publish(name string, qos packet.QoS, retain bool) bool {
	name, ok := m.ns.Unmount(name)
	return ok && (m.own == nil || m.own.Publish(name, qos, retain))
}

func (m *mountedPermissions) Subscribe(filter string, qos packet.QoS, shared bool) bool {
	filter, ok := m.ns.Unmount(filter)
	return ok && (m.own == nil || m.own.Subscribe(filter, qos, shared))
}

func (m *mountedPermissions) Receive(name string) bool {
	name, ok := m.unmount(name)
	return ok && (m.own == nil || m.own.Receive(name))
}

func (m *mountedPermissions) AwaitsAnswer(name string, qos packet.QoS, now time.Duration) bool {
	p, asks := m.own.(delivery.AskingPermissions)
	if !asks {
		return false
	}
	name, ok := m.unmount(name)
	return ok && p.AwaitsAnswer(name, qos, now)
}

// ReceiveRules takes "#" for all topics of the tenant.
func (m *mountedPermissions) ReceiveRules(filter string) (rules []access.ReceiveRule) {
	if m.own == nil {
		return nil
	}
	if own, ok := m.ns.Unmount(filter); ok {
		filter = own
	}
	own := m.own.ReceiveRules(filter)
	if own == nil {
		return nil
	}
	rules = make([]access.ReceiveRule, 0, len(own))
	for _, r := range own {
		if r.Filter = m.ns.Mount(r.Filter); r.Filter != "" && topic.ValidateFilter(r.Filter) != nil { // too long or too deep
			return nil
		}
		rules = append(rules, r)
	}
	return rules
}

func (m *mountedPermissions) ExplainReceive(name string) access.Decision {
	return m.explain(name, func(own string) access.Decision { return m.own.ExplainReceive(own) })
}

func (m *mountedPermissions) ExplainSubscribe(filter string, shared bool) access.Decision {
	return m.explain(filter, func(own string) access.Decision { return m.own.ExplainSubscribe(own, shared) })
}

func (m *mountedPermissions) explain(name string, ask func(own string) access.Decision) access.Decision {
	switch own, ok := m.unmount(name); {
	case !ok:
		return outsideTenant
	case m.own == nil:
		return access.Decision{Allowed: true}
	default:
		return ask(own)
	}
}
