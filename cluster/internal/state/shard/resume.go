package shard

import (
	"encoding/binary"

	mqtt "github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/history"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// A device that returns mostly asks for what its session has. Then its Open needs no Confirm, and its SUBSCRIBE no entry.

// maxFingerprints bounds what an OpenAnswer says about subscriptions, because answers are stored until they have arrived.
const maxFingerprints = 32

// resumesUnchanged reports whether c resumes s as it is. If its client then gets no CONNACK, a Close with Unused leaves s as
// it was. QoS 2 exchanges need a bid, because the new connection may have to wait for them.
func (m *machine) resumesUnchanged(s *session, c *shoalpb.Open) bool {
	return m.rules.ResumesAtOnce && s.resumedBy(c, m.now.Clock) && c.ExpiryS == s.expiry && c.Payer == m.userHashOf(s) &&
		m.queues.HasLimits(m.handle(s), c.Limits) && (s.extra == nil || len(s.extra.exchanges) == 0)
}

// fingerprints returns those of the session's subscriptions, and the number of their latest route change. It returns none
// if repeating a subscription could change anything, or if other commands change them, as those of a connector.
func (s *session) fingerprints() (list []uint64, route uint64) {
	if !mqtt.IsClient(s.client) || len(s.subs) > maxFingerprints || s.sends().IsSending() || s.queue.HasReceiveRules() {
		return nil, 0
	}
	for _, sub := range s.subs {
		list, route = append(list, Fingerprint(sub.row())), max(route, sub.filter.route)
	}
	return list, route
}

// Fingerprint returns a hash of a subscription with its options. It is 0, which no session reports, for one that has more
// than that. Shards apply it, so it must never change.
func Fingerprint(s *shoalpb.Subscription) uint64 {
	if history.IsReader(s) || len(s.ReceiveRules) > 0 {
		return 0
	}
	head := binary.LittleEndian.AppendUint32([]byte{byte(optionsOf(s))}, s.Identifier)
	return topic.Hash(string(head) + s.Filter)
}
