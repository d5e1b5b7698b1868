package leader

import (
	"context"
	"math"
	"sync"
	"sync/atomic"

	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/state/capacity"
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Lead is the work of this node during one term in which it leads a shard, besides committing. Its
// fields do not change after newLead, and each is safe for concurrent use.
type Lead struct {
	shard  *ledShard
	leads  *Leads       // those of the node, which ask other shards
	usage  *usageCache  // shared by all leads of the node
	disks  *diskCache   // likewise
	others *reportCache // likewise

	// The parts, each with its own state and goroutines.
	feeds          *feeds
	outboxes       *outboxes
	dispatcher     *dispatcher
	announcer      *announcer
	reliever       *reliever
	retainedSender *retainedSender
	refiller       *refiller
	readers        *historyReaders
	ownership      *ownership
	reporter       *reporter
	rules          *rulesFollower
	userLimits     *limitsFollower

	// Each of these wakes one of the Lead's own goroutines.
	fenceGrew     task.Signal     // runFences
	deadlineMoved task.Signal     // runClock
	stopsMoved    task.Signal     // runStops
	budgetLow     task.Signal     // runBudget
	diskBudgetLow task.Signal     // runRoom
	pinsDue       task.Signal     // runPins
	firstLoss     chan shard.Lost // runLossLog; the first loss since its last warning

	historyGrew *task.Broadcast // wakes the requests that wait at the end of a history

	forecast    atomic.Pointer[forecast]         // written by runForecast; nil before its first measurement
	diskOutlook atomic.Pointer[capacity.Outlook] // written by runRoom; nil while it is unknown
	stopping    atomic.Pointer[stoppingQueues]   // written by runStops; nil before the first stop
	// proposedQuotas counts the proposals of SetTenantQuotas that have no outcome yet.
	proposedQuotas atomic.Int32
	controlTopics  atomic.Pointer[ControlTopics] // written by runControlTopics; nil before its first search
	confirms       *task.Together                // lets concurrent reads share one confirmation of the leadership
}

func newLead(ctx context.Context, leads *Leads, g Replica, term uint64) *Lead {
	c := &leads.config
	s := &ledShard{config: c, view: c.Peers.View(), replica: g, term: term, tasks: task.NewSet(ctx)}
	dispatchMu := new(sync.RWMutex)
	l := &Lead{
		shard:  s,
		leads:  leads,
		usage:  leads.usage,
		disks:  leads.disks,
		others: leads.reports,

		feeds:          newFeeds(s),
		outboxes:       newOutboxes(s, dispatchMu),
		dispatcher:     &dispatcher{shard: s, dueGrew: task.NewSignal(), dispatchMu: dispatchMu},
		announcer:      &announcer{shard: s, statusChanged: task.NewSignal()},
		reliever:       &reliever{shard: s, stranded: task.NewSignal()},
		retainedSender: newRetainedSender(s),
		refiller:       newRefiller(s),
		reporter:       &reporter{shard: s},
		rules:          &rulesFollower{shard: s},
		userLimits:     &limitsFollower{shard: s},
		readers:        newHistoryReaders(s, leads),
		ownership:      &ownership{shard: s, waiters: newOwnerWaiters()},

		fenceGrew:     task.NewSignal(),
		deadlineMoved: task.NewSignal(),
		stopsMoved:    task.NewSignal(),
		budgetLow:     task.NewSignal(),
		diskBudgetLow: task.NewSignal(),
		pinsDue:       task.NewSignal(),
		firstLoss:     make(chan shard.Lost, 1),

		historyGrew: task.NewBroadcast(),
		confirms:    new(task.Together),
	}
	l.announcer.begun.Store(1) // see awaitFormerLeads
	l.dispatcher.begun.Store(1)
	return l
}

// start starts all parts. Each of them first checks whether there is work to do.
func (l *Lead) start() {
	l.shard.replica.Read(func(m *Machine) {
		m.SentToProcesses(func(t *shoalpb.Target, next uint64) { l.outboxes.sentByFormerLeads[KeyOf(t)] = next - 1 })
	})
	l.awaitFormerLeads()
	for _, run := range []func(context.Context){
		l.runFences, l.outboxes.runOutbox, l.runClock, l.dispatcher.runDispatch, l.reliever.runRelieve,
		l.ownership.runEndFormerOwners, l.retainedSender.runRetainedSends, l.announcer.runAnnounce, l.runStops, l.runLimits, l.runPurges,
		l.rules.runFollow,
		l.runBudget, l.runRoom, l.runPins, l.refiller.runRefills, l.runForecast, l.runLossLog, l.runHistoryLossLog, l.runMissingLog, l.readers.run,
		l.runControlTopics,
	} {
		l.shard.tasks.Run(run)
	}
	l.outboxes.outboxGrew.Set()
	l.dispatcher.dueGrew.Set()
	l.announcer.statusChanged.Set()
	l.retainedSender.pageWanted.Set()
	l.fenceGrew.Set()
}

// awaitFormerLeads treats the proposals of this node's former leads as the first round of the dispatcher and of the
// announcer. Some of them may not be committed yet, and have targets that were found before a new subscription. Proposals
// keep their order, so these are decided once a later one is. They have no effect if no message waits for targets now.
func (l *Lead) awaitFormerLeads() {
	waits := false
	l.shard.replica.Read(func(m *Machine) {
		_, changes := m.Statuses(1)
		waits = len(changes) > 0
		m.Due(func(shard.Due) bool { waits = true; return false })
	})
	decided := func() {
		l.dispatcher.decided.CompareAndSwap(0, 1)
		l.announcer.decided.CompareAndSwap(0, 1)
	}
	if !waits {
		decided()
		return
	}
	l.shard.tasks.Run(func(ctx context.Context) {
		for l.shard.commit(ctx, &shoalpb.Proposal{Dispatch: &shoalpb.Dispatch{Due: math.MaxUint64}}) != nil { // matches no due message
			if task.Pause(ctx, peers.RetryDelay); ctx.Err() != nil {
				return
			}
		}
		decided()
	})
}

// handleEffects passes the effects of applied entries to the parts. It runs on the apply goroutine, so
// it only marks and wakes.
func (l *Lead) handleEffects(eff *shard.Effects) {
	l.feeds.eachNode(func(feed *nodeFeed) {
		for _, r := range eff.Ready {
			feed.markDirty(r.Client)
		}
		for _, c := range eff.Recorded {
			feed.addNotice(c.Client, c.Conn, func(n *shoalpb.Notice) {
				if c.Refused {
					n.Refused = append(n.Refused, c.ID)
				} else {
					n.Recorded = append(n.Recorded, c.ID)
				}
			})
		}
		for _, c := range eff.Completed {
			feed.addNotice(c.Client, c.Conn, func(n *shoalpb.Notice) { n.Completed = append(n.Completed, uint32(c.ID)) })
		}
		for _, x := range eff.RetainedSent {
			feed.addNotice(x.Client, x.Conn, func(n *shoalpb.Notice) { n.Replayed = true })
		}
		for _, x := range eff.Superseded {
			feed.addNotice(x.Client, x.Conn, func(n *shoalpb.Notice) { n.Superseded = true })
		}
	})
	for _, x := range eff.Detached {
		l.shard.config.drop(loss.Detached, x.Client, x.Message)
	}
	for _, x := range eff.VolatileLost {
		l.shard.config.drop(loss.NotInMemory, x.Client, nil)
	}
	for _, client := range eff.OwnersChanged {
		l.ownership.waiters.notify(client)
	}
	for _, x := range eff.Superseded {
		l.ownership.waiters.notify(x.Client)
	}
	l.recordLosses(eff)
	if len(eff.OutboxGrew) > 0 {
		l.outboxes.outboxGrew.Set()
	}
	if eff.PageWanted {
		l.retainedSender.pageWanted.Set()
	}
	if eff.DueGrew {
		l.dispatcher.dueGrew.Set()
	}
	if eff.StatusChanged {
		l.announcer.statusChanged.Set()
	}
	for _, share := range eff.LeftShares {
		l.shard.heirs.note(share)
	}
	if eff.Stranded {
		l.reliever.stranded.Set()
	}
	if eff.StopsMoved {
		l.stopsMoved.Set()
	}
	if eff.BudgetLow {
		l.budgetLow.Set()
	}
	if eff.DiskBudgetLow {
		l.diskBudgetLow.Set()
	}
	if eff.Loaded {
		l.rules.loads.Add(1)
	}
	if eff.RefillWanted {
		l.refiller.wanted.Set()
	}
	if eff.HistoryGrew {
		l.historyGrew.Wake()
	}
	l.readers.notify(eff.Reading)
	if eff.DeadlineMoved {
		l.deadlineMoved.Set()
	}
}
