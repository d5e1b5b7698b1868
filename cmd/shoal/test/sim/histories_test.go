package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file is about the histories in which a cluster keeps messages (docs/history.md), not about the record of a run.

const (
	inHistory  = "a history has what was acknowledged"
	replayRule = "a replay has each message once, in order"
)

// historyRun is the histories of one cluster. All have their own random source, so the other choices of a seed stay.
type historyRun struct {
	rand *rand.Rand
	// whole loses nothing. short has limits that overtake its readers.
	whole, short *shoalpb.HistoryDefinition
	areBackedUp  bool // with all their messages
	lateBy       time.Duration

	readers  []*historyReader
	operator sync.WaitGroup
	queries  []historyQuery // the operator owns them while it runs
	stored   []record       // of whole, once it has settled
}

// record is a message in a history. A reader notes when it came.
type record struct {
	*servertest.Message
	offset uint64
	at     time.Time
}

// historyQuery is the answer to a query that was sent at began.
type historyQuery struct {
	filter string
	began  time.Time
	got    []record
}

func newHistoryRun(seed uint64) *historyRun {
	r := rand.New(rand.NewPCG(seed, 2<<32))
	h := &historyRun{rand: r, areBackedUp: !oneIn(r, 4), lateBy: time.Minute}
	suffix := fmt.Sprint("-", r.IntN(1000)) // the name decides the shard
	h.whole = &shoalpb.HistoryDefinition{Name: "whole" + suffix, Filters: []string{"burst", "t/#", "t/+/+"}, MaxBytes: 1 << 30}
	h.short = &shoalpb.HistoryDefinition{Name: "short" + suffix, Filters: []string{"t/#"}, MaxBytes: pick[uint64](r, 4<<10, 16<<10)}
	if oneIn(r, 2) {
		h.short.MaxAgeMs, h.short.MaxBytes = pick[uint64](r, 2000, 10_000), 1<<30
	}
	return h
}

// beginHistories must come before the first message, so that the readers of the short history begin at offset 0.
func (l *load) beginHistories() {
	w, h := l.w, l.w.histories
	if h == nil {
		return
	}
	r := h.rand
	for _, d := range []*shoalpb.HistoryDefinition{h.whole, h.short} {
		err := w.command(r, "add the history "+d.Name, func(ctx context.Context, p *process) error { // the API has higher minimums
			return p.Node().ChangeHistory(ctx, &shoalpb.HistoryCommand{Action: shoalpb.HistoryCommand_ACTION_ADD, Definition: d})
		})
		if err != nil {
			w.Violate(available, "", "without faults, a history cannot be added: %v", err)
			return
		}
	}
	// watchLosses expects this prefix in the names of clients that lose messages.
	l.addHistoryReader(h.short, "#", servertest.Role{Name: "limited-past", Version: packet.V5})
	l.addHistoryReader(h.short, "#", servertest.Role{Name: "limited-absent", Version: packet.V5, Absent: true})
	if err := until(time.Minute, l.AllSubscribed); err != nil {
		w.Violate(available, "", "without faults, %v", err)
	}
	late := func() time.Duration { return between(r, 0, h.lateBy) }
	l.addHistoryReader(h.whole, "t/#", servertest.Role{Name: "late", Version: packet.V5, After: late(), ReceiveMaximum: pick[uint16](r, 0, 7)})
	l.addHistoryReader(h.whole, pick(r, "#", "t/kept/#", limitedTopic), servertest.Role{Name: "late3", Version: packet.V311, After: late()})
	l.addHistoryReader(h.whole, pick(r, "+/will/+", limitedTopic), servertest.Role{Name: "lateclean", Version: packet.V5, After: late(), Clean: true})

	forOperator := fork(r)
	h.operator.Add(1)
	l.running.Go(func() {
		defer h.operator.Done()
		for n := 0; worldtest.Pause(l.ctx, between(forOperator, 0, 10*time.Second)) && !l.IsEnding(); n++ {
			w.sampleHistory(forOperator)
			(&probe{w, l.ctx, forOperator, fmt.Sprint("brief", n)}).briefHistory()
		}
	})
}

