package sim

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// plan is what a seed has chosen.
type plan struct {
	settings
	seed    uint64
	acts    []string
	overlap int           // how many acts may go on at a time
	gap     time.Duration // the longest time between two acts of a series
	lasts   time.Duration // for so long acts begin
	parts   []string
	// shortage, if not nil, replaces the one that the seed draws for that part.
	shortage *shortage
}

func (p plan) has(part string) bool { return slices.Contains(p.parts, part) }

func (s settings) String() string {
	return fmt.Sprintf("%d nodes, %d shards, %d replicas, repair after %v, %s detection, %s log, grace %v, %s",
		s.nodes, s.shards, s.replicas, s.repairAfter, s.detection, s.logEngine, s.failureGrace, strings.Join(slices.Concat([]string{cmp.Or(s.overflow, "default policy")}, s.flags, s.plantLimits), " "))
}

func (p plan) String() string {
	return fmt.Sprintf("seed %d: %v; %s; %d at a time of %s", p.seed, p.settings, strings.Join(p.parts, ","), p.overlap, strings.Join(p.acts, ","))
}

// run runs a cluster under load and faults, lets it heal, and checks it. If a backup was taken, it goes on with a new cluster.
func (p plan) run(t *testing.T, h *servertest.History) {
	r := rand.New(rand.NewPCG(p.seed, 1))
	h.Note("%v", p)
	p.isSerial = p.overlap == 1
	if p.has("tails") {
		p.tails = tinyTails(p.seed)
		if p.has("shortage") || p.has("waits") { // a commit refills at most one head, so smaller ones drain more slowly than they are fed
			p.tails.HeadMessages = 32
		}
	}
	if p.has("waits") {
		p.runSite(t, h, r)
		return
	}
	if p.has("connector") {
		p.connector = newConnectorRun(connectorStream(p.seed, 1))
	} else if p.has("bridge") {
		p.bridge = newBridgeRun(connectorStream(p.seed, 1))
	} else if p.has("edits") {
		p.archive = newArchive(connectorStream(p.seed, 1), p.clockBehind > 0 || slices.Contains(p.acts, "skew") || slices.Contains(p.acts, "step") || slices.Contains(p.acts, "boot-clock"))
	}
	if p.has("histories") {
		p.histories = newHistoryRun(p.seed)
	}
	if p.has("neighbours") {
		p.neighbours = newNeighbourRun(p.seed, p.overflow)
	}
	p.settings.flags = slices.Concat(p.settings.flags, p.totalLimit())
	var short *shortage
	if p.has("shortage") {
		short = cmp.Or(p.shortage, newShortage(rand.New(rand.NewPCG(p.seed, 19))))
		p.settings.flags = slices.Concat(p.settings.flags, short.flags())
	}
	w := newWorld(t, h, r, p.settings)
	l := w.newLoad()
	l.isWhole = true
	if p.has("far") && p.neighbours == nil {
		w.spreadClients(rand.New(rand.NewPCG(p.seed, 17)))
		w.spreadNodes(rand.New(rand.NewPCG(p.seed, 115)))
	}
	if w.awaitHealed() {
		w.beginConnector()
		l.beginHistories()
		l.beginBridge()
		l.beginNeighbours()
		l.beginArchive()
		if p.has("sleepers") {
			l.beginDormitory(rand.New(rand.NewPCG(p.seed, 18)), p.has("users") || p.archive != nil)
		}
		if short != nil {
			l.beginShortage(rand.New(rand.NewPCG(p.seed, 20)), short)
		}
		if p.has("health") {
			w.watchHealth()
		}
		if p.has("habits") {
			l.beginHabits(rand.New(rand.NewPCG(p.seed, 13)))
		}
		if p.has("clients") {
			l.addClients(r)
		}
		if p.has("probes") {
			l.addProbes(r)
		}
		if p.has("users") {
			l.addUsers(rand.New(rand.NewPCG(p.seed, 3)))
		}
		if p.has("plant") {
			l.addPlant(rand.New(rand.NewPCG(p.seed, 14)), p.has("crowd"))
		}
		if p.has("qos0") {
			l.addGateways(rand.New(rand.NewPCG(p.seed, 16)))
		}
		if p.has("commands") {
			l.addCommands(rand.New(rand.NewPCG(p.seed, 15)))
		}
		if time.Sleep(3 * time.Second); p.has("calm") {
			time.Sleep(30 * time.Second)
		}
		if after := between(r, 0, 20*time.Second); p.clockBehind > 0 {
			time.AfterFunc(after, func() { w.setAllClocks(p.clockBehind) })
		}
		ctx, cancel := context.WithTimeout(w.running, p.lasts)
		w.disturb(ctx, r, p)
		cancel()
		w.finish(l)
	}
	if l.stop(); p.has("health") {
		w.awaitNoProblem()
	}
	w.close()
	if file := w.backup.Load(); file != nil && !h.HasFailed() && p.archive == nil {
		p.runRestore(t, r, w, l.Clients, file)
	}
}

