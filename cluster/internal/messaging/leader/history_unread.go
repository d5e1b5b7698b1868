package leader

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/quota"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file treats what a persistent reader has not read of a history as a queue: it has a length, a forecast, and losses
// that are counted when they happen.
//
// A history's manifest knows no topics. So the cursor of a reader that does not read is moved to the next message that
// it selects. Then it has a length, and can be overtaken, only if at least one message waits for it.

const (
	// unreadTimeout bounds each step of a measurement, because the forecast of all queues waits for it.
	unreadTimeout = 2 * time.Second
	// unreadPage bounds the cursors of one request: about a millisecond under the lock of the history's shard.
	unreadPage = 1024
	// One measurement moves at most maxAdvances cursors, and reads for advanceTime. The others follow later.
	maxAdvances = 256
	advanceTime = forecastInterval / 10
)

// historyDisk begins the name of the limit that the disks set for a history.
const historyDisk shoalpb.Limit = "the disk space"

// unreadPart is the measurement of one reader.
type unreadPart struct {
	reader shard.Reader
	unread *shoalpb.HistoryUnread
	// isAtMessage: the reader selects the record at its cursor.
	isAtMessage bool
	at          time.Time
	lag, age    trend
}

func (p *unreadPart) cursor() *shoalpb.HistoryCursor { return p.reader.Subscription.History }

// unreadParts has the readers that are behind. It is immutable once it is in historyReaders.unread.
type unreadParts map[readerKey]unreadPart

func keyOfReader(r shard.Reader) readerKey { return readerKey{r.Client, r.Subscription.Filter} }

// measureUnread measures all readers of the shard, and commits their losses. Only runForecast calls it.
func (h *historyReaders) measureUnread(ctx context.Context) unreadParts {
	h.countAbandoned(ctx)
	before := *h.unread.Load()
	parts := h.survey(ctx, before)
	if found := h.advance(ctx, parts); len(found) > 0 {
		parts = h.survey(ctx, parts)
		for key, page := range found {
			p, isBehind := parts[key]
			switch {
			case !isBehind || !proto.Equal(p.cursor(), page.Next):
			case page.AtEnd: // what has come since then is probably not for it either
				delete(parts, key)
			default:
				p.isAtMessage = len(page.Messages) > 0
				parts[key] = p
			}
		}
	}
	for key, p := range parts {
		lag, age := float64(p.unread.LagBytes), float64(p.unread.AgeMs)
		if was, known := before[key]; !known {
			p.lag, p.age = trend{value: lag}, trend{value: age}
		} else if seconds := p.at.Sub(was.at).Seconds(); seconds > 0 {
			p.lag, p.age = was.lag.next(lag, seconds), was.age.next(age, seconds)
		}
		parts[key] = p
	}
	h.unread.Store(&parts)
	return parts
}

// survey asks the leaders of histories about the readers that may be behind. If one does not answer, before stays in force.
func (h *historyReaders) survey(parent context.Context, before unreadParts) unreadParts {
	parts, pages := unreadParts{}, h.readerPages()
	if len(pages) == 0 {
		return parts
	}
	ctx, cancel := context.WithTimeout(parent, unreadTimeout)
	defer cancel()
	replies := make([]*shoalpb.HistoryReply, len(pages))
	_ = task.Parallel(len(pages), func(i int) (err error) {
		req := &shoalpb.HistoryRequest{Name: pages[i][0].Subscription.History.Name}
		for _, r := range pages[i] {
			c := r.Subscription.History
			req.UnreadOf = append(req.UnreadOf, &shoalpb.HistoryCursor{Name: c.Name, Id: c.Id, Offset: c.Offset, SinceUs: c.SinceUs, UntilUs: c.UntilUs, End: c.End})
		}
		replies[i], err = h.leads.AskHistory(ctx, req)
		return err
	})
	now := time.Now()
	for i, page := range pages {
		for n, r := range page {
			was, known := before[keyOfReader(r)]
			if list := replies[i].GetUnread(); n < len(list) && (list[n].Messages > 0 || list[n].Outdated) {
				isAtMessage := was.isAtMessage && was.cursor() == r.Subscription.History // cursors are immutable
				parts[keyOfReader(r)] = unreadPart{reader: r, unread: list[n], isAtMessage: isAtMessage, at: now}
			} else if replies[i] == nil && known {
				parts[keyOfReader(r)] = was
			}
		}
	}
	return parts
}