// readHistory runs a query at any node. missed is what it says that it has skipped.
func (w *world) readHistory(r *rand.Rand, name string, filters ...string) (items []histories.Message, missed uint64, err error) {
	limit := pick(r, 50, 1000)
	err = w.command(r, fmt.Sprint("read the history ", name, filters), func(ctx context.Context, p *process) error {
		for q := (histories.Query{Name: name, Filters: filters}); ; {
			page, err := p.Histories().Messages(ctx, q, limit)
			items, missed = append(items, page.Items...), missed+page.Missed
			if q.Cursor = page.Next; err != nil || q.Cursor == "" {
				return err
			}
		}
	})
	return items, missed, err
}

// recordsOf leaves out what nobody has published, which is a violation.
func recordsOf(l *servertest.Ledger, items []histories.Message) (list []record) {
	for _, x := range items {
		if m := l.Find("a query", &packet.Publish{Topic: []byte(x.Topic), Payload: []byte(x.Payload)}); m != nil {
			list = append(list, record{Message: m, offset: x.Offset})
		}
	}
	return list
}

func matching(list []record, filter string) []record {
	return slices.DeleteFunc(slices.Clone(list), func(x record) bool { return !topic.MatchOne(filter, x.Topic) })
}

// sampleHistory keeps the answer to a query, which can be judged only in the end.
func (w *world) sampleHistory(r *rand.Rand) {
	h, q := w.histories, historyQuery{filter: pick(r, "t/kept/#", limitedTopic), began: time.Now()}
	if items, _, err := w.readHistory(r, h.whole.Name, q.filter); err == nil {
		q.got = recordsOf(w.ledger, items)
		h.queries = append(h.queries, q)
		w.Count("queries")
	}
}

// briefHistory adds a history, and publishes at any node as soon as that is done. The history has to have the message.
func (p *probe) briefHistory() {
	m := &packet.Publish{Topic: []byte("probe/" + p.name), QoS: pick(p.rand, packet.QoS1, packet.QoS2), Payload: []byte(p.name)}
	c := p.visit(p.anyReady(), p.name)
	if c == nil {
		return
	}
	defer c.Disconnect()
	err := p.command(p.rand, "add the history "+p.name, func(ctx context.Context, at *process) error {
		_, err := at.Histories().Add(ctx, histories.Definition{Name: p.name, Topics: []string{string(m.Topic)}})
		return err
	})
	if c.doomed = true; err == nil && c.Publish(p.ctx, m) { // nobody has watched the connection meanwhile
		items, _, err := p.readHistory(p.rand, p.name)
		if errors.As(err, new(histories.NotFound)) || err == nil && (len(items) != 1 || items[0].Payload != p.name) {
			p.Violate(inHistory, p.name, "the new history %s has %v instead of its one message (%v)", p.name, items, err)
		} else if err == nil {
			p.Count("brief histories")
		}
	}
	_ = p.removeHistory(p.rand, p.name) // settleHistories removes what is left
}

func (w *world) removeHistory(r *rand.Rand, name string) error {
	return w.command(r, "remove the history "+name, func(ctx context.Context, p *process) error {
		_, err := p.Histories().Remove(ctx, histories.Removal{Name: name, Force: true})
		return err
	})
}

// settleHistories checks the histories and their readers after the load. Then it removes them, so no file may stay.
func (w *world) settleHistories() {
	h := w.histories
	if h == nil {
		return
	}
	h.operator.Wait()
	if w.awaitInTurn([]lastCheck{
		{inHistory, w.checkWholeHistory}, {replayRule, w.checkReplays}, {accounts, w.checkOvertaken}, {healing, w.replicasAgree}, {healing, w.removeHistories},
	}) {
		w.Count("histories")
	}
}

// readWholeHistory sets historyRun.stored.
func (w *world) readWholeHistory() error {
	items, missed, err := w.readHistory(w.histories.rand, w.histories.whole.Name)
	if w.histories.stored = recordsOf(w.ledger, items); err == nil && missed > 0 {
		err = fmt.Errorf("a query misses %d messages", missed)
	}
	return err
}

