package shard

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	names "github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	"github.com/shoalmq/shoal/cluster/internal/state/spool"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// A history is a spool that only retention trims. It belongs to a reserved session, which nobody opens and whose
// subscriptions bring the routes. cluster/internal/state/spool/DESIGN.md has the reasons.
//
// This file has the life of a history. history_retention.go trims it, history_pins.go keeps what is unread, and
// history_reader.go has the subscriptions
// that read one, which may be in any shard.

// maxHistoryGaps bounds HistoryState.Gaps. Each restore or recovery adds one.
const maxHistoryGaps = 32

// history is part of its session's row: touch the session before changing state.
type history struct {
	session *session
	state   *shoalpb.HistoryState // its definitions are immutable
	spool   *spool.Spool
	inflow  historyInflow
	pin     historyPin
}

// historyTable has the histories of a shard, and its sessions that read any.
type historyTable struct {
	// budget is replicated: see shoalpb.HistoryBudget. It is 0 until a leader has proposed one, and from the first Room on.
	budget  uint64
	list    []*history // by name
	readers map[*session]struct{}
	// readerCount counts the subscriptions of readers.
	readerCount int
	// removed and abandoned are replicated, and their elements immutable: see history_lost.go.
	removed   []*shoalpb.HistoryState
	abandoned []*shoalpb.AbandonedReader
}

// history returns the history that has the session s, or nil. s may be nil.
func (s *session) history() *history {
	if s == nil || s.extra == nil {
		return nil
	}
	return s.extra.history
}

func (h *history) row() *shoalpb.HistoryState {
	if h == nil {
		return nil
	}
	return h.state
}

func (m *machine) findHistory(name string) *history {
	return m.sessions.byClient[names.Session(name)].history()
}

// applyHistory applies a HistoryCommand. The answer is "stale" while a backup is loaded.
func (m *machine) applyHistory(c *shoalpb.HistoryCommand) *shoalpb.Answer {
	h, adds := m.findHistory(c.Definition.Name), c.Action == shoalpb.HistoryCommand_ACTION_ADD
	declares, was := c.Action == shoalpb.HistoryCommand_ACTION_DECLARE, h.row().GetDefinition()
	switch {
	case m.sessions.loading != nil:
		return refuse(shoalpb.Code_CODE_STALE)
	case h != nil && adds:
		return refuse(shoalpb.Code_CODE_KNOWN)
	case h == nil && !adds && !declares:
		return refuse(shoalpb.Code_CODE_UNKNOWN_ID)
	case h != nil && c.Expected != nil && !proto.Equal(h.state.Definition, c.Expected):
		return notOwner()
	case h == nil && len(m.histories.list) >= names.MaxPerShard:
		return refuse(shoalpb.Code_CODE_QUOTA)
	case h == nil:
		h = m.createHistory(&shoalpb.HistoryState{Definition: c.Definition})
		h.state.Id = h.spool.ID()
	case c.Action == shoalpb.HistoryCommand_ACTION_REMOVE:
		m.noteRemoved(h)
		m.removeHistory(h)
		return nil
	case declares && proto.Equal(h.state.Declared, c.Definition):
		return routeAnswer(h.session)
	}
	if m.defineHistory(h, was, c.Definition); declares {
		h.state.Declared = c.Definition
	}
	return routeAnswer(h.session)
}

// createHistory adds a history without records or subscriptions.
func (m *machine) createHistory(state *shoalpb.HistoryState) *history {
	s := m.createSession(names.Session(state.Definition.Name), 0)
	m.touch(s)
	records := m.spools.CreateByTopic(m.now.WallUs)
	state.Spool = records.ID()
	return m.addHistory(s, state, records)
}

func (m *machine) addHistory(s *session, state *shoalpb.HistoryState, records *spool.Spool) *history {
	h := &history{session: s, state: state, spool: records, inflow: historyInflow{removedForSize: state.RemovedForSize}}
	s.ensureExtra().history = h
	m.histories.list = append(m.histories.list, h)
	slices.SortFunc(m.histories.list, func(a, b *history) int { return strings.Compare(a.session.client, b.session.client) })
	return h
}

// defineHistory puts a definition in force, in place of was, which is nil for a new history. Lower limits take effect at the
// end of the log entry.
func (m *machine) defineHistory(h *history, was, d *shoalpb.HistoryDefinition) {
	m.touch(h.session)
	h.state.Definition = d
	m.noteFilters(h, was.GetFilters())
	m.replaceSubscriptions(h.session, d.Filters, &shoalpb.Subscription{Qos: 1, RetainHandling: 2})
	if m.notifyDiskUse(); m.eff != nil {
		m.eff.DeadlineMoved = true
	}
}

