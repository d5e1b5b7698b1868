package link

import (
	"slices"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/outbound"
	"github.com/shoalmq/shoal/cluster/round"
	"github.com/shoalmq/shoal/cluster/shard"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// bid is what the shard has given to an opening: the session, or a bid for it, which becomes
// the session when Confirm is committed. Guarded by the lock of the opening.
type bid struct {
	// answer is the shard's answer to the Open that it accepted.
	answer    *shoalpb.OpenAnswer
	confirmed bool // Confirm was sent
	performed bool // Confirm is committed
	wanted    bool // the client shall be acknowledged as soon as the bid is performed
}

// isSession reports whether the connection owns the session.
func (b *bid) isSession() bool { return !b.answer.Bid || b.performed }

// opened handles the answer to an Open that the shard accepted.
func (o *opening) opened(a *shoalpb.OpenAnswer) {
	l := o.l
	if l.conn = a.Conn; a.Durable {
		l.endure()
	}
	l.mortal = !a.Durable && o.open.Will == nil && !o.open.OnlyOwn // until then others are refused
	known := o.p.remember(l)
	ended := o.leave(a.Conn)
	o.mu.Lock()
	o.stage.next(stepSettle)
	o.bid.answer = a
	others := a.Former
	if a.WillDue {
		others = append(others, &shoalpb.Owner{}) // stands for the Will that Confirm makes due
	}
	wait := o.open.Ask && len(others) > 0
	if wait {
		o.stage.await(others, o.timeUp)
	} else {
		o.stage.others = others
	}
	over, turn := o.over, o.stage.turn
	o.mu.Unlock()
	switch {
	case over || ended || !known || !o.p.N.View.Lease.IsValid(): // there may be another owner
		o.fail(session.ErrUndecided)
		return
	case a.WillDue:
		o.confirm()
	case !wait:
		o.accept()
	}
	if len(a.Former) > 0 && !a.WillDue {
		o.question(turn, a.Conn)
	}
	o.p.summons.call(l.client, a.Former)
}

// accept hands out the link, which sends CONNACK, as soon as the bid is performed. While
// former owners remain, the link's publishes wait. accept returns false if the client has been
// answered before.
func (o *opening) accept() bool {
	if !o.p.N.View.Lease.IsValid() {
		o.fail(session.ErrUndecided)
	}
	o.mu.Lock()
	if o.over || o.stage.step != stepSettle {
		o.mu.Unlock()
		return false
	}
	if !o.bid.isSession() {
		o.bid.wanted = true
		o.mu.Unlock()
		o.confirm()
		return true
	}
	l := o.l
	will := slices.ContainsFunc(o.stage.others, func(x *shoalpb.Owner) bool { return x.Node == "" && x.Conn != shard.ExchangesConn })
	unanswered := slices.ContainsFunc(o.stage.others, func(x *shoalpb.Owner) bool { return x.Node != "" })
	if len(o.stage.others) > 0 { // before an answer can end the wait
		l.hold(will)
	}
	o.over, o.accepted = true, true
	o.stage.next(stepOver)
	a := o.bid.answer
	o.mu.Unlock()
	o.timer.Stop()
	l.opening.Store(nil)
	o.done(l, session.Opened{Present: a.Present, Durable: a.Durable, SentHi: a.SentHi, RestoredSeq: a.RestoredSeq, Payer: o.open.Payer, BehindWill: will, BehindOwner: unanswered}, nil)
	return true
}

// confirm confirms the bid, once, unless the opening has ended. Everything that the connection sends
// must follow Confirm in this process's stream, so Confirm is queued with mu held. fail may run
// at the same time: it withdraws the bid, or closes the connection that resulted from it.
func (o *opening) confirm() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.stage.step != stepSettle || o.bid.confirmed {
		return
	}
	o.bid.confirmed = true
	data := outbound.EncodeCommand(&shoalpb.Command{Confirm: &shoalpb.Confirm{Client: o.l.client, Conn: o.l.conn}})
	o.stage.send(&o.l.identity, round.Confirm, &outbound.Command{Keep: true, Data: data, Done: o.confirmed})
}

// confirmed handles the answer to Confirm. When the connection owns the session, the client is
// acknowledged if it is time for that, and the shard is asked about the Will that Confirm has
// made due.
func (o *opening) confirmed(_ uint64, a *shoalpb.Answer, err error) {
	switch {
	case err != nil: // the process ends
		o.fail(session.ErrUndecided)
		return
	case a.GetCode() != shoalpb.Code_CODE_DONE:
		o.superseded()
		return
	}
	o.mu.Lock()
	o.bid.performed = true
	wanted, turn, given := o.bid.wanted, o.stage.turn, o.bid.answer
	o.mu.Unlock()
	if given.WillDue {
		o.question(turn, given.Conn)
	}
	if wanted {
		o.accept()
	}
}
