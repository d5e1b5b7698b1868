package backlog

import (
	"slices"

	"google.golang.org/protobuf/proto"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file lets a queue's receive rules follow the access rules. Between two subscriptions they only widen: a message
// is marked if it was denied all the time. So a rule that is removed by mistake costs no message.

// OutdatedRules returns the client's receiver and the hash of its rules, unless these have this version or cannot be renewed.
func (q *Queue) OutdatedRules(version uint64) (_ *shoalpb.Receiver, hash uint64) {
	if d := q.denial(); d != nil && len(d.rules) > 0 && d.version != version {
		return d.receiver, d.hash
	}
	return nil, 0
}

// UpdateRules must follow SetRulesVersion.
func (st *Store) UpdateRules(h Handle, u *shoalpb.QueueRules) {
	d := h.denial()
	if d == nil || d.receiver == nil || u.Hash == 0 || !proto.Equal(d.receiver, u.Receiver) {
		return
	}
	if st.touch(h); u.Hash != d.hash {
		h.setReceiveRules(widen(d.rules, u.Rules))
	}
	st.setStamp(h, st.rulesVersion, u.Hash, d.hasOldMarks)
}

// widen returns rules that allow at least what either list allows.
func widen(old, now []*shoalpb.ReceiveRule) (rules []*shoalpb.ReceiveRule) {
	add := func(r *shoalpb.ReceiveRule) {
		if !slices.ContainsFunc(rules, func(x *shoalpb.ReceiveRule) bool { return x.Filter == r.Filter }) {
			rules = append(rules, r)
		}
	}
	for _, r := range now {
		switch same := slices.IndexFunc(old, func(x *shoalpb.ReceiveRule) bool { return x.Filter == r.Filter }); {
		case r.Allow:
			add(r)
		case r.Filter == "": // all else is denied now
			for _, x := range old {
				add(x)
			}
		case same >= 0 && !old[same].Allow:
			for _, x := range old[:same] {
				if x.Allow {
					add(x)
				}
			}
			add(r)
		}
	}
	if len(rules) > maxReceiveRules || !slices.ContainsFunc(rules, func(r *shoalpb.ReceiveRule) bool { return !r.Allow }) {
		return nil
	}
	return rules
}
