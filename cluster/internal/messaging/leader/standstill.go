package leader

import (
	"cmp"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/cluster/internal/state/shard"
)

// longQueue is the length from which the queue of an absent client is in an Outlook.
const longQueue = 1000

// Standstills names the worst of Count queues: those whose clients skip a message, and then the longest.
type Standstills struct {
	Named []shard.Standstill
	Count int
}

func (s *Standstills) add(x shard.Standstill) {
	i, _ := slices.BinarySearchFunc(s.Named, x, func(a, b shard.Standstill) int {
		switch {
		case a.Skips == b.Skips:
			return cmp.Or(cmp.Compare(b.Unsent, a.Unsent), cmp.Compare(a.Client, b.Client))
		case a.Skips:
			return -1
		}
		return 1
	})
	if s.Count++; i < maxOutlookQueues {
		x.Topic = strings.Clone(x.Topic) // it may share its memory with the payload
		s.Named = slices.Insert(s.Named, i, x)[:min(s.Count, maxOutlookQueues)]
	}
}

// rankStandstills finds the worst of all. What a client has not read of histories counts as a part of its queue.
func rankStandstills(all []shard.Standstill, parts unreadParts) (stalled, unread Standstills) {
	behind := map[string]uint64{}
	for key, p := range parts {
		behind[key.client] += p.unread.Messages
	}
	for _, x := range all {
		x.Messages, x.Unsent = x.Messages+behind[x.Client], x.Unsent+behind[x.Client]
		if !x.IsAway {
			stalled.add(x)
		} else if x.Messages >= longQueue {
			unread.add(x)
		}
	}
	return stalled, unread
}
