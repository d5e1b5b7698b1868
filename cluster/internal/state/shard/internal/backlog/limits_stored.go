package backlog

import (
	"unique"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file lets a client's queue follow the limits that the cluster stores for its user, also while the client is offline.
// A lower limit removes nothing by itself. The queue is then full, and its policy decides about each new message.

// configured is a shoalpb.ConfiguredLimits that can be compared.
type configured struct {
	messages, bytes, subscriptions, reserved uint64
	policy                                   shoalpb.QueuePolicy
	loginGroup                               string
}

func configuredOf(c *shoalpb.ConfiguredLimits) (h unique.Handle[configured]) {
	if c == nil {
		return h
	}
	return unique.Make(configured{c.Messages, c.Bytes, c.Subscriptions, c.Reserved, c.Policy, c.LoginGroup})
}

func (l *Limits) hasStored() bool { return l.configured != unique.Handle[configured]{} }

func (l *Limits) configuredRow() *shoalpb.ConfiguredLimits {
	if !l.hasStored() {
		return nil
	}
	c := l.configured.Value()
	return &shoalpb.ConfiguredLimits{
		Messages: c.messages, Bytes: c.bytes, Policy: c.policy, Subscriptions: c.subscriptions, Reserved: c.reserved, LoginGroup: c.loginGroup,
	}
}

// ofUser returns the limits that follow those of the user. They are not in force while the queue has those of an operator.
func (q *Queue) ofUser() *Limits {
	if q.more != nil && q.more.laterLimits != nil {
		return q.more.laterLimits
	}
	return q.own()
}

// UserLimits returns the session's own limits, or nil if an operator has set them.
func (q *Queue) UserLimits() *shoalpb.QueueLimits {
	switch l := q.ofUser(); {
	case q.laterLimitsRow() != nil:
		return nil
	case *l == noLimits:
		return new(shoalpb.QueueLimits)
	default:
		return l.Row()
	}
}

// withStored returns l with other stored limits. A queue that has inherited drop-oldest in place of auto keeps that.
func (l Limits) withStored(stored *shoalpb.QueueLimits, loginGroup string) *shoalpb.QueueLimits {
	if l.policy != shoalpb.QueuePolicy_QUEUE_POLICY_INHERITED {
		return l.Row().WithStored(stored, loginGroup)
	}
	l.policy = shoalpb.QueuePolicy_QUEUE_POLICY_DEFAULT
	row := l.Row().WithStored(stored, loginGroup)
	if row == nil {
		row = new(shoalpb.QueueLimits)
	}
	if row.Policy == shoalpb.QueuePolicy_QUEUE_POLICY_DEFAULT || row.Policy == shoalpb.QueuePolicy_QUEUE_POLICY_AUTO {
		row.Policy = shoalpb.QueuePolicy_QUEUE_POLICY_INHERITED
	}
	return row
}

// LimitsSearch finds the queues that lack the present limits of their users. It changes nothing in its Store.
type LimitsSearch struct {
	store *Store
	of    shoalpb.StoredQueueLimits
	// isOutdated remembers the answers, because most queues share their limits.
	isOutdated map[limitsPair]bool
}

type limitsPair struct {
	has        Limits
	stored     *shoalpb.QueueLimits
	loginGroup string
}

// NewLimitsSearch returns a search for one state of the stored limits.
func (st *Store) NewLimitsSearch(of shoalpb.StoredQueueLimits) *LimitsSearch {
	return &LimitsSearch{st, of, map[limitsPair]bool{}}
}

// Update returns what a queue needs, without its client. It returns nil if the queue has the present limits.
func (s *LimitsSearch) Update(q *Queue, payer uint64) *shoalpb.QueueUpdate {
	p := limitsPair{has: *q.ofUser()}
	if p.has.hasStored() {
		p.loginGroup = p.has.configured.Value().loginGroup
	}
	if p.stored, p.loginGroup = s.of(payer, p.loginGroup); p.stored == nil && !p.has.hasStored() {
		return nil
	}
	isOutdated, isKnown := s.isOutdated[p]
	if !isKnown {
		isOutdated = s.store.limitsOf(p.has.withStored(p.stored, p.loginGroup)) != p.has
		s.isOutdated[p] = isOutdated
	}
	if !isOutdated {
		return nil
	}
	return &shoalpb.QueueUpdate{Payer: payer, Stored: p.stored, LoginGroup: p.loginGroup}
}

// UpdateLimits gives a queue the present limits of its user.
func (st *Store) UpdateLimits(h Handle, u *shoalpb.QueueUpdate) {
	l := h.ofUser().withStored(u.Stored, u.LoginGroup)
	if st.touch(h); h.laterLimitsRow() != nil {
		h.more.laterLimits = st.intern(l)
		return
	}
	if t := h.tail(); t != nil { // or dropExcess would shorten it to the new limits
		t.overLimit = false
	}
	st.SetLimits(h, l)
	h.setLoan(uint32(h.loan()), h.hasLoanEnded())
	st.listUnknown(h)
}
