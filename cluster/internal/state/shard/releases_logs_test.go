package shard

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	mqtt "github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/network/compat"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	"github.com/shoalmq/shoal/cluster/logformat"
	"github.com/shoalmq/shoal/cluster/test/recordtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// logWriter makes a log. It applies each entry, so that the next one can refer to the state.
type logWriter struct {
	t     failer
	m     *Machine
	rows  memRows
	log   recordtest.Log
	index uint64
	// format is that of the entries. knows is the newest format whose fields and commands they may have: a rule must also
	// hold against what no leader of its format would propose.
	format, knows uint32
	clock         uint64
}

func newLogWriter(t failer, name string, format, knows uint32) *logWriter {
	return &logWriter{t: t, m: New(testConfig()), rows: memRows{}, log: recordtest.Log{Name: name}, format: format, knows: knows}
}

// propose makes an entry of the proposals, without what is too new.
func (x *logWriter) propose(list ...*shoalpb.Proposal) (*shoalpb.Entry, []Result) {
	x.index++
	e := &shoalpb.Entry{Format: x.format, ClockMs: x.clock}
	if x.knows >= logformat.FormatFlow {
		e.WallUs = 1000 * (x.clock + x.index)
	}
	for _, p := range list {
		known := &shoalpb.Proposal{}
		if data, err := compat.Downgrade(x.knows, p, statefile.Encode(p)); err == nil && proto.Unmarshal(data, known) == nil && checkProposal(known) == nil {
			e.Proposals = append(e.Proposals, known)
		}
	}
	x.log.Add(recordtest.Entry{Index: x.index, Data: statefile.Encode(e)}, x.format)
	results, err := x.m.Apply(x.index, e, nil)
	if err != nil {
		x.t.Fatal(err)
	}
	return e, results
}

// batch makes the next batch of node A, which is never fenced.
func (x *logWriter) batch(commands ...*shoalpb.Command) *shoalpb.Proposal {
	last := x.m.streams.Last("A", 1, 0)
	return &shoalpb.Proposal{Batch: &shoalpb.Batch{Node: "A", Boot: 1, Target: 1, TargetLife: 1, First: last + 1, Answered: last, Commands: commands}}
}

// seededWorld adds to the random proposals of world those that fit the state, as a leader and its clients would make them.
type seededWorld struct {
	*logWriter
	w    *world
	rand *rand.Rand
	// steps are what this log does. Few of them in each log reach further than all.
	steps []func(*seededWorld)
	// filters are what clients subscribe to.
	filters []string
}

var seededSteps = []func(*seededWorld){
	(*seededWorld).random, (*seededWorld).random, (*seededWorld).random, (*seededWorld).open, (*seededWorld).close,
	(*seededWorld).publish, (*seededWorld).publish, (*seededWorld).acknowledge, (*seededWorld).subscribe, (*seededWorld).unsubscribe,
	(*seededWorld).dispatch, (*seededWorld).relieve, (*seededWorld).refill, (*seededWorld).refill, (*seededWorld).replay,
	(*seededWorld).changeLimits, (*seededWorld).changeTail, (*seededWorld).changeConnector, (*seededWorld).setAside,
	(*seededWorld).readHistory, (*seededWorld).transfer,
}

// shareSteps move messages between the members of Shared Subscriptions.
var shareSteps = []func(*seededWorld){
	(*seededWorld).open, (*seededWorld).close, (*seededWorld).subscribe, (*seededWorld).subscribe, (*seededWorld).unsubscribe, (*seededWorld).publish,
	(*seededWorld).publish, (*seededWorld).acknowledge, (*seededWorld).dispatch, (*seededWorld).relieve, (*seededWorld).refill,
}

