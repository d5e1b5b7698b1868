package limits

import (
	"cmp"
	"reflect"

	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file converts the keys that operators write into the limits that the broker enforces.

// OfUser converts the limits of a user or a group.
func OfUser(u *config.UserLimits) *admission.UserLimits {
	return &admission.UserLimits{Quota: OfQuota(&u.Quota), MaxSessions: u.MaxSessions, Each: OfClient(&u.Client, nil)}
}

// OfClient converts the limits of a client. Each goes to the field of admission.Limits
// that has the same name; OfClient panics if there is none. Queue limits that l does
// not set come from queue. For a user or a listener queue is nil, because the broker falls back
// to the limits of all clients.
func OfClient(l *config.ClientLimits, queue *shoalpb.QueueLimits) admission.Limits {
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
	out.Queue = queueOf(l, queue)
	return out
}

// queueOf returns nil if l says nothing of queues. Otherwise what it does not set comes from base, which may be nil.
func queueOf(l *config.ClientLimits, base *shoalpb.QueueLimits) *shoalpb.QueueLimits {
	if l.MaxQueuedMessages <= 0 && l.MaxQueuedBytes <= 0 && l.QueueOverflow == "" {
		return nil
	}
	return &shoalpb.QueueLimits{
		Messages: cmp.Or(uint64(l.MaxQueuedMessages), base.GetMessages()), Bytes: cmp.Or(uint64(l.MaxQueuedBytes), base.GetBytes()),
		Policy: cmp.Or(QueuePolicies[l.QueueOverflow], base.GetPolicy()),
	}
}

// OfQuota converts a quota.
func OfQuota(q *config.Quota) admission.Quota {
	return admission.Quota{MaxConnections: q.MaxConnections, PublishRate: q.PublishRate, PublishBytesRate: float64(q.PublishBytesRate)}
}

// QueuePolicies has the values of queue-overflow. Any other text yields QUEUE_POLICY_DEFAULT.
var QueuePolicies = map[string]shoalpb.QueuePolicy{
	"auto":        shoalpb.QueuePolicy_QUEUE_POLICY_AUTO,
	"drop-oldest": shoalpb.QueuePolicy_QUEUE_POLICY_DROP_OLDEST,
	"drop-new":    shoalpb.QueuePolicy_QUEUE_POLICY_DROP_NEW,
	"reject":      shoalpb.QueuePolicy_QUEUE_POLICY_REJECT,
	"block":       shoalpb.QueuePolicy_QUEUE_POLICY_BLOCK,
}
