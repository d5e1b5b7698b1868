package broker

import (
	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/broker/internal/subscriptions"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file tells a durable session's shard which messages the client may not receive, so that these cost no others.

// addReceiveRules adds the rules for one subscription.
func (c *conn) addReceiveRules(sub *shoalpb.Subscription) {
	c.io.Lock()
	who, permissions := c.identity, c.permissions.Load()
	c.unlock()
	if sub.History == nil {
		if !subscriptions.IsShared(sub.Filter) {
			if rules, stamp := c.receiveRules(who, permissions, sub.Filter); rules != nil {
				sub.ReceiveRules, sub.RulesStamp = rules, stamp
			}
		}
		return
	}
	filter := history.FilterOf(sub.History)
	if !subscriptions.IsShared(filter) {
		sub.ReceiveRules, _ = c.receiveRules(who, permissions, filter)
	}
	if sub.ReceiveRules == nil { // a reader without rules is one of an older release
		sub.ReceiveRules = []*shoalpb.ReceiveRule{{Filter: filter, Allow: true}}
	}
}

// receiveRules returns nothing if the permissions are nil, and only the stamp if they allow all topics of a filter.
func (c *conn) receiveRules(who *access.Identity, permissions *access.Permissions, filter string) ([]*shoalpb.ReceiveRule, *shoalpb.RulesStamp) {
	if permissions == nil {
		return nil, nil
	}
	var version uint64
	if c.broker.config.RulesVersion != nil {
		version = c.broker.config.RulesVersion() // first, so that newer rules get a version that no longer holds
	}
	list := (*permissions).ReceiveRules(filter)
	receiver := &shoalpb.Receiver{Subject: subjectOf(who, c.remotePeer()), IsGranted: list != nil && list[0].IsGranted}
	if g := gateOf(who); g != nil {
		receiver.IsClusterUser = g.Login().GetSecret() != 0
	}
	rules := EncodeReceiveRules(list)
	return rules, &shoalpb.RulesStamp{Version: version, Hash: shoalpb.HashReceiveRules(rules), Receiver: receiver}
}

// EncodeReceiveRules returns the rules as a shard keeps them.
func EncodeReceiveRules(list []access.ReceiveRule) (rules []*shoalpb.ReceiveRule) {
	for _, r := range list {
		rules = append(rules, &shoalpb.ReceiveRule{Filter: r.Filter, Allow: r.Allow})
	}
	return rules
}
