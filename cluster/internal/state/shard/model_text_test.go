package shard

import (
	"fmt"
	"maps"
	"slices"
	"sort"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// lines is the state as text, to be compared with that of a Machine.
func (m *model) lines() (lines []string) {
	for _, s := range m.sessions {
		head := fmt.Sprintf("session %s durable=%v owner=%v former=%v will=%s", s.client, s.durable, ownerText(s.owner), ownersText(s.former), s.will.GetMessage().GetPayload())
		if s.durable {
			head += fmt.Sprintf(" seq=%d sent=%d dropped=%d values=%d", s.seq, s.sentHi, s.dropped, s.values)
		}
		lines = append(lines, head)
		for _, sub := range s.subs {
			lines = append(lines, fmt.Sprintf("session %s sub %s", s.client, subText(sub)))
		}
		for _, e := range s.queue {
			lines = append(lines, fmt.Sprintf("session %s entry %d q%d %v %v %v %s %s",
				s.client, e.seq, e.qos, e.released, []bool{e.retain, e.value}, e.ids, sharedText(e.share, e.passed, nil), e.message.Payload))
		}
		lines = append(lines, s.sendLines()...)
		if s.announced {
			lines = append(lines, fmt.Sprintf("session %s announced", s.client))
		}
		if s.lastConn != 0 && s.owner == nil {
			lines = append(lines, fmt.Sprintf("session %s last %d", s.client, s.lastConn))
		}
		if b := s.bid; b != nil {
			lines = append(lines, fmt.Sprintf("session %s bid %s %v", s.client, ownerText(b.owner), b.present))
		}
		for conn, waits := range s.wills {
			lines = append(lines, fmt.Sprintf("session %s will of %d waits for %v", s.client, conn, slices.Sorted(maps.Keys(waits))))
		}
		for i, x := range s.exchanges {
			waits := slices.Sorted(maps.Keys(x.waits))
			lines = append(lines, fmt.Sprintf("session %s exchange %d: %d %x %d %v %v %v %v", s.client, i, x.id, x.hash, x.conn, x.released, x.whole, x.refused, waits)+x.retained)
		}
	}
	for id, d := range m.due {
		lines = append(lines, fmt.Sprintf("due %d %s of %s %d%s until %d", id, d.message.Payload, d.client, d.conn, pickLine(d.pick), d.until))
	}
	for f, r := range m.routes {
		lines = append(lines, fmt.Sprintf("filter %s q%d n%d %v", f, r.qos, r.n, modelShare{m.turnOf(f), m.behindOf(f)}))
	}
	for _, b := range m.boxes {
		for n, c := range b.list {
			lines = append(lines, fmt.Sprintf("outbox %s %d %s", targetText(b.target), n, commandText(c)))
		}
	}
	lines = append(lines, m.retainedLines()...)
	lines = append(lines, m.cacheLines()...)
	lines = append(lines, statusLines(m.told, m.statuses)...)
	lines = append(lines, m.loadingLines()...)
	sort.Strings(lines)
	return lines
}

// stateLines is the same of a Machine, whose state file is rows.
func stateLines(t failer, m *Machine, rows memRows) (lines []string) {
	for _, s := range m.sessions.byClient {
		var owner *shoalpb.Owner
		if s.owner != nil {
			owner = &shoalpb.Owner{Node: s.owner.node, Boot: s.owner.boot, Conn: s.conn}
		}
		head := fmt.Sprintf("session %s durable=%v owner=%v former=%v will=%s", s.client, s.durable, ownerText(owner), ownersText(s.formerOwners()), willText(s))
		if s.durable {
			head += fmt.Sprintf(" seq=%d sent=%d dropped=%d values=%d", s.queue.NextSeq()-1, s.queue.SentHi(), dropped(s), s.values())
		}
		lines = append(lines, head)
		for _, sub := range s.subs {
			lines = append(lines, fmt.Sprintf("session %s sub %s", s.client, subText(sub.row())))
		}
		for seq, r := s.queue.Next(1, false); r != nil; seq, r = s.queue.Next(seq+1, false) {
			message := r.Body.Message
			if message == nil {
				message, _ = rows.message(t, r.Body.Seq)
			}
			lines = append(lines, fmt.Sprintf("session %s entry %d q%d %v %v %v %s %s", s.client, seq, r.Flag.QoS(),
				r.Flag&queue.Released != 0, []bool{r.Flag&queue.Retain != 0, r.Flag&queue.Value != 0}, r.From.List(), sharedText(PickOf(r.From.Text()).Share, PickOf(r.From.Text()).Passed, nil), message.Payload))
		}
		if s.announced {
			lines = append(lines, fmt.Sprintf("session %s announced", s.client))
		}
		lines = append(lines, exchangeLines(s)...)
		lines = append(lines, bidLines(s)...)
		lines = append(lines, sendLines(s)...)
	}
	for d := range m.due.All {
		message := d.Body.Message
		if message == nil {
			message, _ = rows.message(t, d.Body.Seq)
		}
		lines = append(lines, fmt.Sprintf("due %d %s of %s %d%s until %d", d.ID, message.Payload, d.Client, d.Conn, pickLine(d.Pick), d.Body.Until))
	}
	m.filters.each(func(f *filter) bool {
		row := &shoalpb.FilterRow{}
		if err := statefile.Decode(m.rowOf(f).Row(statefile.Encoder{}), row); err != nil {
			t.Fatal(err)
		}
		lines = append(lines, fmt.Sprintf("filter %s q%d n%d %v", f.name, f.qos(), row.Route, modelShare{row.Turn, row.Behind}))
		return true
	})
	m.outboxes.Targets(func(target *shoalpb.Target, _ int) bool {
		first, list := rows.outbox(t, m, target, 0, 0)
		for i, c := range list {
			lines = append(lines, fmt.Sprintf("outbox %s %d %s", targetText(target), first+uint64(i), commandText(c)))
		}
		return true
	})
	lines = append(lines, retainedLines(t, m, rows)...)
	lines = append(lines, cacheLines(t, m, rows)...)
	lines = append(lines, statusLines(m.Statuses(100))...)
	lines = append(lines, loadingLines(m)...)
	sort.Strings(lines)
	return lines
}

// statusLines are changes that have to be announced, with their numbers.
func statusLines(first uint64, list []*shoalpb.ClientStatus) (lines []string) {
	for i, s := range list {
		lines = append(lines, fmt.Sprintf("status %d %s %d %s %t %d", first+uint64(i), s.Client, s.Conn, s.Node, s.Online, s.ExpiryS))
	}
	return lines
}

// sharedText is a Shared Subscription and where a message has been.
func sharedText(share string, passed []string, without []*shoalpb.Target) string {
	text := fmt.Sprint(share, passed)
	for _, t := range without {
		text += targetText(t)
	}
	return text
}

func (m *model) turnOf(share string) uint64 {
	if sh := m.shares[share]; sh != nil {
		return sh.turn
	}
	return 0
}

func bidLines(s *session) (lines []string) {
	if s.conn != 0 && s.owner == nil {
		lines = append(lines, fmt.Sprintf("session %s last %d", s.client, s.conn))
	}
	if b := s.pendingBid(); b != nil {
		owner := &shoalpb.Owner{Node: b.process.node, Boot: b.process.boot, Conn: b.conn}
		lines = append(lines, fmt.Sprintf("session %s bid %s %v", s.client, ownerText(owner), b.present))
	}
	if !s.hasFormer() {
		return lines
	}
	for _, f := range s.extra.former {
		if f.will == nil {
			continue
		}
		waits := []string{}
		for _, p := range f.will.waiter.Pending {
			waits = append(waits, rowText(p.Row()))
		}
		slices.Sort(waits)
		lines = append(lines, fmt.Sprintf("session %s will of %d waits for %v", s.client, f.conn, waits))
	}
	return lines
}

func exchangeLines(s *session) (lines []string) {
	if s.extra == nil {
		return nil
	}
	for i, x := range s.extra.exchanges {
		waits := []string{}
		for _, p := range x.waiter.Pending {
			waits = append(waits, rowText(p.Row()))
		}
		slices.Sort(waits)
		if len(waits) == 0 {
			waits = nil
		}
		line := fmt.Sprintf("session %s exchange %d: %d %x %d %v %v %v %v", s.client, i, x.id, x.hash, x.conn, x.released, x.holdsPubrec, x.refused, waits)
		if p := x.retainedEntry; p.IsSet() {
			line += rowText(p.Row())
		}
		lines = append(lines, line)
	}
	return lines
}

func waitText(t *shoalpb.Target, n uint64) string { return fmt.Sprintf("%s #%d", targetText(t), n) }

func rowText(p *shoalpb.PendingRow) string { return waitText(p.Target, p.N) }

func ownerText(o *shoalpb.Owner) string {
	if o == nil {
		return "-"
	}
	return fmt.Sprintf("%s/%d/%d", o.Node, o.Boot, o.Conn)
}

func ownersText(list []*shoalpb.Owner) (text []string) {
	for _, o := range list {
		text = append(text, ownerText(o))
	}
	return text
}

func subText(s *shoalpb.Subscription) string {
	return fmt.Sprintf("%s q%d %v %v %d %d", s.Filter, s.Qos, s.NoLocal, s.RetainAsPublished, s.RetainHandling, s.Identifier)
}

func pickLine(p *shoalpb.Pick) string {
	return sharedText(p.GetShare(), p.GetPassed(), p.GetWithout()) + fmt.Sprint(" ", p.GetStored(), p.GetWaits(), p.GetHome(), p.GetOwner(), p.GetPolicy())
}

func commandText(c *shoalpb.Command) string {
	if r := c.Route; r != nil {
		return fmt.Sprintf("route %s %v q%d %d,%d,%d,%d %x", r.Filter, r.Present, r.Qos, r.Members, r.Attached, r.Behind, r.AtMostOnce, r.Seats)
	}
	if c.Retain != nil {
		return "retain " + string(c.Retain.Message.Payload)
	}
	text := string(c.Append.Message.Payload)
	for _, p := range c.Append.Picks {
		text += fmt.Sprint(p.Only, p.Hint, p.Qos, p.Keyed, p.Loose, p.Near, p.Returnable) + pickLine(p)
	}
	return text
}

func dropped(s *session) uint64 {
	if s.extra == nil {
		return 0
	}
	return s.extra.dropped
}

func willText(s *session) []byte {
	if s.extra == nil {
		return nil
	}
	return s.extra.will.GetMessage().GetPayload()
}