// seededLog returns a log for a release with the format newest. It may begin in an older format. With focus, it has only
// the newest, and about half of its steps are these.
func seededLog(seed int, newest uint32, focus ...func(*seededWorld)) recordtest.Log {
	return rapid.Custom(func(t *rapid.T) recordtest.Log {
		x := &seededWorld{w: newWorld(t, Limits{}), rand: rand.New(rand.NewPCG(uint64(seed), uint64(newest)))}
		known := formats[:slices.Index(formats, newest)+1]
		first := oneOf(x, oneOf(x, known...), newest)
		if focus != nil {
			first = newest
		}
		x.logWriter = newLogWriter(t, fmt.Sprint("seed ", seed), first, oneOf(x, first, knowsAtMost(first, newest)))
		x.followMachine()
		x.steps, x.filters = []func(*seededWorld){(*seededWorld).publish, (*seededWorld).open}, []string{"#", "a/#", "$share/g/a", "$share/g/#"}
		if seed%3 == 0 {
			x.steps, x.filters = slices.Repeat(shareSteps, 5), x.filters[oneOf(x, 1, 2, 2):]
		}
		if seed%3 == 1 {
			x.steps = append(x.steps, slices.Repeat([]func(*seededWorld){(*seededWorld).random}, 20)...)
		}
		for _, step := range seededSteps {
			x.steps = append(x.steps, slices.Repeat([]func(*seededWorld){step}, oneOf(x, 0, 1, 1, 3))...)
		}
		if focus != nil {
			x.steps = append(x.steps, slices.Repeat(focus, len(x.steps)/len(focus))...)
		}
		x.begin()
		for range 60 {
			if x.rand.IntN(30) == 0 {
				x.format = max(x.format, oneOf(x, known...))
				x.knows = max(x.knows, x.format)
			}
			x.w.format, x.w.index, x.clock = x.knows, x.index, max(x.clock, x.w.clock)
			oneOf(x, x.steps...)(x)
		}
		return x.log
	}).Example(seed)
}

// knowsAtMost returns logWriter.knows for a release with the format newest. The releases before 0.4.0 do not agree on
// what a command does in a format that is too old for it.
func knowsAtMost(format, newest uint32) uint32 {
	if newest < logformat.FormatLosses {
		return format
	}
	return newest
}

func oneOf[T any](x *seededWorld, of ...T) T { return of[x.rand.IntN(len(of))] }

// followMachine lets the world read the state, in place of a model.
func (x *seededWorld) followMachine() {
	x.w.format, x.w.told = x.knows, x.m.presence.First
	x.w.replays = func() (list []*shoalpb.Page) {
		for _, i := range x.sessions() {
			if rows := sendRows(x.m.sessions.byClient[i.Client]); len(rows) > 0 {
				r := rows[0]
				list = append(list, &shoalpb.Page{Client: i.Client, Replay: r.Id, Group: r.Group, After: r.After})
			}
		}
		return list
	}
	x.w.loading = func() *modelLoading {
		row := x.m.sessions.loading
		if row == nil {
			return nil
		}
		now := x.m.Loading()
		return &modelLoading{backup: now.Backup, source: now.Source, due: dropped(row), row: &modelSession{seq: x.m.QueueView(row.client).NextSeq - 1}}
	}
}

// begin makes a shard that is empty, as for a backup, or one with tiny tails and subscribers.
func (x *seededWorld) begin() {
	if x.rand.IntN(6) == 0 {
		x.apply(&shoalpb.Proposal{Load: &shoalpb.Load{Backup: "b"}})
		x.steps = append(x.steps, slices.Repeat([]func(*seededWorld){(*seededWorld).random}, len(x.steps))...)
		return
	}
	x.changeLimits()
	x.apply(&shoalpb.Proposal{DiskBudget: &shoalpb.DiskBudget{Bytes: oneOf[uint64](x, 1<<30, 1<<30, 3000, 800, 0)}})
	for range 3 {
		x.open()
		x.subscribe()
		x.subscribe()
	}
}

func (x *seededWorld) apply(list ...*shoalpb.Proposal) { x.w.learn(x.propose(list...)) }

func (x *seededWorld) do(commands ...*shoalpb.Command) { x.apply(x.batch(commands...)) }

func (x *seededWorld) sessions() (list []*shoalpb.SessionInfo) {
	x.m.Sessions(&shoalpb.SessionsRequest{}, 0, func(i *shoalpb.SessionInfo) bool {
		list = append(list, i)
		return true
	})
	return list
}

