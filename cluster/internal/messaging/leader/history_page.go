package leader

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sort"
	"time"

	"github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/internal/state/spool"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
	"github.com/shoalmq/shoal/storage"
)

const (
	// A page of a history has at most historyPageMessages and historyPageBytes, whatever the request says.
	historyPageMessages = 4096
	historyPageBytes    = 1 << 20
	// historyScanBytes are read for one page, which takes some tens of milliseconds. Opening a file counts as
	// historyStepBytes.
	historyScanBytes = 16 << 20
	historyStepBytes = 32 << 10

	// followTime is how long a request waits for new messages. It is well below peers.AskTimeout.
	followTime = time.Second
	// FollowPause is the shortest time between two looks of a reader that is at the end. So its cost does not grow
	// with the number of log entries.
	FollowPause = 20 * time.Millisecond
)

// readHistory answers with a page, or with nil if another node has to be asked. Committed records never change, so a
// deposed leader may serve a reader that follows a history which it has. It would end a range too early.
func (l *Lead) readHistory(ctx context.Context, req *shoalpb.HistoryRequest, files *historyFiles) *shoalpb.HistoryReply {
	p := &historyPage{shard: l.shard, files: files, req: req, reply: &shoalpb.HistoryReply{Next: req.Cursor}}
	isEndless := req.Follow && req.Cursor.End == nil
	if step, ok := p.seek(); (!ok || !isEndless || step.Cursor.Id != req.Cursor.Id) && !l.confirmHistory(ctx, req.Cursor.Name) {
		return nil
	}
	timeout := time.NewTimer(followTime)
	defer timeout.Stop()
	for {
		grew := l.historyGrew.Next()
		if err := p.read(ctx); err != nil && len(p.reply.Messages) == 0 {
			return &shoalpb.HistoryReply{Error: err.Error()}
		}
		if !req.Follow || !p.reply.AtEnd || len(p.reply.Messages) > 0 || p.reply.Next.End != nil {
			return p.reply
		}
		if p.scanned > 0 {
			task.Pause(ctx, FollowPause)
		}
		select {
		case <-grew:
		case <-timeout.C:
			return p.reply
		case <-l.shard.tasks.Context().Done():
			return nil
		case <-ctx.Done():
			return nil
		}
	}
}

// historyPage collects one page. One goroutine owns it.
type historyPage struct {
	shard *ledShard
	files *historyFiles
	req   *shoalpb.HistoryRequest
	reply *shoalpb.HistoryReply

	now            uint64 // the shard's clock
	scanned, found int    // bytes
	decoder        spool.Decoder
}

func (p *historyPage) seek() (step shard.HistoryStep, ok bool) {
	p.shard.replica.Read(func(m *Machine) {
		p.now = max(p.shard.replica.Clock().Now(), m.Clock())
		if p.req.Subscribed {
			step, ok = m.Histories().NextOfReader(p.reply.Next)
		} else {
			step, ok = m.Histories().Next(p.reply.Next)
		}
	})
	return step, ok
}

func (p *historyPage) isFull() bool {
	return len(p.reply.Messages) >= int(min(p.req.Limit, historyPageMessages)) || p.found >= int(min(p.req.Bytes, historyPageBytes))
}

// read goes on until the page is full, its budget is spent, or the history ends.
func (p *historyPage) read(ctx context.Context) error {
	for p.reply.AtEnd = false; !p.isFull() && p.scanned < historyScanBytes; {
		step, ok := p.seek()
		// A page has one history, and what a reader has missed lies before it: its shard may take only the beginning.
		if c := p.reply.Next; len(p.reply.Messages) > 0 && (!ok || step.Cursor.Id != c.Id || step.Cursor.Missed != c.Missed) {
			return nil
		}
		if p.reply.Next = step.Cursor; !ok {
			return nil
		}
		if p.reply.AtEnd = step.Part.From == step.Part.To; p.reply.AtEnd {
			return nil
		}
		if err := p.readStep(ctx, &step); err != nil {
			return err
		}
	}
	return nil
}