func (m *machine) removeHistory(h *history) {
	m.touch(h.session)
	m.unsubscribeAll(h.session)
	m.deleteRecords(h)
	m.removeSession(h.session)
}

// deleteRecords takes h, which may be nil, from its session.
func (m *machine) deleteRecords(h *history) {
	if h != nil {
		m.spools.Delete(h.spool)
		h.session.extra.history = nil
		m.histories.list = slices.DeleteFunc(m.histories.list, func(other *history) bool { return other == h })
	}
}

// storeInHistories stores a message in the histories among its copies, and returns the other copies.
func (m *machine) storeInHistories(message *shoalpb.Message, copies []match) []match {
	if len(m.histories.list) == 0 {
		return copies
	}
	return slices.DeleteFunc(copies, func(f match) bool {
		h := f.session.history()
		if h != nil && !m.dropAtShortHistory(h, message, m.isEvent(&f, message)) {
			m.storeInHistory(h, message)
		}
		return h != nil
	})
}

func (m *machine) storeInHistory(h *history, message *shoalpb.Message) {
	if message.Qos == 0 && h.state.ResumeAt != 0 && m.sessions.loading != nil {
		return // one of $SYS, since clients are refused: no record of the backup could follow it
	}
	m.touch(h.session)
	if h.state.ResumeAt != 0 { // readers and targets may know the offsets of lost records, and no history gets one each microsecond
		gap := &shoalpb.HistoryGap{From: h.spool.End(), To: max(h.state.ResumeAt, m.now.WallUs)}
		if gaps := h.state.Gaps; m.rules.HistoryGaps && gap.From < gap.To {
			h.state.Gaps = append(gaps[max(len(gaps)+1-maxHistoryGaps, 0):], gap)
		}
		h.spool.SkipTo(gap.To)
		h.state.ResumeAt = 0
	}
	if message.Payer|message.PublishedUs|message.ReceivedUs != 0 { // they would not compress
		message = shoalpb.Clone(message)
		message.Payer, message.PublishedUs, message.ReceivedUs = 0, 0, 0
	}
	if m.eff != nil {
		m.eff.HistoryGrew, m.eff.DeadlineMoved = true, m.eff.DeadlineMoved || h.spool.Len() == 0
		if m.eff.TellStored {
			m.eff.Stored = append(m.eff.Stored, Lost{Client: h.session.client, Message: message})
		}
	}
	m.appendToHistory(h, &spool.Record{Message: message, At: m.now.Clock, WallUs: m.now.WallUs})
	h.noteInflow(message, m.now.Clock)
	h.state.Stored++
	h.state.LastWallUs = m.now.WallUs
}

// appendToHistory adds a record. Retention removes whole parts, so each has at most an eighth of the limits.
func (m *machine) appendToHistory(h *history, r *spool.Record) {
	d := h.state.Definition
	if at, isOpen := h.spool.OpenSince(); isOpen && d.MaxAgeMs > 0 && r.At-at > d.MaxAgeMs/8 {
		h.spool.Seal()
	}
	partBytes := m.partBytesOf(h)
	if h.spool.Append(r, min(m.queues.SpoolSizes().BlockBytes, partBytes)); h.spool.OpenBytes() >= partBytes {
		h.spool.Seal()
		m.notifyDiskUse()
	}
}

func (m *machine) partBytesOf(h *history) uint64 {
	return min(cmp.Or(m.limits.PartBytes, backlog.DefaultPartBytes), h.state.Definition.MaxBytes/8, m.historyPartBytes())
}

// interruptHistories must be called if the state may lack records that readers have got.
func (m *machine) interruptHistories() {
	for _, h := range m.histories.list {
		m.touch(h.session)
		h.state.ResumeAt = max(h.state.ResumeAt, h.spool.End(), 1)
		m.noteInterruption(h)
	}
}

// restoreHistory gives s its history, if state is not nil. The spools are restored before.
func (m *machine) restoreHistory(s *session, state *shoalpb.HistoryState) error {
	if state == nil {
		return nil
	}
	records := m.spools.Find(state.Spool)
	if records == nil || state.Definition == nil {
		return fmt.Errorf("the history lacks its definition or spool %d: %w", state.Spool, statefile.ErrCorrupt)
	}
	m.addHistory(s, state, records)
	return nil
}