// client returns the name of some session, and conn a connection that is mostly an owner.
func (x *seededWorld) client() string {
	return oneOf(x, append(x.sessions(), &shoalpb.SessionInfo{Client: "c0"})...).Client
}

func (x *seededWorld) conn() scriptConn {
	owners := slices.DeleteFunc(slices.Clone(x.w.conns), func(c scriptConn) bool { return x.m.Conn(c.client) != c.conn })
	if len(owners) == 0 || x.rand.IntN(8) == 0 {
		owners = append(owners, x.w.conns[max(len(x.w.conns)-3, 0):]...)
	}
	if len(owners) == 0 {
		return scriptConn{client: "c0"}
	}
	return oneOf(x, owners...)
}

// sendable returns some of the entries that c may send.
func (x *seededWorld) sendable(c scriptConn) (seqs []uint64) {
	skips := oneOf(x, 1, 1, 2, 5)
	x.m.Entries(c.client, c.conn, 0, oneOf(x, 1, 5, 200), 0, func(d mqtt.Delivery, _ Stored) bool {
		if x.rand.IntN(skips) == 0 {
			seqs = append(seqs, d.Seq)
		}
		return true
	})
	return seqs
}

func (x *seededWorld) limits() *shoalpb.QueueLimits {
	return &shoalpb.QueueLimits{
		Messages: oneOf[uint64](x, 0, 0, 0, 4, 30, backlog.MaxLimit, shoalpb.NoLimit), Bytes: oneOf[uint64](x, 0, 0, 0, 200, backlog.MaxLimit),
		Policy: oneOf[shoalpb.QueuePolicy](x, 0, 0, 1, 2, 3), Reserved: oneOf[uint64](x, 0, 0, 0, 20),
	}
}

func (x *seededWorld) random() {
	e := x.w.entry()
	x.clock = e.ClockMs
	x.apply(slices.DeleteFunc(e.Proposals, func(p *shoalpb.Proposal) bool {
		return isEarly(x.m, p.GetDispatch()) || p.Limits != nil || p.Fence != nil && x.m.isPaused()
	})...)
}

func (x *seededWorld) open() {
	open := &shoalpb.Open{
		Client: oneOf(x, "c0", "c1", "c2", "c0", "c1", "c2", x.client(), testConnector), CleanStart: x.rand.IntN(6) == 0,
		ExpiryS: oneOf[uint32](x, 5, 100, neverExpires), Window: oneOf[uint32](x, 1, 3, 40), Limits: x.limits(), Payer: x.w.payer(),
	}
	if open.Client == testConnector {
		open.ExpiryS = neverExpires
	}
	x.do(&shoalpb.Command{Open: open})
}

func (x *seededWorld) close() {
	c := x.conn()
	sent := oneOf(x, nil, new(uint64(0)), new(oneOf(x, append(x.sendable(c), 0)...)))
	x.do(&shoalpb.Command{Close: &shoalpb.Close{Client: c.client, Conn: c.conn, Drained: x.rand.IntN(3) > 0, SentHi: sent}})
}

func (x *seededWorld) subscribe() {
	c := x.conn()
	filter := oneOf(x, x.filters...)
	x.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{
		Client: c.client, Conn: c.conn, Replay: []uint32{x.w.registers()},
		Subscriptions: []*shoalpb.Subscription{{Filter: filter, Qos: oneOf[uint32](x, 1, 2, 2, 0)}},
	}})
}

func (x *seededWorld) unsubscribe() {
	c := x.conn()
	filters := []string{"$share/g/a", "$share/g/#", "#"}
	x.do(&shoalpb.Command{Unsubscribe: &shoalpb.Unsubscribe{Client: c.client, Conn: c.conn, Filters: filters[x.rand.IntN(2):][:1+x.rand.IntN(2)]}})
}

