package shard

import (
	"strings"

	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file keeps out of a bridge's queue what its while-offline would drop anyway. The bridge could not free that space
// itself, because it reaches only the front of its queue, and messages that it must keep may be there.

// isOffline reports whether s belongs to a bridge that has reported an outage.
func (s *session) isOffline() bool { return s.connector().GetOutage() != nil }

// leavesOut reports whether an outage keeps a message out of the queue of s. A retained one may be its topic's last, so the
// bridge decides about it.
func (s *session) leavesOut(message *shoalpb.Message) bool {
	for _, r := range s.connector().GetOutage().GetRules() {
		if strings.HasPrefix(message.Topic, r.Prefix) && topic.MatchOne(r.Filter, message.Topic) {
			return message.Qos < r.KeptQos && !message.Retain
		}
	}
	return false
}

// leaveOut is leavesOut for a message that s would get now. It counts the message.
func (m *machine) leaveOut(s *session, message *shoalpb.Message) (isLeftOut bool) {
	if !s.leavesOut(message) {
		return false
	}
	m.touch(s)
	s.connector().LeftOut++
	return true
}

// outageRules returns the rules of a stop for s, which spare the topics of which an outage keeps nothing.
func (s *session) outageRules() (rules []*shoalpb.ReceiveRule) {
	for _, r := range s.connector().GetOutage().GetRules() {
		rules = append(rules, &shoalpb.ReceiveRule{Filter: r.Filter, Allow: r.KeptQos <= 2})
	}
	return rules
}
