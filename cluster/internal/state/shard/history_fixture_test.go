package shard

import (
	"encoding/binary"
	"math"
	"strconv"
	"strings"
	"testing"

	names "github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	"github.com/shoalmq/shoal/cluster/internal/state/spool"
	shoalpb "github.com/shoalmq/shoal/proto"
)

func (r memRows) isByTopic(id uint64) bool {
	row := &shoalpb.SpoolRow{}
	return statefile.Decode(r["shard.spools"][string(statefile.RowKey("", id))], row) == nil && row.ByTopic
}

// putPage keeps a page of a history under its first offset, behind its end. The other offsets have only the end.
func (r memRows) putPage(id, from, to uint64, data []byte) error {
	for offset := from; offset < to; offset, data = offset+1, nil {
		if err := r.Put(filesBucket, []byte(recordKey(id, offset)), append(binary.BigEndian.AppendUint64(nil, to), data...)); err != nil {
			return err
		}
	}
	return nil
}

// stepEntries returns the records of a step from its cursor on.
func (r memRows) stepEntries(t failer, step HistoryStep) (list []spool.Entry) {
	t.Helper()
	if step.Block.Data != nil {
		step.Block.Entries(step.Cursor.Offset, func(e spool.Entry) bool {
			list = append(list, e)
			return true
		})
		return list
	}
	list, _, err := spool.ReadByTopic(&step.Part, spool.Topics{}, func(from, to uint64) (pages []spool.Block, err error) {
		for ; from < to; from = pages[len(pages)-1].To {
			row := r[filesBucket][recordKey(step.Spool, from)]
			if row == nil {
				t.Fatal("neither memory nor a file has page", recordKey(step.Spool, from))
			}
			pages = append(pages, spool.Block{From: from, To: binary.BigEndian.Uint64(row), Data: row[8:]})
		}
		return pages, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return list[step.Cursor.Offset-step.Part.From:]
}

// historyPage returns what a leader would propose for a reader, or nil if its history does not exist. It selects no times.
func (r memRows) historyPage(t failer, m *Machine, client string, sub *shoalpb.Subscription, limit int) *shoalpb.Proposal {
	t.Helper()
	step, ok := m.Histories().NextOfReader(sub.History)
	if !ok {
		return nil
	}
	c := step.Cursor
	page := &shoalpb.HistoryPage{Client: client, Filter: sub.Filter, From: sub.History, Next: c}
	if step.Part.From == step.Part.To {
		page.Done = c.End != nil
		return &shoalpb.Proposal{HistoryPage: page}
	}
	for _, e := range r.stepEntries(t, step) {
		if len(page.Messages) == limit || c.End != nil && e.Offset >= *c.End {
			break
		}
		record, _, err := spool.Decode(e.Data)
		if err != nil {
			t.Fatal(err)
		}
		if c.Offset = e.Offset + 1; names.Selects(c, e.Topic) {
			record.Message.History = &shoalpb.HistoryOrigin{Name: c.Name, Id: c.Id, Offset: e.Offset}
			record.Message.ReceivedUs = record.WallUs
			page.Messages = append(page.Messages, record.Message)
		}
	}
	return &shoalpb.Proposal{HistoryPage: page}
}

func historyCommand(action shoalpb.HistoryCommand_Action, d *shoalpb.HistoryDefinition) *shoalpb.Command {
	return &shoalpb.Command{History: &shoalpb.HistoryCommand{Action: action, Definition: d}}
}

func definition(name string, maxAgeMs, maxBytes uint64, filters ...string) *shoalpb.HistoryDefinition {
	return &shoalpb.HistoryDefinition{Name: name, Filters: filters, MaxAgeMs: maxAgeMs, MaxBytes: maxBytes}
}

// readerOf returns a subscription to a history, from its oldest record.
func readerOf(name, filter string) *shoalpb.Subscription {
	return &shoalpb.Subscription{
		Filter: names.Topic(name) + "/earliest/" + filter, Qos: 2, RetainHandling: 2, History: &shoalpb.HistoryCursor{Name: name, Filters: []string{filter}},
	}
}

// historyFixture is a spillFixture with small parts and without tails.
type historyFixture struct{ *spillFixture }

func newHistoryFixture(t testing.TB, list ...*shoalpb.HistoryDefinition) historyFixture {
	f := historyFixture{newSpillFixture(t, Limits{BlockBytes: 40, PartBytes: 100}, 1<<30)}
	for _, d := range list {
		if a := f.do(historyCommand(shoalpb.HistoryCommand_ACTION_ADD, d)); a.GetSubscribe() == nil {
			t.Fatal("no history is added:", a)
		}
	}
	return f
}

func (f historyFixture) info(name string) *shoalpb.HistoryInfo {
	return f.m.Histories().Describe(name)[0]
}

func (f historyFixture) connect(client string, limits *shoalpb.QueueLimits) scriptConn {
	open := &shoalpb.Open{Client: client, ExpiryS: neverExpires, Window: 3, Limits: limits}
	return scriptConn{client: client, conn: f.do(&shoalpb.Command{Open: open}).Open.Conn}
}

func (f historyFixture) leave(c scriptConn) {
	f.do(&shoalpb.Command{Close: &shoalpb.Close{Client: c.client, Conn: c.conn, Drained: true}})
}

func (f historyFixture) follow(c scriptConn, list ...*shoalpb.Subscription) *shoalpb.Answer {
	return f.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{Client: c.client, Conn: c.conn, Subscriptions: list}})
}

// take acknowledges up to limit queued messages, and returns their numbers.
func (f historyFixture) take(c scriptConn, limit int) (numbers []int) {
	list, _ := f.rows.entries(f.t, f.m, c, 0, limit, f.m.Clock())
	ack := &shoalpb.Ack{Client: c.client, Conn: c.conn}
	for _, d := range list {
		n, _ := strconv.Atoi(strings.TrimSpace(string(d.Message.Payload)))
		numbers, ack.Seqs = append(numbers, n), append(ack.Seqs, d.Seq)
	}
	f.do(&shoalpb.Command{Ack: ack})
	return numbers
}

// replay returns the numbers of the messages that the first reader of a client gets until it is at the end.
func (f historyFixture) replay(c scriptConn) (numbers []int) {
	for {
		p := f.rows.historyPage(f.t, f.m, c.client, f.m.Readers(c.client)[0].Subscription, math.MaxInt)
		f.propose(p)
		got := f.take(c, math.MaxInt)
		if numbers = append(numbers, got...); len(got) == 0 && p.HistoryPage.From.Offset == p.HistoryPage.Next.Offset {
			return numbers
		}
	}
}