// finish checks all that can be known only when the faults are over.
func (w *world) finish(l *load) {
	for _, check := range []func(){
		func() { w.awaitHealed() }, w.awaitServing, w.noteSpill, l.settleConnector, l.settleBridge, l.settleNeighbours, l.dormitory.settle, l.settleShortage, l.drain,
		l.plant.settle, l.settleGateways, w.settleArchive, l.habits.check, l.settleApplications, l.skipper.check, l.judgeAtRest, w.settleHistories, w.checkSettled,
	} {
		if !w.HasFailed() {
			check()
		}
	}
}

// runRestore restores the backup of a cluster to another one, which has the same kinds of faults meanwhile.
func (p plan) runRestore(t *testing.T, r *rand.Rand, old *world, clients []*servertest.Client, file *backupFile) {
	s := newSettings(r)
	s.nodes, s.clockBehind = min(s.nodes, 4), 0
	s.tails, s.isForRestore = p.tails, true
	s.connector = old.connectorAfterRestore()
	old.Note("a new cluster for the backup: %v", s)
	w := newWorld(t, old.History, r, s)
	defer w.close()
	if !w.awaitHealed() {
		return
	}
	w.beginConnector()
	p.acts, p.gap = slices.DeleteFunc(slices.Clone(p.acts), func(name string) bool { return name == "backup" }), 300*time.Millisecond
	ctx, cancel := context.WithTimeout(w.running, time.Second)
	defer cancel()
	var faults sync.WaitGroup
	forFaults := fork(r)
	faults.Go(func() { w.disturb(ctx, forFaults, p) })
	time.Sleep(between(r, 0, p.gap))
	restored := w.restore(r, file)
	if faults.Wait(); !restored || !w.awaitHealed() {
		return
	}
	time.Sleep(grace)
	w.checkRestoredConnector(old, file)
	w.checkRestoredHistory(old, file)
	if w.checkRestored(r, old.ledger, clients, file); !w.HasFailed() {
		w.checkRestoredAgain(r, old.ledger, clients, file)
	}
	w.Count("restores")
}

// disturb begins acts until ctx ends or a promise is broken, and returns when all are undone.
func (w *world) disturb(ctx context.Context, r *rand.Rand, p plan) {
	var series sync.WaitGroup
	var still atomic.Int32 // long acts during which no others begin
	for range min(p.overlap, len(p.acts)) {
		r := fork(r)
		series.Go(func() {
			for w.awaitTurn(ctx, between(r, 0, p.gap), &still) {
				// Short faults meet elections and fences. Long ones show whether the cluster serves meanwhile, and repairs itself.
				span, holds := between(r, 0, pick(r, 500*time.Millisecond, 3*time.Second, 8*time.Second)), int32(0)
				if p.has("pauses") {
					span = between(r, 2*time.Second, 8*time.Second)
				} else if oneIn(r, 5) {
					span, holds = between(r, grace+2*patience, 40*time.Second), pick[int32](r, 0, 1, 1)
				}
				name := pick(r, p.acts...)
				if p.has("pauses") && oneIn(r, 2) {
					name = "isolate"
				}
				still.Add(holds)
				w.countActs(1)
				if acts[name](w, fork(r), span) {
					w.Count(name)
				}
				w.countActs(-1)
				still.Add(-holds)
			}
		})
	}
	series.Wait()
}

// awaitTurn waits for the time of the next act, or until the cluster is in the middle of something.
func (w *world) awaitTurn(ctx context.Context, gap time.Duration, still *atomic.Int32) bool {
	select {
	case <-w.steps:
	case <-time.After(gap):
	case <-ctx.Done():
	}
	for still.Load() > 0 && worldtest.Pause(ctx, time.Second) {
	}
	return ctx.Err() == nil && !w.HasFailed()
}
