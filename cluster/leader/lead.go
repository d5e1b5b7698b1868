package leader

import (
	"context"
	"math"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/cluster/shard"

	"github.com/shoalmq/shoal/cluster/peers"
	"github.com/shoalmq/shoal/cluster/routing"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// core has what the parts of a lead share.
type core struct {
	c     *Config
	view  *routing.View
	g     Replica
	term  uint64
	tasks *task.Set
}

// Lead is the work of this node while it leads a shard, besides committing. Each part has its
// own goroutines and state. The parts share only the shard's state, and take tells them what
// has changed there.
type Lead struct {
	*core
	feeds      *feeds
	outboxes   *outboxes
	fencer     *fencer
	clock      *clockKeeper
	dispatcher *dispatcher
	announcer  *announcer
	reliever   *reliever
	blocker    *blocker
	budgeter   *budgeter
	forecaster *forecaster
	losses     *lossLog
	replayer   *replayer
	ownership  *ownership
	reader     *reader
}

func newLead(ctx context.Context, c *Config, census *census, g Replica, term uint64) *Lead {
	x := &core{c: c, view: c.Peers.View(), g: g, term: term, tasks: task.NewSet(ctx)}
	announcer, moving := &announcer{core: x, statusChanged: task.NewSignal()}, new(sync.RWMutex)
	out := &outboxes{core: x, outboxGrew: task.NewSignal(), former: make(map[outboxKey]uint64), senders: make(map[outboxKey]*outboxSender), moving: moving}
	dispatcher := &dispatcher{core: x, dueGrew: task.NewSignal(), moving: moving}
	announcer.begun.Store(1) // see awaitFormer
	dispatcher.begun.Store(1)
	return &Lead{
		core:       x,
		feeds:      &feeds{core: x, nodes: make(map[*nodeFeed]struct{}), joining: make(map[string]int)},
		outboxes:   out,
		fencer:     &fencer{x, out, task.NewSignal()},
		clock:      &clockKeeper{x, task.NewSignal()},
		dispatcher: dispatcher,
		announcer:  announcer,
		reliever:   &reliever{core: x, stranded: task.NewSignal()},
		blocker:    &blocker{x, task.NewSignal()},
		budgeter:   &budgeter{x, census, task.NewSignal()},
		forecaster: &forecaster{core: x, census: census},
		losses:     &lossLog{core: x, first: make(chan shard.Lost, 1)},
		replayer:   &replayer{x, task.NewSignal(), make(chan struct{}, replaysAtOnce), make(chan struct{}, replaysTogether)},
		ownership:  &ownership{x, newOwners()},
		reader:     &reader{core: x, announcer: announcer, dispatcher: dispatcher, outboxes: out},
	}
}

// start starts all parts. Each of them first checks whether there is work to do.
func (l *Lead) start() {
	l.g.Read(func(m *Machine) {
		m.SentToProcesses(func(t *shoalpb.Target, next uint64) { l.outboxes.former[KeyOf(t)] = next - 1 })
	})
	l.awaitFormer()
	for _, run := range []func(context.Context){
		l.fencer.runFences, l.outboxes.runOutbox, l.clock.runClock, l.dispatcher.runDispatch, l.reliever.runRelieve,
		l.ownership.runFormer, l.replayer.runReplays, l.announcer.runAnnounce, l.blocker.runBlocker, l.sayLimits,
		l.budgeter.runBudget, l.forecaster.runForecast, l.losses.runLossLog,
	} {
		l.tasks.Run(run)
	}
	l.outboxes.outboxGrew.Set()
	l.dispatcher.dueGrew.Set()
	l.announcer.statusChanged.Set()
	l.replayer.replayMoved.Set()
	l.fencer.fenceGrew.Set()
}

// awaitFormer counts the proposals of this node's former leads as the first round of the dispatcher and of the announcer:
// some may still wait for their entry, and have targets from before a new subscription. Proposals keep their order, so
// they are decided when another one is. They have no effect if nothing waits for its targets now.
func (l *Lead) awaitFormer() {
	waits := false
	l.g.Read(func(m *Machine) {
		_, changes := m.Statuses(1)
		waits = len(changes) > 0
		m.Due(func(shard.Due) bool { waits = true; return false })
	})
	decided := func() {
		l.dispatcher.ended.CompareAndSwap(0, 1)
		l.announcer.ended.CompareAndSwap(0, 1)
	}
	if !waits {
		decided()
		return
	}
	l.tasks.Run(func(ctx context.Context) {
		for l.commit(ctx, &shoalpb.Proposal{Dispatch: &shoalpb.Dispatch{Due: math.MaxUint64}}) != nil { // of nothing
			if task.Pause(ctx, peers.RetryDelay); ctx.Err() != nil {
				return
			}
		}
		decided()
	})
}

// take passes the effects of applied entries to the parts. It runs on the apply goroutine, so
// it only marks and wakes.
func (l *Lead) take(eff *shard.Effects) {
	l.feeds.eachNode(func(s *nodeFeed) {
		for _, r := range eff.Ready {
			s.mark(r.Client)
		}
		for _, c := range eff.Recorded {
			s.notice(c.Client, c.Conn, func(n *shoalpb.Notice) {
				if c.Refused {
					n.Refused = append(n.Refused, c.ID)
				} else {
					n.Recorded = append(n.Recorded, c.ID)
				}
			})
		}
		for _, c := range eff.Completed {
			s.notice(c.Client, c.Conn, func(n *shoalpb.Notice) { n.Completed = append(n.Completed, uint32(c.ID)) })
		}
		for _, x := range eff.Replayed {
			s.notice(x.Client, x.Conn, func(n *shoalpb.Notice) { n.Replayed = true })
		}
		for _, x := range eff.Superseded {
			s.notice(x.Client, x.Conn, func(n *shoalpb.Notice) { n.Superseded = true })
		}
	})
	l.feeds.hand(eff.Volatile)
	for _, x := range eff.Detached {
		l.c.lose("session_detached", x.Client, x.Message)
	}
	for _, x := range eff.VolatileLost {
		l.c.lose("not_in_memory", x.Client, nil)
	}
	for _, client := range eff.OwnersChanged {
		l.ownership.owners.change(client)
	}
	for _, x := range eff.Superseded {
		l.ownership.owners.change(x.Client)
	}
	l.record(eff)
	if len(eff.OutboxGrew) > 0 {
		l.outboxes.outboxGrew.Set()
	}
	if eff.ReplayMoved {
		l.replayer.replayMoved.Set()
	}
	if eff.DueGrew {
		l.dispatcher.dueGrew.Set()
	}
	if eff.StatusChanged {
		l.announcer.statusChanged.Set()
	}
	if eff.Stranded {
		l.reliever.stranded.Set()
	}
	if eff.BlockingMoved {
		l.blocker.moved.Set()
	}
	if eff.BudgetLow {
		l.budgeter.low.Set()
	}
	if eff.DeadlineMoved {
		l.clock.deadlineMoved.Set()
	}
}

// watches implements follower.
func (l *Lead) watches() bool { return l.c.Events.Watched() }

// stored implements follower.
func (l *Lead) stored(list []shard.Lost) {
	for _, x := range list {
		e := event.Event{Kind: event.Append, Client: x.Client, Shard: l.g.Name()}
		if m := x.Message; m != nil {
			e.Topic, e.Publisher, e.QoS = m.Topic, m.Publisher, uint8(m.Qos)
		}
		l.c.Events.Note(e)
	}
}

// losses say in words why a message of QoS 0 was lost between nodes, by the reason of the metric.
var losses = map[string]string{
	"feed_full":        "QoS 0, and too much waits to be sent to the subscriber's node",
	"forward_full":     "QoS 0, and too much waits to be sent to the subscriber's node",
	"forward_lost":     "QoS 0, and the connection to the subscriber's node broke",
	"leader_moved":     "QoS 0, and the subscriber's session was changing its node or the leader of its shard",
	"no_lease":         "QoS 0, and this node had no contact with the cluster",
	"no_member":        "the Shared Subscription has no member who may receive it",
	"not_in_memory":    "QoS 0, and the message had left memory",
	"redispatch":       "no other member of the Shared Subscription could get it in time",
	"session_detached": "QoS 0, and the subscriber was not connected any more",
	"volatile_full":    "QoS 0, and too much waits to be sent to the leader of the subscriber's shard",
}

// Lose counts a message that was lost between nodes, and records it. reason is that of the metric.
// client is the subscriber, "" if it is not known. m is nil if the message has left memory.
func Lose(dropped *prometheus.CounterVec, events *event.Recorder, reason, client string, m *shoalpb.Message) {
	dropped.WithLabelValues(reason).Inc()
	e := event.Event{Kind: event.Drop, Client: client, Reason: losses[reason]}
	if m != nil {
		e.Topic, e.Publisher, e.QoS = m.Topic, m.Publisher, uint8(m.Qos)
	}
	events.Note(e)
}

// record records what sessions have lost.
func (l *Lead) record(eff *shard.Effects) {
	for _, x := range eff.Ended {
		l.c.Events.Note(event.Event{Kind: event.End, Client: x.Client, Shard: l.g.Name(), Reason: x.Why})
	}
	l.losses.note(eff.Lost)
	for _, x := range eff.Lost {
		e := event.Event{Kind: event.Drop, Client: x.Client, Shard: l.g.Name(), Reason: x.Why}
		if m := x.Message; m != nil {
			e.Topic, e.Publisher, e.QoS = m.Topic, m.Publisher, uint8(m.Qos)
		}
		l.c.Events.Note(e)
	}
}

// lose counts and records QoS 0 messages that were lost because the shard's leader changed, or
// because no node fetched the client's session in time. client may be unknown, "".
func (l *core) lose(client string, messages ...*shoalpb.Message) {
	for _, m := range messages {
		l.c.lose("leader_moved", client, m)
	}
}

func (l *core) shardFence() (number uint64) {
	l.g.Read(func(m *Machine) { number = m.FenceNumber() })
	return number
}

func (l *core) behind() bool { return l.shardFence() < l.view.Fence() }

// commit proposes p and waits until it is committed.
func (l *core) commit(ctx context.Context, p *shoalpb.Proposal) error {
	_, err := l.g.Commit(ctx, p)
	return err
}

// Config has what all leads of a node share. It does not change.
type Config struct {
	Peers *peers.Peers
	// Registers reads retained messages of all shards.
	Registers *Registers
	Processes processes
	Clocks    *peers.Clocks
	// Limits returns the limits that this node's configuration gives a shard. It leaves out
	// limits that nodes cannot read in entries of this format.
	Limits func(group, format uint32) shard.Limits
	// LimitsChanged wakes when the configuration has changed; nil if it never does.
	LimitsChanged *task.Broadcast
	// MaxQueued returns the limit for the queue entries of all shards together; nil or 0 means no limit.
	MaxQueued func() uint64
	Dropped   *prometheus.CounterVec // by reason
	// Events records what sessions lose; nil records nothing.
	Events *event.Recorder
	// Slow tells all nodes for which subscribers their publishers have to wait; nil tells nobody.
	Slow func(*shoalpb.Slowdown)
	// IsFull reports whether a shard has no disk space for messages; nil if all have.
	IsFull func(group uint32) bool
	// Step tells tests which step comes next.
	Step  func(ctx context.Context, what string)
	Fatal func(error)
}

func (c *Config) lose(reason, client string, m *shoalpb.Message) {
	Lose(c.Dropped, c.Events, reason, client, m)
}

// processes reaches the processes of subscribers and connections, on this node and others.
type processes interface {
	// DialForward opens a stream to a process, for its transient subscribers. The stream
	// breaks when the process is fenced.
	DialForward(ctx context.Context, to routing.Process) (ForwardPipe, error)
	// EndConnections asks a process to close and drain connections.
	EndConnections(ctx context.Context, of routing.Process, list []*shoalpb.Connection) error
	// Refused handles a message that a member of a Shared Subscription may not receive. pick
	// selects another member.
	Refused(pick *shoalpb.Pick, m *shoalpb.Message)
}
