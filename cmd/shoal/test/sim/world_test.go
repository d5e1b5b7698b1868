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

	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// settings are those of a new cluster.
type settings struct {
	nodes, shards int
	replicas      int
	repairAfter   time.Duration
	drainDelay    time.Duration
	detection     string
	failureGrace  time.Duration
	// flags are more flags of all nodes, and plantLimits the limits of the clients of plantPort, as key=value.
	flags, plantLimits []string
	queueMemory        int
	logEngine          string
	strategy           string
	overflow           string        // queue-overflow, or "" for the default
	isSerial           bool          // acts do not overlap
	isForRestore       bool          // it gets a backup, and no clients meanwhile
	clockBehind        time.Duration // by so much all clocks are wrong at first
	connector          *connectorRun // nil for none
	tails              cluster.TailSizes
	bridge             *bridgeRun    // nil for none; never beside connector
	histories          *historyRun   // nil for none
	neighbours         *neighbourRun // nil for none
	archive            *archive      // nil for none; never beside connector or bridge
	site               *sitePlan     // nil for none; never beside another load
}

func (s settings) serveFlags() []string {
	if s.overflow != "" {
		s.flags = slices.Concat([]string{"--queue-overflow=" + s.overflow}, s.flags)
	}
	return append([]string{
		fmt.Sprint("--shards=", s.shards), fmt.Sprint("--replicas=", s.replicas), fmt.Sprint("--repair-after=", s.repairAfter),
		fmt.Sprint("--drain-delay=", s.drainDelay), "--failure-detection=" + s.detection, "--log-engine=" + s.logEngine,
		"--shared-strategy=" + cmp.Or(s.strategy, "round-robin"),
		"--log-level=" + strings.ToLower(logLevel.String()), fmt.Sprint("--failure-grace=", s.failureGrace),
	}, s.flags...)
}

// world is one cluster with its network, and what is known of it.
type world struct {
	settings
	*servertest.History
	t       *testing.T
	cluster *servertest.Cluster
	ledger  *servertest.Ledger
	plain   *plainBroker
	tasks   sync.WaitGroup // all goroutines of the simulator
	running context.Context
	cancel  context.CancelFunc
	steps   chan struct{}                                          // see step
	atStep  atomic.Pointer[func(ctx context.Context, what string)] // of a scenario

	distances distances

	isRestored  atomic.Bool          // the disks have gone back to snapshots of different times
	burstReader atomic.Pointer[conn] // its latest connection, if it has a clean session

	gaveUp  sync.Map // by Client Identifier, the time.Time at which the client last gave up waiting for CONNACK
	targets sync.Map // by Client Identifier, the aim of the operator's commands
	damaged sync.Map // the names of backlog files of which a copy was damaged

	// droppedElsewhere is what full queues have lost of which the ledger does not know. Their own checks have counted it.
	droppedElsewhere atomic.Uint64

	// shortSince is from when on the queues may have used up their disk quota or their memory. It is nil before.
	shortSince atomic.Pointer[time.Time]

	// members is held by an operator who takes a disk away: two at once might take a majority.
	members sync.Mutex
	backup  atomic.Pointer[backupFile] // the latest

	mu   sync.Mutex
	rand *rand.Rand
	all  []*machine
	progress
	calm
	clockSet    time.Time     // when the clocks of a majority were last set
	clockSteps  time.Duration // the sum of setAllClocks
	clockDoubts int           // see noteBoot
}

// newWorld starts a cluster. It ends with close.
func newWorld(t *testing.T, h *servertest.History, r *rand.Rand, s settings) *world {
	w := &world{settings: s, History: h, t: t, rand: fork(r), ledger: servertest.NewLedger(h), steps: make(chan struct{})}
	w.plain = newPlainBroker(w)
	w.cluster = servertest.NewCluster(t, servertest.Options{Founders: s.nodes, Seed: fork(r).Uint64(), Flags: s.serveFlags(), Config: s.configFile(), Prepare: w.prepare})
	w.cluster.Tails = s.tails
	w.running, w.cancel = context.WithCancel(context.Background())
	for range s.nodes {
		w.addMachine()
	}
	var starting sync.WaitGroup
	for _, m := range w.machines() {
		starting.Go(func() {
			defer m.power.Unlock()
			w.start(m)
		})
	}
	starting.Wait()
	w.tasks.Go(w.watchProgress)
	return w
}

func (w *world) close() {
	w.cancel()
	for _, m := range w.machines() {
		w.ended(m, "is turned off")
	}
	w.cluster.Close()
	w.tasks.Wait()
}

// addMachine returns a new machine, whose power the caller holds.
func (w *world) addMachine() *machine {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.all) >= w.nodes {
		w.cluster.AddMachine()
	}
	m := &machine{Machine: w.cluster.Machine(len(w.all)), rand: fork(w.rand)}
	m.Skew.Store(int64(w.clockSteps - w.clockBehind))
	m.power.Lock()
	w.all = append(w.all, m)
	return m
}

func (w *world) machines() []*machine {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.all)
}

// processes returns those that run.
func (w *world) processes() (list []*process) {
	for _, m := range w.machines() {
		if p := m.process.Load(); p != nil {
			list = append(list, p)
		}
	}
	return list
}

// ready returns the processes that report ready.
func (w *world) ready() []*process {
	list := w.processes()
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.DeleteFunc(list, func(p *process) bool { return p.readySince.IsZero() })
}

// step is called before each step of a move, a transfer, a replay or a backup. It makes some steps
// slow, and lets faults begin in them.
func (w *world) step(ctx context.Context, m *machine, what string) {
	if f := w.atStep.Load(); f != nil {
		(*f)(ctx, what)
	}
	w.mu.Lock()
	chance, slow := m.rand.IntN(8), between(m.rand, 0, 150*time.Millisecond)
	w.mu.Unlock()
	if chance == 0 {
		select {
		case w.steps <- struct{}{}:
		default:
		}
	}
	if chance < 2 {
		worldtest.Pause(ctx, slow)
	}
}

func (w *world) newRand() *rand.Rand {
	w.mu.Lock()
	defer w.mu.Unlock()
	return fork(w.rand)
}

// until waits until check returns nil. It returns the last error if that takes longer than limit.
func until(limit time.Duration, check func() error) error {
	for end := time.Now().Add(limit); ; time.Sleep(500 * time.Millisecond) {
		if err := check(); err == nil || time.Now().After(end) {
			return err
		}
	}
}

// fork returns a source for another goroutine.
func fork(r *rand.Rand) *rand.Rand { return rand.New(rand.NewPCG(r.Uint64(), r.Uint64())) }

func between(r *rand.Rand, least, most time.Duration) time.Duration {
	return least + time.Duration(r.Int64N(int64(most-least)+1))
}

// pick returns one of list, and the zero value if it is empty. It always draws one number.
func pick[T any](r *rand.Rand, list ...T) (one T) {
	if n := r.Uint64(); len(list) > 0 {
		one = list[n%uint64(len(list))]
	}
	return one
}

func oneIn(r *rand.Rand, n int) bool { return r.IntN(n) == 0 }
