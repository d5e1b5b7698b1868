package shard

import "github.com/shoalmq/shoal/cluster/internal/state/shard/quota"

// CrowdedLimit is a limit of sessions or retained messages that refuses a user, or soon will.
type CrowdedLimit struct {
	// Key is its name in the configuration.
	Key string
	quota.Level
}

// refusalMs is for how long a limit counts as reached that is far from full, but has refused a large retained message.
const refusalMs = 60_000

// CrowdedLimits returns those limits. It counts as mayHaveSession, mayHoldBytes and retainedFits do. now is the shard's
// clock as its leader knows it.
func (m *machine) CrowdedLimits(now uint64) (list []CrowdedLimit) {
	total, retained, last := m.quotas.Total(), &m.retained, m.retained.refused
	// A client is refused before its user, and a large message before a small one. So a limit is also reached as long as it
	// would refuse the last refused message again.
	consider := func(key string, bound, used uint64, refuses bool, has func(*quota.Payer) uint64) {
		l, isCrowded := m.quotas.Crowded(bound, used, has)
		if refuses && last.size > 0 && (isCrowded || now < last.at+refusalMs) {
			user := m.quotas.Of(quota.Key{User: last.payer.User})
			l, isCrowded = quota.Level{Bound: bound, Used: used, User: last.payer.User, Has: has(&user)}, true
		}
		if isCrowded {
			list = append(list, CrowdedLimit{key, l})
		}
	}
	consider("max-sessions", m.limits.Sessions, uint64(total.Sessions)+uint64(total.Names), false,
		func(p *quota.Payer) uint64 { return uint64(p.Sessions) + uint64(p.Names) })
	consider("max-sessions-bytes", m.limits.HeldBytes, total.Held, false, func(p *quota.Payer) uint64 { return p.Held + p.Shared })
	consider("max-retained-messages", m.limits.RetainedMessages, uint64(retained.topics.Len())+retained.longTopics,
		!m.hasRetainedPlace(last.retainedDemand), func(p *quota.Payer) uint64 { return p.Retained + p.Long })
	consider("max-retained-bytes", m.limits.RetainedBytes, retained.bytes,
		!m.hasRetainedBytes(last.retainedDemand), func(p *quota.Payer) uint64 { return p.RetainedBytes })
	return list
}
