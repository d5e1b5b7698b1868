package link

import (
	"slices"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/messaging/outbound"
	"github.com/shoalmq/shoal/cluster/internal/scheduling/batching"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// bid is what the shard has given to an opening: the session, or a bid for it, which becomes the session when
// Confirm is committed. Guarded by the lock of the opening.
type bid struct {
	answer         *shoalpb.OpenAnswer // the shard's answer to the Open that it has accepted
	confirmSent    bool
	committed      bool // Confirm is committed
	acceptOnCommit bool // the client gets CONNACK as soon as it is
}

// ownsSession reports whether the connection owns the session.
func (b *bid) ownsSession() bool { return !b.answer.Bid || b.committed }

// undo returns the Close for a client that has got no CONNACK. Unless Confirm was sent, the shard then acts as if
// the session had never been opened.
func (b *bid) undo(open *shoalpb.Open) *shoalpb.Close {
	switch {
	case b.confirmSent:
		// Confirm discards the delayed Will of the previous connection. If the client never comes back, only
		// this connection's Will can report that it is gone.
		return &shoalpb.Close{DiscardWill: !b.answer.Present || open.Will.GetDelayS() == 0}
	case open.Ask && b.answer.Present && !b.answer.Bid:
		return &shoalpb.Close{DiscardWill: true, Unused: true, SentHi: new(uint64)}
	}
	return &shoalpb.Close{DiscardWill: true, Refused: open.Ask}
}

// openAccepted handles the answer to an Open that the shard accepted.
func (o *opening) openAccepted(a *shoalpb.OpenAnswer) {
	l := o.link
	if l.conn = a.Conn; a.Durable {
		l.durable = new(durableState)
		s := &l.durable.subscriber
		s.shareWindow, s.toldShareWindow = uint16(o.open.ShareWindow), uint16(o.open.ShareWindow)
		l.durable.resumed.Store(newResumedSubscriptions(l, a))
	}
	l.lazyClose = !a.Durable && o.open.Will == nil && o.user() == 0 // else other users are refused until it ends
	known := o.proc.clients.add(l)
	askedToEnd := o.unregister(a.Conn)
	o.mu.Lock()
	o.stage.next(stepDrain)
	o.bid.answer = a
	others := a.Former
	if a.WillDue {
		others = append(others, &shoalpb.Owner{}) // stands for the Will that Confirm makes due
	}
	wait := o.open.Ask && len(others) > 0
	if wait {
		o.stage.waitFor(others, o.othersTimedOut)
	} else {
		o.stage.others = others
	}
	finished, generation := o.finished, o.stage.generation
	o.mu.Unlock()
	switch {
	case finished || askedToEnd || !known || !o.proc.N.View.Lease.IsValid(): // there may be another owner
		o.fail(session.ErrUndecided)
		return
	case a.WillDue:
		o.confirm()
	case !wait:
		o.accept()
	}
	if len(a.Former) > 0 && !a.WillDue {
		o.awaitOthers(generation, a.Conn)
	}
	o.proc.takeovers.request(l.client, a.Former)
}

// accept hands out the link, which makes the connection send CONNACK. If the bid is not committed yet, it
// confirms the bid and is called again afterwards. While former owners remain, the link's publishes wait.
// accept returns false if the client has been answered before.
func (o *opening) accept() bool {
	if !o.proc.N.View.Lease.IsValid() {
		o.fail(session.ErrUndecided)
	}
	o.mu.Lock()
	if o.finished || o.stage.step != stepDrain {
		o.mu.Unlock()
		return false
	}
	if !o.bid.ownsSession() {
		o.bid.acceptOnCommit = true
		o.mu.Unlock()
		o.confirm()
		return true
	}
	l := o.link
	will := slices.ContainsFunc(o.stage.others, func(x *shoalpb.Owner) bool { return x.Node == "" && x.Conn != shard.ExchangesConn })
	unanswered := slices.ContainsFunc(o.stage.others, func(x *shoalpb.Owner) bool { return x.Node != "" })
	if len(o.stage.others) > 0 { // before an answer can end the wait
		l.waitForOwners(will)
	}
	o.finished, o.accepted = true, true
	o.stage.next(stepDone)
	a := o.bid.answer
	o.mu.Unlock()
	o.timer.Stop()
	l.opening.Store(nil)
	o.done(l, session.Opened{Present: a.Present, Durable: a.Durable, SentHi: a.SentHi, RestoredSeq: a.RestoredSeq, Payer: l.payer, BehindWill: will, BehindOwner: unanswered}, nil)
	return true
}

// confirm confirms the bid, once, unless the opening has ended. Everything that the connection sends
// must follow Confirm in this process's stream, so Confirm is queued with mu held. fail may run
// at the same time: it withdraws the bid, or closes the connection that resulted from it.
func (o *opening) confirm() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.stage.step != stepDrain || o.bid.confirmSent {
		return
	}
	o.bid.confirmSent = true
	data := outbound.EncodeCommand(&shoalpb.Command{Confirm: &shoalpb.Confirm{Client: o.link.client, Conn: o.link.conn}})
	o.send(batching.Confirm, &outbound.Command{Keep: true, Data: data, Done: o.confirmAnswered})
}

// confirmAnswered handles the answer to Confirm. If the connection now owns the session, it asks the shard
// about the Will that Confirm has made due, and calls accept again if that is waiting.
func (o *opening) confirmAnswered(_ uint64, a *shoalpb.Answer, err error) {
	switch {
	case err != nil: // the process ends
		o.fail(session.ErrUndecided)
		return
	case a.GetCode() != shoalpb.Code_CODE_DONE:
		o.supersede()
		return
	}
	o.mu.Lock()
	o.bid.committed = true
	acceptOnCommit, generation, given := o.bid.acceptOnCommit, o.stage.generation, o.bid.answer
	o.mu.Unlock()
	if given.WillDue {
		o.awaitOthers(generation, given.Conn)
	}
	if acceptOnCommit {
		o.accept()
	}
}