// loadHistory adds a history of a backup, without its records. It replaces the empty one that a node has declared.
func (m *machine) loadHistory(c *shoalpb.LoadHistory) {
	state := proto.CloneOf(c.State)
	if h := m.findHistory(state.Definition.Name); h != nil && h.state.Id == state.Id {
		return
	} else if h != nil {
		if declared := h.state.Declared; c.KeepsDeclared && declared != nil && !proto.Equal(declared, state.Declared) {
			state.Definition, state.Declared = names.Union(h.state.Definition, state.Definition), declared
		}
		m.removeHistory(h)
	}
	state.ResumeAt = max(state.ResumeAt, 1)
	h := m.createHistory(state)
	h.spool.SkipTo(state.RemovedEnd) // or a new reader would begin before that, and count the removed records as missed
	m.defineHistory(h, c.State.Definition, state.Definition)
	m.noteInterruption(h)
	if m.rules.RefusesWholeMessages { // a pin that is new would leave out the older half. The leader moves this one to the readers
		h.pin.row = &shoalpb.HistoryPin{Name: state.Definition.Name, Id: state.Id}
	}
}

// loadHistoryRecords appends the records that continue a loaded history. They keep their offsets.
func (m *machine) loadHistoryRecords(h *history, c *shoalpb.LoadTail) {
	have, offset := uint64(h.spool.Len()), c.Offset
	if h.state.ResumeAt == 0 || c.First > have {
		return
	}
	for i, r := range c.Records {
		if c.First+uint64(i) >= have {
			h.spool.SkipTo(offset)
			h.spool.SkipErased(uint64(r.Skipped))
			m.appendToHistory(h, &spool.Record{Message: r.Message, At: m.now.Clock, WallUs: r.WallUs})
		}
		offset += uint64(r.Skipped) + 1
	}
}

// emptyHistories counts the histories without records.
func (m *machine) emptyHistories() (n int) {
	for _, h := range m.histories.list {
		n += boolToInt(h.spool.Len() == 0)
	}
	return n
}

// Histories returns the history with a name, or all if name is empty. Only what the state knows is set.
func (m *machine) Histories(name string) (list []*shoalpb.HistoryInfo) {
	for _, h := range m.histories.list {
		if name != "" && name != h.state.Definition.Name {
			continue
		}
		i := &shoalpb.HistoryInfo{
			State: proto.CloneOf(h.state), First: h.spool.Cursor(), End: h.spool.End(), Messages: uint64(h.spool.Len()), Bytes: h.spool.Bytes(), Group: m.cfg.Group,
		}
		if h.spool.Len() > 0 {
			i.FirstWallUs = h.spool.Front().MinWallUs
		}
		if m.sessions.loading != nil && h.state.ResumeAt != 0 { // any of its records may be yet to come
			i.State.Interruptions = []*shoalpb.HistoryPeriod{{UntilUs: m.now.WallUs}}
		}
		list = append(list, i)
	}
	return list
}

// HistoryStep is where a reader of a history goes on.
type HistoryStep struct {
	// Cursor is that of the reader, moved past what it cannot or need not read.
	Cursor *shoalpb.HistoryCursor
	// Part has the next records, and is empty at the end. Block has the first of them, unless they are only in the
	// file of Spool.
	Spool uint64
	Part  spool.Part
	Block spool.Block
}

// SeekHistory returns the next step of a reader. ok is false if there is no such history.
func (m *machine) SeekHistory(from *shoalpb.HistoryCursor) (step HistoryStep, ok bool) {
	h := m.findHistory(from.Name)
	if h == nil {
		return step, false
	}
	c, state := proto.CloneOf(from), h.state
	if c.Id != state.Id { // it has read nothing yet, or a history that was removed
		c.Id, c.Offset = state.Id, state.RemovedEnd
	}
	end := h.spool.End()
	if c.End != nil {
		end = min(*c.End, end)
		c.End = &end
	}
	if removed := min(state.RemovedEnd, end); c.Offset < removed {
		if c.SinceUs <= state.RemovedWallUs {
			c.Missed += min(names.Count(state, c.Offset, removed), state.Stored-state.Erased-uint64(h.spool.Len()))
		}
		c.Offset = removed
	}
	step = HistoryStep{Cursor: c, Spool: h.spool.ID()}
	part, found := h.spool.Next(c.Offset, func(p *spool.Part) bool {
		return p.MaxWallUs >= c.SinceUs && (c.UntilUs == 0 || p.MinWallUs < c.UntilUs)
	})
	if !found || max(c.Offset, part.From) >= end {
		c.Offset = max(c.Offset, end)
		return step, true
	}
	c.Offset, step.Part = max(c.Offset, part.From), part
	step.Block, _ = h.spool.Block(c.Offset)
	return step, true
}
