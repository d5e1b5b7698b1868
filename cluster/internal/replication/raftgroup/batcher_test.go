package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/cluster/internal/scheduling/batching"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// logged is an entry that the test has not applied yet. It is raft's future for that.
type logged struct {
	entry *shoalpb.Entry
	done  chan any // the response, or an error
	got   any
}

func (l *logged) Error() error {
	l.got = <-l.done
	err, _ := l.got.(error)
	return err
}

func (l *logged) Index() uint64 { return 1 }
func (l *logged) Response() any { return l.got }

var _ raft.ApplyFuture = (*logged)(nil)

// batcherRig runs a batcher, and plays raft for it.
type batcherRig struct {
	*batcher
	t      *testing.T
	cancel context.CancelFunc
	joined bool // what is sent next
	paced  bool
	from   batching.Sender

	mu   sync.Mutex // guards the fields below; the test may read them when the batcher is idle
	log  []*logged
	err  error // of the next entries
	over []string
}

func newBatcherRig(t *testing.T) *batcherRig {
	x := &batcherRig{batcher: newBatcher(), t: t}
	ctx, cancel := context.WithCancel(t.Context())
	x.cancel = cancel
	go x.run(ctx, func(data []byte) (future, error) {
		x.mu.Lock()
		defer x.mu.Unlock()
		if x.err != nil {
			return future{}, x.err
		}
		e, err := new(shoalpb.Decoder).Entry(data)
		if err != nil {
			t.Error(err)
		}
		l := &logged{entry: e, done: make(chan any, 1)}
		x.log = append(x.log, l)
		return future{l, nil}, nil
	})
	go x.complete(ctx)
	return x
}

// send proposes ticks with these numbers and size more bytes. It returns when the batcher has
// done all that it can.
func (x *batcherRig) send(size int, numbers ...uint64) {
	x.t.Helper()
	for _, n := range numbers {
		p := &shoalpb.Proposal{Tick: &shoalpb.Tick{WallMs: n}}
		data, err := p.MarshalVT()
		if err != nil {
			x.t.Fatal(err)
		}
		batch := size > 0
		if batch {
			b := &shoalpb.Batch{Boot: n, Node: strings.Repeat("n", size)}
			if data, err = b.MarshalVT(); err != nil {
				x.t.Fatal(err)
			}
		}
		if !x.propose(x.t.Context(), &proposal{data: data, batch: batch, joined: x.joined, paced: x.paced, from: x.from, done: func(r Result, err error) {
			x.mu.Lock()
			defer x.mu.Unlock()
			x.over = append(x.over, fmt.Sprint(n, r.Refused, err))
		}}) {
			x.t.Fatal("not proposed")
		}
	}
	synctest.Wait()
}

// entries returns the numbers in each entry since the last call.
func (x *batcherRig) entries() string {
	var all []string
	for _, l := range x.log {
		text := ""
		for _, p := range l.entry.Proposals {
			text += fmt.Sprint(p.GetTick().GetWallMs() + p.GetBatch().GetBoot())
		}
		all = append(all, text)
	}
	return strings.Join(all, " ")
}

// apply applies the oldest entry, which refuses each proposal with "!".
func (x *batcherRig) apply() {
	results := make([]Result, len(x.log[0].entry.Proposals))
	for i := range results {
		results[i].Refused = "!"
	}
	x.answer(results)
}

func (x *batcherRig) answer(response any) {
	x.mu.Lock()
	x.log[0].done <- response
	x.log = x.log[1:]
	x.mu.Unlock()
	synctest.Wait()
}

func (x *batcherRig) expect(step, entries, over string) {
	x.t.Helper()
	if got := x.entries(); got != entries {
		x.t.Errorf("%s: the log has %q, want %q", step, got, entries)
	}
	if got := strings.Join(x.over, " "); got != over {
		x.t.Errorf("%s: answered are %q, want %q", step, got, over)
	}
	x.forget()
}