// readerPages returns the readers that may be behind. Those of a page read the same history.
func (h *historyReaders) readerPages() (pages [][]shard.Reader) {
	var all []shard.Reader
	h.shard.replica.Read(func(m *Machine) {
		if m.Loading().Backup == "" { // the history may not be loaded yet, and one of its name would reset the cursor
			all = m.AllReaders(max(h.shard.replica.Clock().Now(), m.Clock()))
		}
	})
	byName := map[string][]shard.Reader{}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, r := range all {
		if _, atEnd := h.atEnd[keyOfReader(r)]; !atEnd {
			byName[r.Subscription.History.Name] = append(byName[r.Subscription.History.Name], r)
		}
	}
	for _, list := range byName {
		pages = slices.AppendSeq(pages, slices.Chunk(list, unreadPage))
	}
	return pages
}

// advance moves cursors to the next message that their readers select, which counts what they have missed. It returns
// what it has found, with Next at that message. The shard takes a page only at its cursor, so no loss counts twice.
func (h *historyReaders) advance(parent context.Context, parts unreadParts) map[readerKey]*shoalpb.HistoryReply {
	due := slices.DeleteFunc(slices.Collect(maps.Values(parts)), func(p unreadPart) bool { return p.isAtMessage && !p.unread.Outdated })
	if len(due) == 0 {
		return nil
	}
	urgency := func(p unreadPart) uint64 {
		if p.unread.Outdated {
			return shoalpb.NoLimit
		}
		return p.unread.Messages
	}
	slices.SortFunc(due, func(a, b unreadPart) int { return cmp.Compare(urgency(b), urgency(a)) })
	found, began := map[readerKey]*shoalpb.HistoryReply{}, time.Now()
	var pages []*shoalpb.HistoryPage
	for i := 0; i < min(len(due), maxAdvances) && time.Since(began) < advanceTime; i++ {
		r := due[i].reader
		if reply := h.findMessage(parent, r); reply != nil {
			if found[keyOfReader(r)] = reply; !proto.Equal(reply.Next, due[i].cursor()) {
				pages = append(pages, &shoalpb.HistoryPage{Client: r.Client, Filter: r.Subscription.Filter, From: due[i].cursor(), Next: reply.Next})
			}
		}
	}
	ctx, cancel := context.WithTimeout(parent, unreadTimeout)
	defer cancel()
	_ = task.Parallel(len(pages), func(i int) error { // the next measurement repeats what fails
		p := pages[i]
		err := h.shard.commit(ctx, &shoalpb.Proposal{HistoryPage: p})
		if err == nil {
			noteOvertaken(h.shard.config.Events, p.Client, p.Filter, p.Next.Missed-p.From.Missed)
		}
		return err
	})
	return found
}

// findMessage returns a page with at most one message and with Next before it, or nil if there is no answer.
func (h *historyReaders) findMessage(parent context.Context, r shard.Reader) *shoalpb.HistoryReply {
	ctx, cancel := context.WithTimeout(parent, unreadTimeout)
	defer cancel()
	r.Messages, r.Bytes = 1, 1
	reply, err := h.leads.AskHistory(ctx, pageRequest(r.Client, r))
	if err != nil || reply.Next == nil {
		return nil
	}
	if len(reply.Messages) > 0 {
		reply.Next.Offset, reply.AtEnd = reply.Messages[0].History.Offset, false
		reply.Messages[0] = nil // many replies are kept at once
	}
	return reply
}

