package shard

import "github.com/shoalmq/shoal/cluster/internal/state/shard/quota"

// CrowdedLimit is a limit of sessions or retained messages that refuses a user, or soon will.
type CrowdedLimit struct {
	// Key is its name in the configuration.
	Key string
	quota.Level
}

// CrowdedLimits returns those limits. It counts as mayHaveSession and mayHoldBytes do. now is the shard's clock as its
// leader knows it.
func (m *machine) CrowdedLimits(now uint64) (list []CrowdedLimit) {
	total := m.quotas.Total()
	sessions := func(p *quota.Payer) uint64 { return uint64(p.Sessions) + uint64(p.Names) }
	if l, is := m.quotas.Crowded(m.limits.Sessions, uint64(total.Sessions)+uint64(total.Names), sessions); is {
		list = append(list, CrowdedLimit{"max-sessions", l})
	}
	if l, is := m.quotas.Crowded(m.limits.HeldBytes, total.Held, func(p *quota.Payer) uint64 { return p.Held + p.Shared }); is {
		list = append(list, CrowdedLimit{"max-sessions-bytes", l})
	}
	if l, is := m.retained.CrowdedByNumber(now); is {
		list = append(list, CrowdedLimit{"max-retained-messages", l})
	}
	if l, is := m.retained.CrowdedBySize(now); is {
		list = append(list, CrowdedLimit{"max-retained-bytes", l})
	}
	return list
}
