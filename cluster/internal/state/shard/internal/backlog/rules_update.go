package backlog

import (
	"slices"

	"google.golang.org/protobuf/proto"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file lets a queue's receive rules follow the access rules. When the rights of its client change, the queue gets the new ones.
// In two cases its rules only widen, so that it marks no message that the client could still want:
//
//   - The client may read none of its subscriptions. Probably a rule is missing, and the queue has no allowed messages to protect.
//   - The client has brought other rights than the leader finds. Its node may have a newer rule file.

// KnownRules is what a queue knows of the rights of its client.
type KnownRules struct {
	// Receiver is nil if the leader cannot find the rights.
	Receiver *shoalpb.Receiver
	// Version and Hash are those of shoalpb.RulesStamp.
	Version, Hash uint64
	// Rules mark new messages. They are immutable.
	Rules []*shoalpb.ReceiveRule
	// IsCutOff is that of the last shoalpb.QueueRules, unless the client has subscribed since.
	IsCutOff bool
}

// KnownRules returns the zero value if the queue knows nothing.
func (q *Queue) KnownRules() KnownRules {
	if d := q.denial(); d != nil {
		return KnownRules{d.receiver, d.version, d.hash, d.rules, d.laterRules != nil}
	}
	return KnownRules{}
}

// PresentRules returns the last rules that the queue was given, also if it marks by wider ones. It returns nil if the leader cannot
// renew them, or if the client has connected with others since.
func (q *Queue) PresentRules() []*shoalpb.ReceiveRule {
	d := q.denial()
	switch {
	case d == nil || d.receiver == nil || d.version == 0:
		return nil
	case d.laterRules != nil:
		return d.laterRules
	}
	return d.rules
}

// UpdateRules must follow SetRulesVersion.
func (st *Store) UpdateRules(h Handle, u *shoalpb.QueueRules) {
	d := h.denial()
	if d == nil || d.receiver == nil || u.Hash == 0 || !proto.Equal(d.receiver, u.Receiver) {
		return
	}
	st.touch(h)
	rules, later := d.rules, d.laterRules
	switch {
	case u.Replaces:
		rules, later = u.Rules, nil
	case u.IsCutOff:
		rules, later = widen(d.rules, u.Rules), u.Rules
	case u.Hash != d.hash:
		rules, later = widen(d.rules, u.Rules), nil
	}
	h.setReceiveRules(rules)
	h.setLaterRules(later)
	st.setStamp(h, st.rulesVersion, u.Hash, d.hasOldMarks)
}

// setLaterRules must follow setStamp or restoreStamp.
func (q *Queue) setLaterRules(rules []*shoalpb.ReceiveRule) {
	if d := q.denial(); d != nil && d.hash != 0 {
		if d.laterRules = rules; len(rules) == 0 {
			d.laterRules = nil
		}
	}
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
