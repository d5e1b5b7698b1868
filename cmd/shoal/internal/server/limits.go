package server

import (
	"time"

	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/limits"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// admissionConfig converts the configured limits for the broker.
func admissionConfig(c *config.Config) (b admission.Config) {
	l, queue := &c.Limits, queueLimits(c)
	b.ConnectRate = c.ConnectRate
	b.Client = limits.OfClient(&l.Client, queue)
	if b.Client.Queue == nil {
		b.Client.Queue = queue
	}
	b.Users, b.Groups = userLimits(l.Users), userLimits(l.Groups)
	b.Addresses, b.FailedLogins, b.Flapping = addressBanRule(l.Addresses), addressBanRule(l.FailedLogins), banRule(l.Flapping)
	b.MaxConnectBytes = int(l.MaxConnectBytes)
	b.ConnectTimeout = time.Duration(l.ConnectTimeout)
	b.PacketTimeout, b.StallTimeout = time.Duration(l.PacketTimeout), time.Duration(l.StallTimeout)
	return b
}

func userLimits(byName map[string]config.UserLimits) map[string]*admission.UserLimits {
	out := make(map[string]*admission.UserLimits, len(byName))
	for name, u := range byName {
		out[name] = limits.OfUser(&u)
	}
	return out
}

func addressBanRule(b config.AddressBan) admission.BanRule {
	out := banRule(b.Ban)
	for _, n := range b.Exempt {
		out.Exempt = append(out.Exempt, n.Prefix)
	}
	return out
}

func banRule(b config.Ban) admission.BanRule {
	return admission.BanRule{Events: b.Events, Window: time.Duration(b.Within), Time: time.Duration(b.For)}
}

// queueLimits returns the configured limits for persistent sessions. It returns nil if all
// have their defaults, because sessions then need no memory for limits of their own.
func queueLimits(c *config.Config) *shoalpb.QueueLimits {
	policy := nodePolicy(c)
	if c.MaxQueuedMessages == 0 && c.MaxQueuedBytes == 0 && policy == shoalpb.QueuePolicy_QUEUE_POLICY_DEFAULT {
		return nil
	}
	return &shoalpb.QueueLimits{Messages: uint64(c.MaxQueuedMessages), Bytes: uint64(c.MaxQueuedBytes), Policy: policy}
}

// nodePolicy returns the policy of the queues for which nobody has chosen one.
func nodePolicy(c *config.Config) shoalpb.QueuePolicy {
	if c.QueueOverflow == "auto" {
		return shoalpb.QueuePolicy_QUEUE_POLICY_DEFAULT
	}
	return limits.QueuePolicies[c.QueueOverflow]
}