// addUnread sets i.Unread, and returns the length of the queue with it.
func (h *historyReaders) addUnread(m *Machine, i *shoalpb.SessionInfo) uint64 {
	parts := *h.unread.Load()
	m.Cursors(i.Client, func(filter string, c *shoalpb.HistoryCursor) {
		p, known := parts[readerKey{i.Client, filter}]
		if !known || c.Id != p.cursor().Id {
			return
		}
		if left := quota.Free(p.unread.Messages, quota.Free(c.Offset, p.cursor().Offset)); left > 0 { // it may have read on
			u := cmp.Or(i.Unread, &shoalpb.HistoryUnread{})
			u.Messages, u.AgeMs = u.Messages+left, max(u.AgeMs, p.unread.AgeMs)
			u.Bytes += uint64(float64(p.unread.Bytes) * float64(left) / float64(p.unread.Messages))
			i.Unread = u
		}
	})
	return i.Queued + i.Unread.GetMessages()
}

// furthestBehind returns the reader that needs most of a history, if any needs some.
func (h *historyReaders) furthestBehind(name string) (one []*shoalpb.HistoryUnread) {
	for key, p := range *h.unread.Load() {
		if p.cursor().Name == name && p.unread.Messages > 0 && (one == nil || p.unread.LagBytes > one[0].LagBytes) {
			one = []*shoalpb.HistoryUnread{proto.CloneOf(p.unread)}
			one[0].Client = key.client
		}
	}
	return one
}

// forecasts returns when the reader will be overtaken, and the earliest such time that needs action. Either may be zero.
func (p *unreadPart) forecasts() (first, urgent session.QueueForecast) {
	u, client, of := p.unread, p.reader.Client, shoalpb.Limit(" of history "+p.cursor().Name)
	limit := "max-bytes" + of
	if u.ByDisk {
		limit = historyDisk + of
	}
	if first = p.lag.forecast(client, limit, float64(quota.Free(u.MaxBytes, u.KeptBytes)), first); isUrgent(first) || p.reader.Pins && u.ByDisk && first.Left < stopHorizon {
		urgent = first
	}
	if u.MaxAgeMs == 0 {
		return first, urgent
	}
	// A short max-age is always near, and devices may sleep for a good part of it.
	byAge := p.age.forecast(client, "max-age"+of, float64(u.AgeLeftMs), session.QueueForecast{})
	if byAge.Left < min(time.Duration(u.MaxAgeMs/4)*time.Millisecond, diskOutlookHorizon) {
		urgent = earlier(urgent, byAge)
	}
	return earlier(first, byAge), urgent
}

// addUnread adds the readers of histories to the forecast of queues.
func (f *forecast) addUnread(parts unreadParts, queues []shard.QueueLevel) {
	if len(parts) == 0 {
		return
	}
	lengths, urgents := map[string]int{}, map[string]session.QueueForecast{}
	for key, p := range parts {
		if p.unread.Messages > 0 {
			first, urgent := p.forecasts()
			if f.noteLeft(key.client, first.Left); p.reader.Pins {
				f.autoAway[key.client] = time.Duration(p.reader.AwayMs) * time.Millisecond
			}
			lengths[key.client], urgents[key.client] = lengths[key.client]+int(p.unread.Messages), earlier(urgents[key.client], urgent)
		}
	}
	for _, q := range queues {
		if lengths[q.Client] > 0 {
			lengths[q.Client] += q.Messages
		}
	}
	for _, client := range slices.Sorted(maps.Keys(lengths)) {
		if lengths[client] > f.Longest.Messages {
			f.Longest = shard.QueueLevel{Client: client, Messages: lengths[client], MaxMessages: shoalpb.NoLimit}
		}
		if q := urgents[client]; q.Left > 0 {
			f.first = earlier(f.first, q)
			addForecast(&f.Filling, q)
		}
	}
	f.LongestLeft = f.fullIn[f.Longest.Client]
}
