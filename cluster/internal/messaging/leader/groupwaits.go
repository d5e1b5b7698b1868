package leader

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/state/shard"
)

// leftoverPatience is how long a leftover session may lack members to take it before that is reported. It covers a restart.
const leftoverPatience = 10 * time.Second

// GroupWait is a number of messages of a Shared Subscription that no connected member may take.
type GroupWait struct {
	Client, Share string
	Messages      int
	// IsSent: they were sent with QoS 2 to Client, who is offline. Otherwise Client is a leftover session.
	IsSent bool
}

// GroupWaits returns those of the shards that this node leads, the largest first. It looks at a limited number of sessions.
func (l *Leads) GroupWaits() (list []GroupWait) {
	l.mu.RLock()
	leads := slices.Collect(maps.Values(l.byShard))
	l.mu.RUnlock()
	for _, lead := range leads {
		if lead.shard.replica.Leads() {
			list = append(list, lead.shard.groupWaits()...)
		}
	}
	slices.SortFunc(list, func(a, b GroupWait) int { return cmp.Or(b.Messages-a.Messages, cmp.Compare(a.Client, b.Client)) })
	return list
}

func (s *ledShard) groupWaits() (list []GroupWait) {
	now, seen := s.replica.Clock().Now(), 0
	s.replica.Read(func(m *Machine) {
		m.HeldOffline(now, func(h shard.HeldMessages) bool {
			if h.QoS2 > 0 {
				list = append(list, GroupWait{h.Client, h.Share, h.QoS2, true})
			}
			return len(list) < relieveScan
		})
		for b := range m.MemberBacklogs {
			if b.Leftover && b.Share != "" && now >= b.Since+uint64(leftoverPatience.Milliseconds()) {
				list = append(list, GroupWait{b.Client, b.Share, b.Queued, false})
			}
			if seen++; seen == relieveScan {
				break
			}
		}
	})
	// A group whose members are all offline is an ordinary backlog.
	return slices.DeleteFunc(list, func(w GroupWait) bool {
		return w.IsSent != slices.ContainsFunc(s.view.Members(w.Share).Takers().Candidates, isConnected)
	})
}
