package connector

import (
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file keeps messages out of a connector's queue: those that it excludes, and those that a bridge's while-offline would
// drop anyway. The bridge could not free that space itself, because it reaches only the front of its queue, and messages that
// it must keep may be there. All methods but NoteLeftOut accept nil.

// Excludes reports whether the definition leaves out a topic.
func (c *Connector) Excludes(name string) bool {
	return slices.ContainsFunc(c.stateOrNil().GetExcluded(), func(filter string) bool { return topic.MatchOne(filter, name) })
}

// IsOffline reports whether c is a bridge that has reported an outage.
func (c *Connector) IsOffline() bool { return c.stateOrNil().GetOutage() != nil }

// LeavesOut reports whether an outage keeps a message out of the queue. A retained one may be its topic's last, so the
// bridge decides about it.
func (c *Connector) LeavesOut(message *shoalpb.Message) bool {
	for _, r := range c.stateOrNil().GetOutage().GetRules() {
		if strings.HasPrefix(message.Topic, r.Prefix) && topic.MatchOne(r.Filter, message.Topic) {
			return message.Qos < r.KeptQos && !message.Retain
		}
	}
	return false
}

// NoteLeftOut counts such a message.
func (c *Connector) NoteLeftOut() { c.state.LeftOut++ }

// StopRules returns the rules that spare a stop the excluded topics, and those of which an outage keeps nothing.
func (c *Connector) StopRules() (rules []*shoalpb.ReceiveRule) {
	for _, filter := range c.stateOrNil().GetExcluded() {
		rules = append(rules, &shoalpb.ReceiveRule{Filter: filter})
	}
	for _, r := range c.stateOrNil().GetOutage().GetRules() {
		rules = append(rules, &shoalpb.ReceiveRule{Filter: r.Filter, Allow: r.KeptQos <= 2})
	}
	return rules
}
