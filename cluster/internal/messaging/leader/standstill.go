package leader

import (
	"cmp"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/session"
)

// longQueue is the length from which the queue of an absent client is in an Outlook.
const longQueue = 1000

func addStandstill(s *session.Standstills, x session.Standstill) {
	i, _ := slices.BinarySearchFunc(s.Named, x, func(a, b session.Standstill) int {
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
func rankStandstills(all []session.Standstill, parts unreadParts) (stalled, unread session.Standstills) {
	behind := map[string]uint64{}
	for key, p := range parts {
		behind[key.client] += p.unread.Messages
	}
	for _, x := range all {
		x.Messages, x.Unsent = x.Messages+behind[x.Client], x.Unsent+behind[x.Client]
		if !x.IsAway {
			addStandstill(&stalled, x)
		} else if x.Messages >= longQueue {
			addStandstill(&unread, x)
		}
	}
	return stalled, unread
}
