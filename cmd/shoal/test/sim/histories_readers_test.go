package sim

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// historyReader is a client that replays a history from its earliest message, with QoS 2.
type historyReader struct {
	w       *world
	history *shoalpb.HistoryDefinition
	filter  string
	client  servertest.Client // only its Role

	mu sync.Mutex
	// sessions has what each has got. A transient one begins anew with each connection.
	sessions [][]record
	conn     *servertest.Conn
}

func (l *load) addHistoryReader(d *shoalpb.HistoryDefinition, filter string, role servertest.Role) {
	h := l.w.histories
	x := &historyReader{w: l.w, history: d, filter: filter, sessions: make([][]record, 1)}
	role.Name, role.Filter, role.QoS, role.Receive = fmt.Sprint(role.Name, "-", h.rand.IntN(1000)), x.prefix()+filter, packet.QoS2, x.receive
	x.client.Role = role
	h.readers = append(h.readers, x)
	l.Add(h.rand, role)
}

func (x *historyReader) prefix() string   { return history.Topic(x.history.Name) + "/earliest/" }
func (x *historyReader) hasOffsets() bool { return x.client.Version == packet.V5 }

// parse returns the record in a packet. It is a violation if there is none.
func (x *historyReader) parse(p *packet.Publish) (r record, ok bool) {
	name, hasPrefix := bytes.CutPrefix(p.Topic, []byte(x.prefix()))
	r = record{Message: x.w.ledger.Find(x.client.Name, &packet.Publish{Topic: name, Payload: p.Payload}), at: time.Now()}
	properties, err := packet.ParseForward(p.Forward)
	i := slices.IndexFunc(properties.UserProperties, func(u packet.UserProperty) bool { return u.Key == history.OffsetProperty })
	if i >= 0 {
		r.offset, err = strconv.ParseUint(properties.UserProperties[i].Value, 10, 64)
	}
	if !hasPrefix || p.QoS != packet.QoS2 || p.Retain || err != nil || i < 0 && x.hasOffsets() {
		x.w.Violate(servertest.Protocol, x.client.Name, "%s gets %s from a history, with %v", x.client.Name, servertest.Show(p), properties.UserProperties)
		return r, false
	}
	return r, r.Message != nil
}

// follows reports whether r may come after list. Otherwise it is a violation.
func (x *historyReader) follows(r record, list []record) bool {
	if n := len(list); n > 0 && x.hasOffsets() && r.offset <= list[n-1].offset {
		x.w.Violate(replayRule, x.client.Name, "%s gets %s with the offset %d after %d", x.client.Name, r, r.offset, list[n-1].offset)
		return false
	}
	return true
}

func (x *historyReader) receive(c *servertest.Conn, p *packet.Publish) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.client.Clean && c != x.conn {
		x.conn, x.sessions = c, append(x.sessions, nil)
	}
	got := &x.sessions[len(x.sessions)-1]
	if r, ok := x.parse(p); ok && x.follows(r, *got) {
		*got = append(*got, r)
		x.w.Count("replayed")
	}
}

// received returns what the sessions have got so far, and the last of them.
func (x *historyReader) received() (sessions [][]record, last []record) {
	x.mu.Lock()
	defer x.mu.Unlock()
	return slices.Clone(x.sessions), x.sessions[len(x.sessions)-1]
}

// checkReplays returns an error unless each reader of the whole history has exactly what a query has.
func (w *world) checkReplays() error {
	if err := w.readWholeHistory(); err != nil {
		return err
	}
	h := w.histories
	for _, x := range h.readers {
		if x.history != h.whole {
			continue
		}
		want := matching(h.stored, x.filter)
		sessions, last := x.received()
		for _, got := range sessions {
			if err := isBeginning(got, want, x.hasOffsets()); err != nil {
				return fmt.Errorf("%s %w", x.client.Name, err)
			}
		}
		if len(last) < len(want) {
			return fmt.Errorf("%s lacks %s, and %d more", x.client.Name, want[len(last)], len(want)-len(last)-1)
		}
	}
	return nil
}

// checkOvertaken returns an error unless the readers of the short history agree on what each offset has, have all that
// is left of it, and miss exactly as many messages as the shards count.
func (w *world) checkOvertaken() error {
	h := w.histories
	var info *shoalpb.HistoryInfo
	err := w.command(h.rand, "show the history "+h.short.Name, func(ctx context.Context, p *process) (err error) {
		info, err = p.Node().FindHistory(ctx, h.short.Name)
		return err
	})
	if s := info.GetState(); err != nil || s == nil || info.Messages+s.RemovedForAge+s.RemovedForSize != info.End {
		return fmt.Errorf("the short history does not account for its messages: %v (%v)", info, err)
	}
	items, _, err := w.readHistory(h.rand, h.short.Name)
	if err != nil {
		return err
	}
	left, missed := recordsOf(w.ledger, items), 0
	byOffset := map[uint64]*servertest.Message{}
	for _, x := range h.readers {
		if x.history != h.short {
			continue
		}
		_, got := x.received()
		if err := isBeginning(left, got[max(len(got)-len(left), 0):], true); err != nil {
			return fmt.Errorf("%s does not end with the %d messages that are left: a query %w", x.client.Name, len(left), err)
		}
		for _, r := range got {
			if other := byOffset[r.offset]; other != nil && other != r.Message {
				return fmt.Errorf("%s has %s at the offset %d, and another reader %s", x.client.Name, r, r.offset, other)
			}
			byOffset[r.offset] = r.Message
		}
		missed += int(info.End) - len(got)
	}
	if counted := w.overtaken(); counted != missed {
		return fmt.Errorf("the readers of the short history have missed %d messages, but the shards count %d", missed, counted)
	}
	if missed > 0 {
		w.Count("overtaken")
	}
	return nil
}

func (w *world) overtaken() (counted int) {
	for _, p := range w.processes() {
		sum := p.figures()
		for _, g := range p.Node().Status().Groups {
			if g.State == "Leader" {
				counted += int(sum("shard_messages_dropped_total/"+g.Group, "history_overtaken"))
			}
		}
	}
	return counted
}

// checkRestored resumes the session in w. It has to get all of restored that it lacked when the backup ended.
func (x *historyReader) checkRestored(w *world, restored []record, file *backupFile) {
	_, before := x.received()
	if len(before) == 0 || !before[0].at.Before(file.began) { // the backup may lack its subscription
		return
	}
	var after []record
	w.collect(pick(x.w.histories.rand, w.ready()...), &x.client, func(p *packet.Publish) {
		if r, ok := x.parse(p); ok && x.follows(r, after) {
			after = append(after, r)
		}
	})
	has := map[uint64]bool{}
	for _, r := range before {
		has[r.offset] = r.at.Before(file.ended)
	}
	for _, r := range after {
		has[r.offset] = true
	}
	for _, r := range matching(restored, x.filter) {
		if !has[r.offset] {
			w.Violate(backups, x.client.Name, "after the restore, %s skips %s with the offset %d", x.client.Name, r, r.offset)
			return
		}
	}
	w.Count("restored readers")
}
