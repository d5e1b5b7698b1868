package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// settings are those of a new cluster.
type settings struct {
	nodes, shards int
	replicas      int
	repairAfter   time.Duration
	detection     string
	queueMemory   int
	logEngine     string
	strategy      string
	overflow      shoalpb.QueuePolicy // of the clients of limitedPort
	clockBehind   time.Duration       // by so much all clocks are wrong at first
	connector     *connectorRun       // nil for none
}

// world is one cluster with its network, and what is known of it.
type world struct {
	settings
	*history
	t       *testing.T
	dir     string
	net     *network
	clients *stack
	ledger  *ledger
	tasks   sync.WaitGroup // all goroutines of the simulator, and those that close nodes
	running context.Context
	cancel  context.CancelFunc
	dirs    atomic.Int32
	steps   chan struct{}                                          // see step
	atStep  atomic.Pointer[func(ctx context.Context, what string)] // of a scenario

	gaveUp sync.Map // by Client Identifier, the time.Time at which the client last gave up waiting for CONNACK

	// members is held by an operator who takes a disk away: two at once might take a majority.
	members sync.Mutex
	backup  atomic.Pointer[backupFile] // the latest

	mu   sync.Mutex
	rand *rand.Rand
	all  []*machine
	progress
	clockSet    time.Time // when the clocks of a majority were last set
	clockDoubts int       // see noteBoot
}

// newWorld starts a cluster. It ends with close.
func newWorld(t *testing.T, h *history, r *rand.Rand, s settings) *world {
	w := &world{settings: s, history: h, t: t, dir: t.TempDir(), rand: fork(r), net: newNetwork(fork(r)), steps: make(chan struct{})}
	w.clients, w.ledger = &stack{network: w.net}, newLedger(h)
	w.running, w.cancel = context.WithCancel(context.Background())
	for range s.nodes {
		w.addMachine().founder = true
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
	w.end("is turned off", nil, w.machines()...)
	w.tasks.Wait()
}

// addMachine returns a new machine, whose power the caller holds.
func (w *world) addMachine() *machine {
	w.mu.Lock()
	defer w.mu.Unlock()
	h := host(len(w.all) + 1)
	m := &machine{host: h, name: fmt.Sprint("n", h), disk: &disk{dir: w.newDir()}}
	if m.skew.Store(-int64(w.clockBehind)); h > 1 {
		m.skew.Store(w.all[0].skew.Load())
	}
	m.power.Lock()
	w.all = append(w.all, m)
	return m
}

func (w *world) newDir() string { return fmt.Sprint(w.dir, "/", w.dirs.Add(1)) }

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
func (w *world) step(ctx context.Context, what string) {
	if f := w.atStep.Load(); f != nil {
		(*f)(ctx, what)
	}
	w.mu.Lock()
	chance, slow := w.rand.IntN(8), between(w.rand, 0, 150*time.Millisecond)
	w.mu.Unlock()
	if chance == 0 {
		select {
		case w.steps <- struct{}{}:
		default:
		}
	}
	if chance < 2 {
		pause(ctx, slow)
	}
}

// until waits until check returns nil. It returns the last error if that takes longer than limit.
func until(limit time.Duration, check func() error) error {
	for end := time.Now().Add(limit); ; time.Sleep(500 * time.Millisecond) {
		if err := check(); err == nil || time.Now().After(end) {
			return err
		}
	}
}

// pause sleeps, and returns false if ctx has ended.
func pause(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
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