func (x *seededWorld) publish() {
	var list []*shoalpb.Command
	shares, only := oneOf(x, nil, []string{"$share/g/a"}, []string{"$share/g/#"}, []string{"$share/g/#", "$share/g/a"}), x.rand.IntN(3) == 0
	for range oneOf(x, 3, 12, 12, 80) {
		a := &shoalpb.Append{Message: x.w.message()}
		a.Message.Qos = oneOf[uint32](x, 1, 2, a.Message.Qos)
		for _, share := range shares {
			a.Picks = append(a.Picks, &shoalpb.Pick{Share: share, Only: only})
		}
		list = append(list, &shoalpb.Command{Append: a})
	}
	x.do(list...)
}

func (x *seededWorld) acknowledge() {
	c := x.conn()
	ack := &shoalpb.Ack{Client: c.client, Conn: c.conn}
	*oneOf(x, &ack.Seqs, &ack.Seqs, &ack.Seqs, &ack.Passed, &ack.Passed, &ack.Expired, &ack.Denied, &ack.TooLarge) = x.sendable(c)
	x.do(&shoalpb.Command{Ack: ack})
}

func (x *seededWorld) dispatch() {
	var list []*shoalpb.Proposal
	for d := range x.m.Due {
		c := &shoalpb.Dispatch{Due: d.ID, Targets: oneOf(x, []*shoalpb.Target{{Group: 1}}, []*shoalpb.Target{{Group: 1}}, []*shoalpb.Target{{Group: 2}}, nil)}
		if d.Pick != nil && x.rand.IntN(2) == 0 {
			c.Message = d.Message
		}
		if list = append(list, &shoalpb.Proposal{Dispatch: c}); len(list) == 20 {
			break
		}
	}
	x.apply(list...)
}

func (x *seededWorld) relieve() {
	client := oneOf(x, x.client(), append(x.sessions(), nil)[0].GetClient()) // leftovers come first
	x.apply(&shoalpb.Proposal{Relieve: &shoalpb.Relieve{
		Client: client, Share: oneOf(x, "$share/g/a", "$share/g/#"), Limit: oneOf[uint32](x, 2, 100), Refused: x.rand.IntN(4) == 0, Abandon: x.rand.IntN(4) == 0,
	}})
}

func (x *seededWorld) refill() {
	save(x.t, x.m, x.rows)
	x.apply(x.rows.refills(x.t, x.m)...)
}

func (x *seededWorld) replay() {
	c, m := x.conn(), x.w.message()
	if m.Qos = 0; x.knows >= logformat.FormatFlow && x.rand.IntN(2) == 0 {
		c = scriptConn{client: testConnector}
	}
	x.apply(&shoalpb.Proposal{Page: x.w.page()}, &shoalpb.Proposal{Live: &shoalpb.Live{Client: c.client, Conn: c.conn, Message: m}})
}

func (x *seededWorld) changeLimits() {
	l := x.w.withTails(randomLimits(x.w.t))
	if x.rand.IntN(3) > 0 { // leave room for clients
		l.Sessions, l.HeldBytes, l.Subscriptions, l.SubscriptionBytes = 0, 0, 0, 0
		l.Queued = oneOf[uint64](x, 0, 0, 40, 200)
	}
	l.Presence = l.Presence && x.format >= logformat.FormatTaken
	x.apply(l.Proposal())
}

func (x *seededWorld) changeTail() {
	client := x.client()
	t, _ := x.m.Tail(client)
	x.apply(oneOf(x,
		&shoalpb.Proposal{Cut: &shoalpb.Cut{Client: client, BeforeMs: x.rand.Uint64N(x.clock + 2)}},
		&shoalpb.Proposal{Skip: &shoalpb.Skip{Spool: t.ID, From: t.Cursor + x.rand.Uint64N(12)}},
		&shoalpb.Proposal{DiskBudget: &shoalpb.DiskBudget{Bytes: oneOf[uint64](x, 300, 2000, 1<<30), Reclaim: 200 * x.rand.Uint64N(3)}},
		&shoalpb.Proposal{Budget: &shoalpb.Budget{Queued: oneOf[uint64](x, 0, 20, 100), Reclaim: x.rand.Uint64N(30)}},
	))
}

