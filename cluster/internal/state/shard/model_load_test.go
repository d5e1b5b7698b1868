package shard

import (
	"fmt"
	"strings"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/quota"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// modelLoading says how far a backup is loaded. The messages that queues may refer to are in the
// queue of row, a session that no client can have: they count as queued.
type modelLoading struct {
	row    *modelSession
	backup string
	source uint32
	due    uint64 // number of the last due message
}

// load applies a part of a backup.
func (m *model) load(c *shoalpb.Load) {
	if m.loading == nil && len(m.sessions) == 0 && c.Backup != m.loaded && isLoadStart(c) {
		row := &modelSession{client: loadingPrefix + c.Backup, subs: map[string]*shoalpb.Subscription{}}
		m.loading, m.sessions[row.client] = &modelLoading{row: row, backup: c.Backup}, row
	}
	l := m.loading
	if l == nil || l.backup != c.Backup {
		return
	}
	if c.Source > l.source {
		l.begin(c.Source)
	}
	if c.Source == l.source {
		m.loadSource(c)
	}
	if c.Source == 0 || c.Source == l.source || m.format < logformat.FormatFlow {
		m.loadRetained(c.Retained)
	}
	for _, w := range c.Wakes {
		if s := m.sessions[w.Client]; s != nil && s.durable && s.detached > m.clock {
			s.detached, s.will, s.willConn = m.clock, w.Will, 0
			if s.will != nil && min(s.will.DelayS, s.expiry) == 0 {
				m.makeDue(s)
			}
		}
	}
	for _, d := range c.Due {
		if d.Number > l.due {
			l.due = d.Number
			m.nextDue++
			m.due[m.nextDue] = &modelDue{
				message: d.Message, until: m.until(d.Message), pick: d.Pick,
			}
		}
	}
	switch {
	case c.End:
		delete(m.sessions, l.row.client)
		if m.loading = nil; c.Done {
			m.loaded = c.Backup
		}
	case c.Done && c.Source == l.source:
		l.begin(l.source + 1)
	}
}

// begin forgets the messages of all sources before this one.
func (l *modelLoading) begin(source uint32) { l.source, l.row.queue, l.row.seq = source, nil, 0 }

// loadSource loads messages, queues that refer to them, and the sessions of these queues.
func (m *model) loadSource(c *shoalpb.Load) {
	kept := m.loading.row
	for _, x := range c.Messages {
		if x.Number > kept.seq {
			kept.seq = x.Number
			kept.queue = append(kept.queue, &modelEntry{seq: x.Number, qos: 1, message: x.Message, until: m.until(x.Message)})
		}
	}
	for _, q := range c.Queues {
		s := m.sessions[q.Client]
		if s == nil {
			s = &modelSession{client: q.Client, partly: true, subs: map[string]*shoalpb.Subscription{}}
			m.sessions[q.Client] = s
		}
		for _, e := range queueEntries(q) {
			for _, k := range kept.queue {
				if s.partly && k.seq == e.number && e.seq > s.seq {
					s.seq = e.seq
					s.queue = append(s.queue, &modelEntry{
						seq: e.seq, qos: uint32(e.flag.QoS()), released: e.flag&queue.Released != 0, retain: e.flag&queue.Retain != 0,
						share: e.share, message: k.message, until: k.until,
					})
				}
			}
		}
	}
	for _, x := range c.Sessions {
		if s := m.sessions[x.Client]; s == nil || s.partly {
			m.loadSession(x, s)
		}
	}
}

// loadSession makes a session complete whose queue may be there.
func (m *model) loadSession(c *shoalpb.LoadSession, s *modelSession) {
	if s == nil {
		s = &modelSession{client: c.Client, subs: map[string]*shoalpb.Subscription{}}
		m.sessions[s.client] = s
	}
	s.hasUser = c.HasUser
	s.partly, s.durable, s.payer, s.expiry, s.limits = false, true, c.Payer, c.ExpiryS, c.Limits
	s.detached = m.clock + sleepMs
	s.seq = max(s.seq, c.NextSeq+skippedIdentifiers-1)
	s.sentHi, s.unseen = min(c.SentHi, s.seq), s.seq+1
	for _, sub := range c.Subscriptions {
		if sub.Qos == 2 && m.format >= logformat.FormatFlow {
			s.restored = s.unseen
		}
		s.subs[sub.Filter] = sub
		m.route(sub.Filter)
	}
	for _, x := range c.Received {
		s.exchanges = append(s.exchanges, &modelExchange{id: uint64(x.Id), hash: x.Hash, refused: x.Refused, waits: map[string]bool{}})
	}
	for _, f := range c.Replays {
		if s.subs[f] != nil {
			m.replay(s, &shoalpb.Subscription{Filter: f}, true, AllRegisters)
		}
	}
}

// loadRetained retains messages whose topics have none.
func (m *model) loadRetained(list []*shoalpb.LoadRetained) {
	for _, x := range list {
		if until := m.until(x.Message); m.retained[x.Message.Topic] == nil && len(x.Message.Payload) > 0 && until > m.clock {
			m.retained[x.Message.Topic] = &modelRetained{x.Message, until, quota.Key{User: x.Payer, Client: x.Client}}
		}
	}
}

// queued is an entry of a queue in a backup.
type queued struct {
	seq, number uint64
	flag        queue.Flag
	share       string
}

func queueEntries(q *shoalpb.LoadQueue) (list []queued) {
	err := queue.Decode(q.Queue, q.Shares, func(seq, number uint64, from *queue.Origin, flag queue.Flag) bool {
		list = append(list, queued{seq, number, flag, from.Text()})
		return true
	})
	if err != nil {
		panic(err)
	}
	return list
}

// loadingLines say how far a backup is loaded.
func (m *model) loadingLines() (lines []string) {
	if l := m.loading; l != nil {
		lines = append(lines, loadingText(l.backup, l.source, l.row.seq, l.due))
	}
	return append(lines, "loaded "+m.loaded)
}

func loadingText(backup string, source uint32, last, due uint64) string {
	return fmt.Sprintf("loading %s from %d, messages up to %d, due %d", backup, source, last, due)
}

// loadingLines is the same of a Machine.
func loadingLines(m *Machine) (lines []string) {
	if row := m.sessions.loading; row != nil {
		lines = append(lines, loadingText(strings.TrimPrefix(row.client, loadingPrefix), row.expiry, row.queue.NextSeq()-1, dropped(row)))
	}
	return append(lines, "loaded "+m.Loading().Loaded)
}
