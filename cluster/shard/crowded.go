package shard

import "github.com/shoalmq/shoal/cluster/shard/quota"

// CrowdedLimit is a limit of sessions or retained messages that refuses a user, or soon will.
type CrowdedLimit struct {
	// Key is its name in the configuration.
	Key string
	quota.Level
}

// CrowdedLimits returns those limits. It counts as mayHaveSession, mayHoldBytes and publisherMayRetain do.
func (m *machine) CrowdedLimits() (list []CrowdedLimit) {
	consider := func(key string, bound, used uint64, has func(*quota.Payer) uint64) {
		if l, isCrowded := m.quotas.Crowded(bound, used, has); isCrowded {
			list = append(list, CrowdedLimit{key, l})
		}
	}
	total, retained := m.quotas.Total(), &m.retained
	consider("max-sessions", m.limits.Sessions, uint64(total.Sessions)+uint64(total.Names),
		func(p *quota.Payer) uint64 { return uint64(p.Sessions) + uint64(p.Names) })
	consider("max-sessions-bytes", m.limits.HeldBytes, total.Held, func(p *quota.Payer) uint64 { return p.Held + p.Shared })
	consider("max-retained-messages", m.limits.RetainedMessages, uint64(retained.topics.Len())+retained.longTopics,
		func(p *quota.Payer) uint64 { return p.Retained + p.Long })
	consider("max-retained-bytes", m.limits.RetainedBytes, retained.bytes, func(p *quota.Payer) uint64 { return p.RetainedBytes })
	return list
}