// connector returns the connector of the log, which it creates and opens if necessary. It is nil if that fails.
func (x *seededWorld) connector() *shoalpb.ConnectorInfo {
	if len(x.m.Connectors(0)) == 0 {
		x.do(&shoalpb.Command{Connector: &shoalpb.ConnectorCommand{
			Client: testConnector, Action: shoalpb.ConnectorCommand_ACTION_CREATE, Incarnation: 1, Filters: []string{"#"}, Payer: 1, Limits: x.limits(),
		}})
	}
	if x.m.Conn(testConnector) == 0 {
		x.do(&shoalpb.Command{Open: &shoalpb.Open{Client: testConnector, ExpiryS: neverExpires, Window: 20, Payer: 1, Limits: x.limits()}})
	}
	return cmp.Or(x.m.Connectors(0)...)
}

func (x *seededWorld) changeConnector() {
	info := x.connector()
	c := &shoalpb.ConnectorCommand{
		Client: testConnector, Conn: x.m.Conn(testConnector), Incarnation: info.GetState().GetIncarnation(), Filters: []string{oneOf(x, "#", "a/#")},
		Action: oneOf(x, shoalpb.ConnectorCommand_ACTION_RETRY, shoalpb.ConnectorCommand_ACTION_DISCARD, shoalpb.ConnectorCommand_Action(1+x.rand.IntN(14))),
	}
	for seq, n := 1+x.rand.Uint64N(info.GetLastSetAside()+1), oneOf(x, 1, 8); n > 0; seq, n = seq+1, n-1 {
		c.Entries = append(c.Entries, &shoalpb.ConnectorEntry{Seq: seq, Message: x.w.message()})
	}
	x.do(&shoalpb.Command{Connector: c})
}

func (x *seededWorld) setAside() {
	x.connector()
	c := &shoalpb.ConnectorCommand{Client: testConnector, Conn: x.m.Conn(testConnector), Action: shoalpb.ConnectorCommand_ACTION_SET_ASIDE}
	for _, seq := range append(x.sendable(scriptConn{client: c.Client, conn: c.Conn}), 0) {
		c.Entries = append(c.Entries, &shoalpb.ConnectorEntry{Seq: seq, Message: x.w.message()})
	}
	x.do(&shoalpb.Command{Connector: c})
}

func (x *seededWorld) readHistory() {
	c := x.conn()
	if len(x.m.Readers(c.client)) == 0 {
		d := definition("h", oneOf[uint64](x, 0, 3000), oneOf[uint64](x, 1<<20, 800), "#")
		x.do(historyCommand(shoalpb.HistoryCommand_ACTION_DECLARE, d),
			&shoalpb.Command{Subscribe: &shoalpb.Subscribe{Client: c.client, Conn: c.conn, Subscriptions: []*shoalpb.Subscription{readerOf("h", "#")}}})
	}
	save(x.t, x.m, x.rows)
	for _, r := range x.m.Readers(c.client) {
		if p := x.rows.historyPage(x.t, x.m, c.client, r.Subscription, oneOf(x, 2, 30)); p != nil {
			x.apply(p)
		}
	}
}

// transfer pauses the shard, or ends the pause. Sometimes all sessions leave and arrive again: they have one slot.
func (x *seededWorld) transfer() {
	fence := func(slots byte, paused uint64) {
		x.apply(&shoalpb.Proposal{Fence: &shoalpb.Fence{Number: x.m.FenceNumber(), Slots: []byte{slots}, Paused: paused, Moves: 1}})
	}
	if x.format < logformat.FormatTaken || x.rand.IntN(3) > 0 {
		return
	}
	fence(1, 2)
	x.refill()
	x.changeTail()
	if page, _, next, err := x.m.Depart([]byte{1}, false, Departure{}, 1<<30); err == nil && next.Done && x.m.sessions.loading == nil && len(x.m.processes.unswept) == 0 {
		fence(0, 3)
		page.Transfer, page.Page, page.ClockMs = 3, 1, page.ClockMs+oneOf[uint64](x, 0, 500)
		x.apply(&shoalpb.Proposal{Arrival: page})
	}
	fence(1, 0)
}
