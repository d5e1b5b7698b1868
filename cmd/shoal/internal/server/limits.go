package server

import (
	"cmp"
	"reflect"
	"time"

	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// admissionConfig converts the configured limits for the broker.
func admissionConfig(c *config.Config) (b admission.Config) {
	l, queue := &c.Limits, queueLimits(c)
	b.ConnectRate = c.ConnectRate
	b.Client = clientLimits(&l.Client, queue)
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
		out[name] = &admission.UserLimits{Quota: quota(&u.Quota), MaxSessions: u.MaxSessions, Each: clientLimits(&u.Client, nil)}
	}
	return out
}

// clientLimits converts the limits of a client. Each goes to the field of admission.Limits
// that has the same name; clientLimits panics if there is none. Queue limits that l does
// not set come from queue. For a user or a listener queue is nil, because the broker falls back
// to the limits of all clients.
func clientLimits(l *config.ClientLimits, queue *shoalpb.QueueLimits) admission.Limits {
	out := admission.Limits{Disconnect: l.OnExcess == "disconnect", Pause: l.OnExcess == "pause"}
	from, to := reflect.ValueOf(l).Elem(), reflect.ValueOf(&out).Elem()
	for i := range from.NumField() {
		if name := from.Type().Field(i).Name; name != "OnExcess" && name != "QueueOverflow" {
			limit := to.FieldByName(name)
			if !limit.IsValid() {
				panic("admission.Limits has no " + name)
			}
			limit.Set(from.Field(i).Convert(limit.Type()))
		}
	}
	if l.MaxQueuedMessages > 0 || l.MaxQueuedBytes > 0 || l.QueueOverflow != "" {
		out.Queue = &shoalpb.QueueLimits{
			Messages: cmp.Or(uint64(l.MaxQueuedMessages), queue.GetMessages()), Bytes: cmp.Or(uint64(l.MaxQueuedBytes), queue.GetBytes()),
			Policy: cmp.Or(queuePolicies[l.QueueOverflow], queue.GetPolicy()),
		}
	}
	return out
}

func quota(q *config.Quota) admission.Quota {
	return admission.Quota{MaxConnections: q.MaxConnections, PublishRate: q.PublishRate, PublishBytesRate: float64(q.PublishBytesRate)}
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

// queuePolicies has the values of queue-overflow. Any other text yields QUEUE_POLICY_DEFAULT.
var queuePolicies = map[string]shoalpb.QueuePolicy{
	"auto":        shoalpb.QueuePolicy_QUEUE_POLICY_AUTO,
	"drop-oldest": shoalpb.QueuePolicy_QUEUE_POLICY_DROP_OLDEST,
	"drop-new":    shoalpb.QueuePolicy_QUEUE_POLICY_DROP_NEW,
	"reject":      shoalpb.QueuePolicy_QUEUE_POLICY_REJECT,
	"block":       shoalpb.QueuePolicy_QUEUE_POLICY_BLOCK,
}

// nodePolicy returns the policy of the queues for which nobody has chosen one.
func nodePolicy(c *config.Config) shoalpb.QueuePolicy {
	if c.QueueOverflow == "auto" {
		return shoalpb.QueuePolicy_QUEUE_POLICY_DEFAULT
	}
	return queuePolicies[c.QueueOverflow]
}