// readStep reads from one block in memory or one file, and moves the cursor.
func (p *historyPage) readStep(ctx context.Context, step *shard.HistoryStep) error {
	c, complete := step.Cursor, true
	visit := func(e spool.Entry) bool {
		if complete = !p.isFull() && (c.End == nil || e.Offset < *c.End); complete {
			p.add(c, e)
		} else {
			c.Offset = e.Offset
		}
		return complete
	}
	end := step.Block.To
	if step.Block.Data != nil {
		p.scanned += len(step.Block.Data)
		step.Block.Entries(c.Offset, visit)
	} else {
		entries, bytes, err := p.files.read(ctx, p.shard.replica, step.Spool, &step.Part, spool.TopicsOf(c.Filters))
		if p.scanned, end = p.scanned+bytes+historyStepBytes, step.Part.To; err != nil {
			return p.handleBadFile(step, err)
		}
		for _, e := range entries[sort.Search(len(entries), func(i int) bool { return entries[i].Offset >= c.Offset }):] {
			if !visit(e) {
				break
			}
		}
	}
	if complete {
		c.Offset = end
	}
	return nil
}

// handleBadFile skips and counts the records that no replica has. For a file that may be repaired, it returns an error.
func (p *historyPage) handleBadFile(step *shard.HistoryStep, err error) error {
	switch c := step.Cursor; {
	case errors.Is(err, storage.ErrNoBlock): // retention has just removed it, or an erase has replaced it
		return nil
	case !errors.Is(err, storage.ErrBadPart):
		return err
	case len(p.reply.Messages) == 0 && IsLost(p.shard.replica.Replica, step.Spool, c.Offset):
		c.Offset, c.Missed = step.Part.To, c.Missed+min(step.Part.To-c.Offset, step.Part.Len())
		return nil
	}
	return fmt.Errorf(`a file is not repaired yet, see "shoal health": %w`, err)
}

// add adds a record to the page if c selects it.
func (p *historyPage) add(c *shoalpb.HistoryCursor, e spool.Entry) {
	if e.WallUs < c.SinceUs || c.UntilUs != 0 && e.WallUs >= c.UntilUs {
		return
	}
	if c.End == nil { // from here on it follows the offsets, even if a leader's clock is behind
		c.SinceUs = 0
	}
	if !history.Selects(c, e.Topic) {
		return
	}
	r, _, err := p.decoder.Decode(e.Data)
	if err != nil || p.req.WithoutExpired && r.Until() <= p.now || p.req.WithoutPublisher != "" && r.Message.Publisher == p.req.WithoutPublisher {
		return
	}
	m := shard.Remaining(r.Message, r.At, p.now)
	m.ReceivedUs, m.History = r.WallUs, &shoalpb.HistoryOrigin{Name: c.Name, Id: c.Id, Offset: e.Offset, Prefix: c.Prefix}
	p.reply.Messages, p.found = append(p.reply.Messages, m), p.found+MessageBytes(m)+len(c.Prefix)
}

// Follow reads the next page for a subscription to a history. A connector also gets expired messages. If the history
// does not exist, the page comes after a while, and the cursor stays.
func (l *Leads) Follow(ctx context.Context, client string, r shard.Reader) (*shoalpb.HistoryReply, error) {
	req := pageRequest(client, r)
	req.Follow = true
	reply, err := l.AskHistory(ctx, req)
	if err == nil && reply.Next == nil {
		task.Pause(ctx, followTime)
		reply.Next = req.Cursor
	}
	for _, m := range reply.GetMessages() {
		m.History.Allowed, m.History.Replayed = allows(r.Subscription.ReceiveRules, m.Topic), r.IsReplay
	}
	return reply, err
}

// allows reports whether rules are known to allow a topic.
func allows(rules []*shoalpb.ReceiveRule, name string) bool {
	for _, r := range rules {
		if r.Filter == "" || topic.MatchOne(r.Filter, name) {
			return r.Allow
		}
	}
	return false
}

func pageRequest(client string, r shard.Reader) *shoalpb.HistoryRequest {
	c := r.Subscription.History
	req := &shoalpb.HistoryRequest{
		Name: c.Name, Cursor: c, Limit: uint32(r.Messages), Bytes: uint32(min(r.Bytes, math.MaxInt32)), WithoutExpired: !r.IsConnector, Subscribed: true,
	}
	if r.Subscription.NoLocal {
		req.WithoutPublisher = client
	}
	return req
}