func (w *world) checkWholeHistory() error {
	if err := w.readWholeHistory(); err != nil {
		return err
	}
	h := w.histories
	for i, x := range h.stored {
		if x.offset != uint64(i) {
			return fmt.Errorf("message %d of the history has the offset %d", i, x.offset)
		}
	}
	for _, filter := range []string{"t/#", "burst"} {
		var payloads []string
		for _, x := range matching(h.stored, filter) {
			payloads = append(payloads, string(x.Payload()))
		}
		if err := w.ledger.CheckStoredIn("the history", filter, payloads); err != nil {
			return err
		}
	}
	for _, q := range h.queries {
		want := matching(h.stored, q.filter)
		if err := errors.Join(isBeginning(q.got, want, true), lacksAcknowledged(w.ledger.CompletedSince, q.got, want, q.began)); err != nil {
			return fmt.Errorf("the query of %s at %s %w", q.filter, w.Clock(q.began), err)
		}
	}
	return nil
}

// isBeginning returns an error unless all begins with got.
func isBeginning(got, all []record, withOffsets bool) error {
	for i, x := range got {
		if i >= len(all) {
			return fmt.Errorf("has %s behind the end of the history", x)
		}
		if x.Message != all[i].Message || withOffsets && x.offset != all[i].offset {
			return fmt.Errorf("has %s with the offset %d, where the history has %s with %d", x, x.offset, all[i], all[i].offset)
		}
	}
	return nil
}

// lacksAcknowledged returns an error if got lacks a message of all that was acknowledged before a time.
func lacksAcknowledged(since func(*servertest.Message) time.Time, got, all []record, before time.Time) error {
	has := map[*servertest.Message]bool{}
	for _, x := range got {
		has[x.Message] = true
	}
	for _, x := range all {
		if owed := since(x.Message); !has[x.Message] && !x.IsWill && !owed.IsZero() && owed.Before(before) {
			return fmt.Errorf("lacks %s", x)
		}
	}
	return nil
}

func (w *world) removeHistories() error {
	return w.command(w.histories.rand, "list the histories", func(ctx context.Context, p *process) error {
		page, err := p.Histories().List(ctx)
		if len(page.Missing) > 0 {
			err = fmt.Errorf("the list of histories lacks %v", page.Missing)
		}
		for _, x := range page.Items {
			err = errors.Join(err, w.removeHistory(w.histories.rand, x.Name))
		}
		return err
	})
}

// checkRestoredHistory checks that messages keep their offsets, that new ones get others, and that a reader goes on.
func (w *world) checkRestoredHistory(old *world, file *backupFile) {
	h := old.histories
	if h == nil {
		return
	}
	items, missed, err := w.readHistory(h.rand, h.whole.Name)
	got := recordsOf(old.ledger, items)
	former := slices.DeleteFunc(slices.Clone(got), func(x record) bool { return x.offset >= uint64(len(h.stored)) })
	switch {
	case err != nil:
	case missed > 0:
		err = fmt.Errorf("misses %d messages", missed)
	case h.areBackedUp:
		err = errors.Join(isBeginning(former, h.stored, true), lacksAcknowledged(old.ledger.OwedSince, got, h.stored, file.began))
	case len(former) > 0: // what a reader had not read
		err = isBeginning(former, h.stored[former[0].offset:], true)
	}
	if err != nil {
		w.Violate(backups, "", "after the restore, a query of the history: %v", err)
		return
	}
	owed := slices.DeleteFunc(slices.Clone(h.stored), func(x record) bool {
		since := old.ledger.OwedSince(x.Message)
		return x.IsWill || since.IsZero() || !since.Before(file.began)
	})
	for _, x := range h.readers {
		if x.history == h.whole && x.hasOffsets() && !x.client.Clean {
			x.checkRestored(w, slices.Concat(owed, got), file)
		}
	}
}