// forget forgets the answers, and sets the error of the next entries.
func (x *batcherRig) forget(err ...error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.over, x.err = nil, errors.Join(err...)
}

// TestProposalsShareEntries: what comes while two entries are under way goes into the next one.
func TestProposalsShareEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newBatcherRig(t)
		defer x.cancel()
		x.send(0, 1)
		x.send(0, 2)
		x.send(0, 3, 4, 5)
		x.expect("three at once", "1 2", "")
		x.apply()
		x.expect("room for one entry", "2 345", "1!<nil>")
		x.send(0, 6)
		x.apply()
		x.apply()
		x.expect("all but the last", "6", "2!<nil> 3!<nil> 4!<nil> 5!<nil>")
		x.apply()
		x.expect("the last", "", "6!<nil>")
	})
}

// TestJoinedProposalsWait: they wait while an entry is under way, and for joinedEntryInterval after it, but not
// when one comes that is in a hurry.
func TestJoinedProposalsWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newBatcherRig(t)
		defer x.cancel()
		x.joined = true
		x.send(0, 1)
		x.expect("the first", "1", "")
		x.send(0, 2, 3)
		time.Sleep(2 * joinedEntryInterval)
		x.send(0, 4)
		x.expect("an entry is under way", "1", "")
		x.apply()
		x.expect("room", "234", "1!<nil>")
		x.apply()
		x.forget()
		x.send(0, 5)
		x.expect("another so soon", "", "")
		time.Sleep(joinedEntryInterval)
		synctest.Wait()
		x.expect("later", "5", "")
		x.send(0, 6)
		x.joined = false
		x.send(0, 7)
		x.expect("in a hurry", "5 67", "")
		x.apply()
		x.apply()
	})
}

// TestPacedProposalsWaitInABusyGroup: the first ones do not wait, not even for a round. Later ones wait for the beat
// that their answer names, unless they are large or somebody is in a hurry.
func TestPacedProposalsWaitInABusyGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newBatcherRig(t)
		defer x.cancel()
		x.joined = true
		x.send(0, 1)
		x.apply()
		x.forget()
		x.send(0, 2)
		x.paced = true
		x.send(0, 3)
		x.expect("an idle group", "23", "")
		hasEntry := func() bool {
			synctest.Wait()
			x.mu.Lock()
			defer x.mu.Unlock()
			return len(x.log) > 0
		}
		time.Sleep(2 * time.Millisecond)
		for entries := 0; hasEntry(); entries++ {
			if entries > 100 {
				t.Fatal("the group never gets busy")
			}
			x.apply()
			x.forget()
			x.send(0, 4)
		}
		var got Result
		x.propose(t.Context(), &proposal{joined: true, paced: true, came: time.Now(), done: func(r Result, _ error) { got = r }})
		began := time.Now()
		for !hasEntry() {
			time.Sleep(time.Microsecond * 100)
		}
		x.apply()
		x.forget()
		if waited := time.Since(began); got.BeatAfter != waited || got.BeatInterval < waited {
			t.Errorf("it has waited for %v, and is told %+v", waited, got)
		}
		x.send(0, 5)
		x.expect("the next beat", "", "")
		x.send(pacedEntryBytes, 6)
		x.expect("a large one", "56", "")
		x.apply()
		x.forget()
		x.send(0, 7)
		x.joined, x.paced = false, false
		x.send(0, 8)
		x.expect("in a hurry", "78", "")
		x.apply()
	})
}

