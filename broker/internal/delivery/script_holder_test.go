package delivery

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/internal/flowcontrol"
	"github.com/shoalmq/shoal/broker/internal/payloads"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/topic"
)

// player holds a Sender for a script, and turns what it does into lines.
type player struct {
	takesShortcuts bool // it uses TrySend, TrySendQoS0 and HasWaiting
	lines          []string

	sender    Sender
	env       Env
	out       output
	isStalled bool

	wakes         []time.Duration
	lag           flowcontrol.Lag
	queueHold     *QueueHold
	scan          Scan
	read          *Read
	stamp         uint64
	subscriptions map[string]Subscription
	unanswered    []*RetainedSend // they wait for SUBACK
	hold          *Hold

	// unaccounted is the number of copies that have matched, and that Ready has not counted as anything else. queued is
	// the sum of Counts.Queued, and aliasBytes that of Counts.AliasBytes.
	unaccounted, queued, aliasBytes int
}

// output is an Output. b has the packets that have not become lines yet.
type output struct {
	b       []byte
	pending int
}

func (o *output) Output() []byte { return o.b }
func (o *output) Pending() int   { return o.pending }

func (o *output) SetOutput(b []byte) int {
	n := len(b) - len(o.b)
	o.b, o.pending = b, o.pending+n
	return n
}

func (o *output) AppendPayload(_ *payloads.Table, payload []byte) {
	o.SetOutput(append(o.b, payload...))
}

// denied are Permissions that forbid the topics of some filters.
type denied []string

func (d denied) Receive(name string) bool {
	return !slices.ContainsFunc(d, func(filter string) bool { return topic.MatchOne(filter, name) })
}

func (d denied) Subscribe(filter string, _ packet.QoS, _ bool) bool {
	return !slices.Contains(d, filter)
}

func (p *player) turn() *Turn { return p.sender.Begin(&p.env) }

func (p *player) say(format string, values ...any) { p.sayIf(true, format, values...) }

func (p *player) sayIf(is bool, format string, values ...any) {
	if is {
		p.lines = append(p.lines, fmt.Sprintf(format, values...))
	}
}

// word returns a word of a line, or nothing.
func word(is bool, format string, values ...any) string {
	if !is {
		return ""
	}
	return " " + fmt.Sprintf(format, values...)
}

// end ends the Turn, as the unlock of a connection does.
func (p *player) end() {
	p.sayPackets()
	if r := p.sender.End(); r != nil {
		p.account(&r.Counts)
		p.sayNotes(r)
		p.sayTasks(r)
		p.sayCalls(r)
		r.Free()
	}
}

func (p *player) sayPackets() {
	for b := p.out.b; len(b) > 0; {
		h, body, n, err := packet.Next(b, 0)
		if b = b[must(n, err):]; h.Type != packet.TypePublish {
			var a packet.Ack
			must(0, a.Decode(h, body, p.env.Version))
			p.say("%v id=%d%s", a.Type, a.PacketID, word(a.Code != 0, "code=%#x", uint8(a.Code)))
			continue
		}
		var m packet.Publish
		must(0, m.Decode(h, body, p.env.Version))
		value := bytes.TrimRight(m.Payload, "\x00")
		p.say("PUBLISH%s", word(len(m.Topic) > 0, "%s", m.Topic)+word(m.QoS > 0, "qos=%d id=%d", m.QoS, m.PacketID)+word(m.Dup, "dup")+
			word(m.Retain, "retain")+word(len(value) > 0, "value=%s", value)+word(m.HasExpiry, "expiry=%ds", m.MessageExpiry)+word(m.HasAlias, "alias=%d", m.TopicAlias))
	}
	if p.out.b = nil; !p.isStalled {
		p.out.pending = 0
	}
}

// sayNotes says "lost" for a copy that has a Note, and "dropped" for one that is only counted.
func (p *player) sayNotes(r *Ready) {
	dropped := r.Counts.Dropped
	for _, n := range r.Notes {
		switch n.Kind {
		case NoteSent, NoteQoS0Entry:
			p.sayIf(p.env.Watched && n.QoS > 0, "noted %s%s", n.Message.Topic, word(n.IsTimed, "after %v", n.Waited))
		case NoteAck:
			p.say("noted %v for %s", n.Ack, n.Message.GetTopic())
		case NoteLost:
			dropped[n.Reason]--
			p.say("lost %s: %s", n.Message.Topic, ReasonNames[n.Reason])
		case NoteForbidden:
			p.say("warning about %s", n.Message.Topic)
		}
	}
	for reason, n := range dropped {
		p.sayIf(n > 0 && Reason(reason) != PassedOn, "dropped %d: %s", n, ReasonNames[reason])
	}
}

func (p *player) sayTasks(r *Ready) {
	for _, at := range r.Wake {
		p.wakes = append(p.wakes, at)
		p.say("wake in %v", at-p.env.Now)
	}
	p.sayIf(r.Gated, "gated")
	p.sayIf(r.Backlog, "backlog")
	p.sayIf(r.Overflows, "overflows")
	p.sayIf(r.TooManyValues, "too many values")
	p.env.Burst.Tracked = p.env.Burst.Tracked || r.Backlog
	if r.QueueHoldChanged {
		p.sayIf(p.queueHold != nil, "queue hold ends")
		p.queueHold, p.scan = p.sender.QueueHold(), Scan{}
		p.sayIf(p.queueHold != nil, "queue hold begins")
	}
	p.sayIf(r.HistoryRoom, "history room")
	for _, first := range r.Prefetched {
		p.say("%s after %d messages", first.Waiter, first.Messages)
	}
}

func (p *player) sayCalls(r *Ready) {
	for _, f := range r.Finished {
		switch {
		case f.PassOn != nil:
			m := f.PassOn.Message
			p.say("pass on %s to %s%s", m.Topic, f.PassOn.Share, word(m.ExpiryMs != nil, "expiry=%v", time.Duration(m.GetExpiryMs())*time.Millisecond))
		case f.Lost == NotDropped:
			p.say("finished seq=%d", f.Seq)
		default:
			p.say("finished seq=%d: %s", f.Seq, ReasonNames[f.Lost])
		}
	}
	p.sayIf(r.Sent > 0, "sent seq=%d", r.Sent)
	p.sayIf(r.Window > 0, "window %d", r.Window)
	p.sayIf(r.Awaits > 0, "awaits %d", r.Awaits)
	p.sayIf(r.LoanChanged, "loan %d", r.Loan)
	if read := r.Read; read != nil {
		p.sayIf(p.read != nil, "two reads at a time")
		p.read = read
		p.sayIf(read.IsProbe, "probe %s", strings.Join(read.Filters, " "))
		p.sayIf(!read.IsProbe, "read %s", strings.Join(read.Filters, " ")+word(read.From.After != "", "after=%s", read.From.After)+word(read.From.Settle, "settle"))
	}
	for _, seq := range r.Release {
		p.say("release seq=%d", seq)
	}
}

func (p *player) account(n *Counts) {
	p.queued, p.aliasBytes = p.queued+n.Queued, p.aliasBytes+n.AliasBytes
	p.unaccounted += n.Matched - n.Queued - n.Delivered[0] - n.Delivered[1] - n.Delivered[2]
	for reason := 0; n.HasDrops && reason < len(n.Dropped); reason++ {
		p.unaccounted -= int(n.Dropped[reason] + n.DroppedInShard[reason])
	}
}

// checkAccounts compares the counts with what the Sender holds.
func (p *player) checkAccounts() error {
	q, delayed := p.sender.queue, 0
	if q != nil && q.delayed != nil {
		if delayed = len(q.delayed.list); q.postponed() != nil {
			delayed += len(q.postponed().list)
		}
	}
	if q != nil && q.early != nil {
		delayed += q.early.qos0
	}
	waiting := 0
	if rs := p.sender.retainedSends; rs != nil {
		for _, s := range rs.holds.list {
			waiting += len(s.waiting)
		}
	}
	queueBytes, _ := p.sender.Bytes()
	switch {
	case p.unaccounted != delayed+waiting-p.sender.HeldMessages():
		return fmt.Errorf("%d copies are not counted, but %d are delayed", p.unaccounted, delayed)
	case !p.env.Client.Durable && p.queued != p.sender.Queued()+p.sender.HeldMessages():
		return fmt.Errorf("%d messages are counted as queued, but %d are", p.queued, p.sender.Queued())
	case p.aliasBytes != p.sender.AliasBytes():
		return fmt.Errorf("%d bytes of aliases are counted, but there are %d", p.aliasBytes, p.sender.AliasBytes())
	case q != nil && q.session.Queued()+q.session.InFlight()+len(q.qos0Entries)+q.early.entries()+delayed == 0 && queueBytes+len(q.deadlines)+len(q.refused) != 0:
		return fmt.Errorf("an empty queue has %d bytes, %d deadlines and %d refusals", queueBytes, len(q.deadlines), len(q.refused))
	}
	return nil
}