// TestJoinedProposalsWaitForAllNodes: the slower the nodes are, the more proposals share an entry. A
// node that hangs does not stop the others.
func TestJoinedProposalsWaitForAllNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newBatcherRig(t)
		defer x.cancel()
		known, moves := false, make(chan struct{})
		x.known = func() (bool, <-chan struct{}) { return known, moves }
		x.joined = true
		x.send(0, 1)
		x.apply()
		x.forget()
		x.send(0, 2)
		time.Sleep(maxKnownWait - time.Millisecond)
		x.send(0, 3)
		x.expect("a node lacks the last entry", "", "")
		time.Sleep(time.Millisecond)
		synctest.Wait()
		x.expect("it hangs", "23", "")
		x.apply()
		x.forget()
		x.send(0, 4)
		time.Sleep(joinedEntryInterval)
		x.joined = false
		x.send(0, 5)
		x.expect("somebody is in a hurry", "45", "")
		x.apply()
		x.forget()
		x.joined = true
		x.send(0, 6)
		time.Sleep(joinedEntryInterval)
		synctest.Wait()
		known = true
		close(moves)
		synctest.Wait()
		x.expect("all know it", "6", "")
		x.apply()
	})
}

// TestJoinedBatchesWaitForRegulars: the batches of nodes with crowds share an entry. Nobody waits long for a node
// that does not come, and neither a batch in a hurry nor a proposal of the leader waits for it at all.
func TestJoinedBatchesWaitForRegulars(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newBatcherRig(t)
		defer x.cancel()
		x.regulars.Patience, x.joined = directoryRoundWait, true
		send := func(nodes ...uint64) {
			for _, n := range nodes {
				x.from = batching.Sender{Name: fmt.Sprint(n), Again: true}
				x.send(1, n)
			}
		}
		next := func(step, entries string) {
			t.Helper()
			synctest.Wait()
			x.expect(step, entries, "")
			for len(x.log) > 0 {
				x.apply()
			}
			x.forget()
			time.Sleep(joinedEntryInterval)
		}
		send(1)
		next("nobody is known", "1")
		send(2, 3)
		time.Sleep(directoryRoundWait - time.Millisecond)
		send(1)
		next("all have come", "231")
		x.send(0, 9)
		next("the leader's own", "9")
		send(3, 2)
		time.Sleep(directoryRoundWait)
		next("one does not come", "32")
		send(2)
		x.joined = false
		send(4)
		next("in a hurry", "24")
	})
}

// TestEntriesAreBounded: an entry ends before it is too large, and a proposal that is too large
// for any has its own.
func TestEntriesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newBatcherRig(t)
		defer x.cancel()
		x.send(0, 1)
		x.send(0, 2)
		x.send(maxEntryBytes*2/5, 3, 4, 5)
		x.send(2*maxEntryBytes, 6)
		x.send(0, 7)
		entries := ""
		for range 6 {
			entries += strings.Split(x.entries(), " ")[0] + " "
			x.apply()
		}
		if entries != "1 2 34 5 6 7 " {
			t.Errorf("the entries are %s", entries)
		}
	})
}

// TestUnknownOutcome: if raft fails, or answers something else than was asked, nobody is told
// that his change is committed.
func TestUnknownOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newBatcherRig(t)
		defer x.cancel()
		x.forget(ErrNotLeader)
		x.send(0, 1, 2)
		x.expect("not the leader", "", fmt.Sprint("1", ErrNotLeader, " 2", ErrNotLeader))
		x.send(0, 3)
		x.answer(raft.ErrLeadershipLost)
		x.expect("no longer the leader", "", "3"+raft.ErrLeadershipLost.Error())
		for _, response := range []any{nil, errors.New("late"), []Result{}, []Result{{}, {}}} {
			x.send(0, 4)
			x.answer(response)
			if len(x.over) != 1 || x.over[0] == "4<nil>" {
				t.Errorf("raft answers %v, and the proposal gets %v", response, x.over)
			}
			x.forget()
		}
	})
}

// TestFullQueueMakesCallersWait: a caller that gives up hears nothing more.
func TestFullQueueMakesCallersWait(t *testing.T) {
	b := newBatcher() // nobody runs it
	for range maxQueuedProposals {
		if !b.propose(t.Context(), &proposal{}) {
			t.Fatal("not proposed")
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if b.propose(ctx, &proposal{}) || len(b.in) != maxQueuedProposals {
		t.Error("the queue has no bound")
	}
}
