package leader

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/scheduling/batching"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// shelves answer for the leaders of all shards: they have topics by shard, in order.
type shelves struct {
	topics [][]string
	// moved, if not nil, is called before each answer of a page. Then topics may move.
	moved func()
	// moves is how many transfers each shard knows of.
	moves []uint64
	mu    sync.Mutex
	// page is how many topics a leader examines for one page. deposed counts the answers of
	// leaders that do not lead any more.
	page, deposed int
	// old leaders do not understand questions about several filters.
	old bool
}

func (s *shelves) AcceptRetained(_ context.Context, r *shoalpb.RetainedRequest) *shoalpb.RetainedReply {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.moved != nil {
		s.moved()
		if s.moves[r.Group]+1 != r.Moves {
			return &shoalpb.RetainedReply{NotLeader: true}
		}
	}
	if s.deposed > 0 {
		s.deposed--
		return &shoalpb.RetainedReply{NotLeader: true}
	}
	reply := &shoalpb.RetainedReply{}
	if len(r.Any) > 0 && !s.old {
		for _, filter := range r.Any {
			reply.Some = append(reply.Some, slices.ContainsFunc(s.topics[r.Group], func(name string) bool { return topic.MatchOne(filter, name) }))
		}
		return reply
	}
	examined := 0
	for _, name := range s.topics[r.Group] {
		if topic.CompareNames(name, r.After) <= 0 {
			continue
		}
		if examined++; examined > s.page {
			reply.More = true
			break
		}
		reply.After = name
		if topic.MatchOne(r.Filter, name) {
			reply.Messages = append(reply.Messages, &shoalpb.Message{Topic: name})
		}
	}
	return reply
}

// noDeadline hides Deadline, which panics in virtual time, from rapid.
type noDeadline struct{ testing.TB }

// TestPagesOfAllShards: a new subscription gets each retained message once, although they are in several shards, and a
// leader may examine many topics without finding one.
func TestPagesOfAllShards(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := clustertest.New(t, "a")
		x.OpenDirectory(nil, nil)
		const shards = 3
		x.Create(shards, "a")
		reading := task.NewSet(t.Context())
		t.Cleanup(reading.Wait)
		settled := make(map[uint32]int) // by shard of the registers
		registers := NewRegisters(reading, x.Peers, func(_ context.Context, r *shoalpb.SettleRequest) *shoalpb.SettleReply {
			if r.Group == 0 {
				settled[r.Register]++
			}
			return &shoalpb.SettleReply{}
		})
		rapid.Check(noDeadline{t}, func(t *rapid.T) {
			s := &shelves{topics: make([][]string, shards+1), page: rapid.IntRange(1, 5).Draw(t, "page"), deposed: rapid.IntRange(0, 20).Draw(t, "deposed") / 20}
			registers.readLocal = s.AcceptRetained
			filter := rapid.SampledFrom([]string{"#", "a/+", "b", "a/1"}).Draw(t, "filter")
			var want []string
			for _, name := range []string{"a/1", "a/2", "a/3", "a-b", "b", "b/1", "b!", "c", "d"} {
				if group := x.View.RegisterOf(name); rapid.Bool().Draw(t, name) {
					s.topics[group] = append(s.topics[group], name)
					if topic.MatchOne(filter, name) {
						want = append(want, name)
					}
				}
			}
			clear(settled)
			var got []string
			for at := (session.RetainedCursor{}); !at.Done; {
				page, _, next, err := registers.Page(context.Background(), filter, at, 0)
				if err != nil {
					t.Fatal(err)
				}
				for _, m := range page {
					got = append(got, m.Topic)
				}
				at = next
			}
			if !slices.Equal(got, want) {
				t.Fatalf("%s: got %v, want %v", filter, got, want)
			}
			if !HasWildcard(filter) && settled[0] > 0 {
				t.Fatalf("%s waits for messages of all shards", filter)
			}
			if len(settled) == 0 {
				t.Fatal("read without a wait for messages that are on their way")
			}
		})
	})
}

// TestTopicsMove: a new subscription gets each retained message once and in order, although topics move to other
// shards meanwhile. The shards and the reader learn of that one after the other.
func TestTopicsMove(t *testing.T) {
	names := []string{"a", "a/1", "a/2", "a-b", "b", "b/1", "c", "d", "e", "f", "g", "h"}
	for seed := range uint64(40) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				x := clustertest.New(t, "a")
				x.OpenDirectory(nil, nil)
				x.Create(2, "a")
				x.Commit(&shoalpb.Proposal{AddShards: &shoalpb.AddShards{Shards: 4}})
				random := rand.New(rand.NewPCG(seed, 0))
				s := &shelves{topics: make([][]string, 5), page: 1 + random.IntN(5), moves: make([]uint64, 5)}
				learn := func(shard int) {
					s.moves[shard], s.topics[shard] = x.View.Moves(), nil
					for _, name := range names {
						if int(x.View.RegisterOf(name)) == shard {
							s.topics[shard] = append(s.topics[shard], name)
						}
					}
				}
				for shard := 1; shard <= 4; shard++ {
					learn(shard)
				}
				var now *shoalpb.Transfer // under way
				s.moved = func() {
					switch shard := 1 + random.IntN(4); {
					case random.IntN(2) == 0:
					case slices.Min(s.moves[1:]) < x.View.Moves():
						learn(shard)
					case now != nil:
						x.Commit(&shoalpb.Proposal{Transfer: &shoalpb.Transfer{Number: now.Number, Step: shoalpb.Transfer_STEP_DONE}})
						now = nil
					default:
						x.View.Read(func(d *routing.Machine) { now = d.PlanTransfer(300) })
						if now != nil {
							x.Commit(&shoalpb.Proposal{Transfer: now})
						}
					}
				}
				reading := task.NewSet(t.Context())
				registers := NewRegisters(reading, x.Peers, func(context.Context, *shoalpb.SettleRequest) *shoalpb.SettleReply { return &shoalpb.SettleReply{} })
				registers.readLocal = s.AcceptRetained
				var got []string
				for at := (session.RetainedCursor{}); !at.Done; {
					page, _, next, err := registers.Page(t.Context(), "#", at, 0)
					if err != nil {
						t.Fatal(err)
					}
					for _, m := range page {
						got = append(got, m.Topic)
					}
					at = next
				}
				if !slices.Equal(got, names) {
					t.Fatalf("got %v, want %v", got, names)
				}
				reading.Wait()
			})
		})
	}
}

// TestAnyRetained: a new subscription waits for no retained messages exactly if there are none.
func TestAnyRetained(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := clustertest.New(t, "a")
		x.OpenDirectory(nil, nil)
		const shards = 3
		x.Create(shards, "a")
		reading := task.NewSet(t.Context())
		t.Cleanup(reading.Wait)
		registers := NewRegisters(reading, x.Peers, func(context.Context, *shoalpb.SettleRequest) *shoalpb.SettleReply { return &shoalpb.SettleReply{} })
		filters := []string{"#", "a/+", "b", "a/1", "$x/#", "$x/1", "+/1"}
		rapid.Check(noDeadline{t}, func(t *rapid.T) {
			s := &shelves{topics: make([][]string, shards+1), old: rapid.IntRange(0, 9).Draw(t, "old") == 0}
			registers.readLocal = s.AcceptRetained
			names := rapid.SliceOfDistinct(rapid.SampledFrom([]string{"a/1", "a/2", "b", "b/1", "$x/1", "$x/2"}), rapid.ID).Draw(t, "names")
			for _, name := range names {
				group := x.View.RegisterOf(name)
				s.topics[group] = append(s.topics[group], name)
			}
			some, err := registers.Any(context.Background(), filters)
			if err != nil {
				t.Fatal(err)
			}
			for i, filter := range filters {
				want := s.old || slices.ContainsFunc(names, func(name string) bool { return topic.MatchOne(filter, name) })
				if some[i] != want {
					t.Errorf("%s: %t, want %t", filter, some[i], want)
				}
			}
		})
	})
}

// TestQuestionsAreShared: callers that wait at the same time share one call, and each gets its part of the
// answer.
func TestQuestionsAreShared(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tasks := task.NewSet(t.Context())
		q := newSearchBatcher()
		q.together.Pace = time.Second
		calls := 0
		even := func(_ context.Context, filters []string) (some []bool, err error) {
			calls++
			time.Sleep(time.Minute)
			for _, f := range filters {
				if f == "error" {
					return nil, errors.New("failed")
				}
				some = append(some, len(f)%2 == 0)
			}
			return some, nil
		}
		var callers sync.WaitGroup
		for i := range 10 {
			for _, filters := range [][]string{{"a", "bb"}, {"ccc"}, {"dddd", "bb", "a"}} {
				if i == 5 {
					filters = []string{"error"}
				}
				callers.Go(func() {
					time.Sleep(time.Duration(i) * 2 * time.Minute)
					some, err := q.search(t.Context(), tasks, batching.Sender{}, filters, even)
					if (i == 5) != (err != nil) {
						t.Errorf("%v: %v", filters, err)
					}
					for k := range some {
						if some[k] != (len(filters[k])%2 == 0) {
							t.Errorf("%v: %v", filters, some)
						}
					}
				})
			}
		}
		callers.Wait()
		if calls > 20 { // the first of each three may have its own
			t.Errorf("%d calls for 30 callers", calls)
		}
		tasks.Wait()
	})
}

// TestSearchWaitsForRegulars: the nodes that have crowds share one search, although they do not ask at the same time.
func TestSearchWaitsForRegulars(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tasks := task.NewSet(t.Context())
		defer tasks.Wait()
		q := newSearchBatcher()
		var searched []string
		search := func(_ context.Context, filters []string) ([]bool, error) {
			searched = append(searched, strings.Join(filters, ""))
			return make([]bool, len(filters)), nil
		}
		ask := func(nodes ...string) (took time.Duration) {
			time.Sleep(settleMinInterval)
			var callers sync.WaitGroup
			began := time.Now()
			for i, node := range nodes {
				callers.Go(func() {
					time.Sleep(time.Duration(i) * time.Millisecond)
					if _, err := q.search(t.Context(), tasks, batching.Sender{Name: node, Again: true}, []string{node}, search); err != nil {
						t.Error(err)
					}
				})
			}
			callers.Wait()
			return time.Since(began)
		}
		ask("a")
		ask("b", "c", "a")
		all, two := ask("c", "a", "b"), ask("a", "b")
		if got := strings.Join(searched, " "); got != "a bca cab ab" || all != 2*time.Millisecond || two != searchGatherTimeout {
			t.Errorf("the searches were for %q; that of all took %v, that without one node %v", got, all, two)
		}
	})
}

// parcels are retained messages that shards pass on to the registers of others. They move at any time.
type parcels struct {
	mu     sync.Mutex
	random *rand.Rand
	shards []parcelShard
	waits  int // how often somebody has waited for them
}

type parcelShard struct {
	term, passed uint64
	registers    []string
	outbox       []parcel
}

type parcel struct {
	topic string
	to    int
}

// post passes a message on from one shard to another.
func (p *parcels) post(from int, m parcel) {
	s := &p.shards[from]
	s.passed++
	s.outbox = append(s.outbox, m)
}

// deliver delivers some of the messages in the outbox of a shard, or all.
func (p *parcels) deliver(from int, all bool) {
	s := &p.shards[from]
	for len(s.outbox) > 0 && (all || p.random.IntN(2) == 0) {
		m := s.outbox[0]
		s.outbox = s.outbox[1:]
		p.shards[m.to].registers = append(p.shards[m.to].registers, m.topic)
	}
}

func (p *parcels) AcceptRetained(_ context.Context, r *shoalpb.RetainedRequest) *shoalpb.RetainedReply {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.deliver(p.random.IntN(len(p.shards)), false)
	s := &p.shards[r.Group]
	reply := &shoalpb.RetainedReply{Term: s.term, Passed: s.passed, Settled: len(s.outbox) == 0}
	for _, filter := range r.Any {
		reply.Some = append(reply.Some, slices.Contains(s.registers, filter))
	}
	p.deliver(p.random.IntN(len(p.shards)), false)
	return reply
}

func (p *parcels) settle(_ context.Context, r *shoalpb.SettleRequest) *shoalpb.SettleReply {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.waits++; r.Group > 0 {
		p.deliver(int(r.Group), true)
	}
	return &shoalpb.SettleReply{}
}

// TestSearchMissesNothing: a search finds each message that was retained before, also one that moves to its
// register meanwhile. If none moves, it waits for nobody.
func TestSearchMissesNothing(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := clustertest.New(t, "a")
		x.OpenDirectory(nil, nil)
		const shards = 3
		x.Create(shards, "a")
		x.View.Lease.Told(math.MaxUint64, x.View.Index())
		x.View.Lease.ToldSettled(math.MaxUint64, math.MaxUint64)
		reading := task.NewSet(t.Context())
		t.Cleanup(reading.Wait)
		rapid.Check(noDeadline{t}, func(t *rapid.T) {
			p := &parcels{random: rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 0)), shards: make([]parcelShard, shards+1)}
			registers := NewRegisters(reading, x.Peers, p.settle)
			registers.readLocal = p.AcceptRetained
			registers.localSearches.together.Pace = 0
			var topics []string
			search := func() {
				some, err := registers.Any(context.Background(), append([]string{"none"}, topics...))
				if err != nil || some[0] || slices.Contains(some[1:], false) {
					t.Fatalf("of none and %v, these are retained: %v, %v", topics, some, err)
				}
			}
			for i := range rapid.IntRange(1, 8).Draw(t, "searches") {
				p.mu.Lock()
				from := rapid.IntRange(1, shards).Draw(t, "from")
				before := rapid.IntRange(0, 5).Draw(t, "before")
				if before < 2 {
					name := fmt.Sprint("t", i)
					topics = append(topics, name)
					p.post(from, parcel{name, int(x.View.RegisterOf(name))})
				}
				if before == 1 || before == 2 { // another leader has not counted what its predecessor has passed on
					p.shards[from].term++
					p.shards[from].passed = uint64(rapid.IntRange(0, 2).Draw(t, "passed"))
				}
				p.mu.Unlock()
				search()
			}
			p.mu.Lock()
			for from := range p.shards {
				p.deliver(from, true)
			}
			p.mu.Unlock()
			search()
			search()
			p.waits = 0
			if search(); p.waits > 0 {
				t.Errorf("%d waits although no message was on its way", p.waits)
			}
		})
	})
}

// TestSearchForOthers: the directory's leader answers when it has heard that the subscriptions are
// visible. Before, publishes that were matched without them might be on their way.
func TestSearchForOthers(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := clustertest.New(t, "a")
		x.OpenDirectory(nil, nil)
		x.Create(2, "a")
		reading := task.NewSet(t.Context())
		t.Cleanup(reading.Wait)
		registers := NewRegisters(reading, x.Peers, func(context.Context, *shoalpb.SettleRequest) *shoalpb.SettleReply { return &shoalpb.SettleReply{} })
		s := &shelves{topics: make([][]string, 3)}
		s.topics[x.View.RegisterOf("a")] = []string{"a"}
		registers.readLocal = s.AcceptRetained
		visible := x.View.Lease.Visible()
		answers := make(chan *shoalpb.RetainedReply, 1)
		ask := func(ctx context.Context, visible uint64) {
			answers <- registers.AcceptSearch(ctx, &shoalpb.RetainedRequest{Any: []string{"a", "b", "+"}, Visible: visible})
		}
		ended, end := context.WithCancel(t.Context())
		end()
		if ask(ended, visible+1); !(<-answers).NotLeader {
			t.Error("an answer although the index is not visible")
		}
		go ask(t.Context(), visible+1)
		x.View.Lease.Told(math.MaxUint64, visible+1)
		if r := <-answers; !slices.Equal(r.Some, []bool{true, false, true}) {
			t.Errorf("filters with retained messages: %v", r)
		}
		if r := registers.AcceptSearch(t.Context(), &shoalpb.RetainedRequest{Filter: "a"}); !r.NotLeader {
			t.Errorf("a page of no shard: %v", r)
		}
		later := x.View.Index() + 1
		x.View.Lease.Told(math.MaxUint64, later)
		if ask(t.Context(), later); !(<-answers).NotLeader {
			t.Error("an answer although this node's directory does not have the subscriptions")
		}
	})
}

// TestNoLeaderForPages: a client is told that retained messages are not available, and is not kept waiting for ever.
func TestNoLeaderForPages(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		ctx, cancel := context.WithCancel(t.Context())
		x.registers.readLocal = (&canceller{cancel}).AcceptRetained
		_, err := x.registers.ReadRetained(ctx, &shoalpb.RetainedRequest{Group: 1, Filter: "t"})
		if want := "read retained messages of shard-1: no leader: context canceled"; !errors.Is(err, context.Canceled) || fmt.Sprint(err) != want {
			t.Errorf("%v, want %s", err, want)
		}
	})
}

// canceller does not lead, and ends the wait.
type canceller struct{ cancel func() }

func (c *canceller) AcceptRetained(context.Context, *shoalpb.RetainedRequest) *shoalpb.RetainedReply {
	c.cancel()
	return &shoalpb.RetainedReply{NotLeader: true}
}

// heavy are shards whose retained messages are large.
type heavy struct {
	mu     sync.Mutex
	topics [][]string // by shard, in order
	size   int        // of each message
}

func (h *heavy) AcceptRetained(_ context.Context, r *shoalpb.RetainedRequest) *shoalpb.RetainedReply {
	h.mu.Lock()
	defer h.mu.Unlock()
	reply := &shoalpb.RetainedReply{}
	for _, name := range h.topics[r.Group] {
		switch {
		case topic.CompareNames(name, r.After) <= 0:
		case len(reply.Messages)*h.size >= int(r.Bytes):
			reply.More, reply.After = true, reply.Messages[len(reply.Messages)-1].Topic
			return reply
		default:
			reply.Messages = append(reply.Messages, &shoalpb.Message{Topic: name, Payload: make([]byte, h.size)})
		}
	}
	return reply
}

// TestPagesOfLargeMessages: a page costs questions to all nodes, so it is full even if each shard sends only a few
// messages at a time.
func TestPagesOfLargeMessages(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		const shards, count = 6, 200
		x := clustertest.New(t, "a")
		x.OpenDirectory(nil, nil)
		x.Create(shards, "a")
		h := &heavy{topics: make([][]string, shards+1), size: retainedPageBytes/3 + 1}
		for i := range count {
			name := fmt.Sprintf("t/%03d", i)
			group := x.View.RegisterOf(name)
			h.topics[group] = append(h.topics[group], name)
		}
		registers := NewRegisters(task.NewSet(t.Context()), x.Peers, func(context.Context, *shoalpb.SettleRequest) *shoalpb.SettleReply { return &shoalpb.SettleReply{} })
		registers.readLocal = h.AcceptRetained
		pages, got := 0, 0
		for at := (session.RetainedCursor{}); !at.Done; pages++ {
			page, _, next, err := registers.Page(t.Context(), "#", at, 0)
			if err != nil {
				t.Fatal(err)
			}
			got, at = got+len(page), next
		}
		if got != count || pages > count/2 {
			t.Errorf("got %d messages on %d pages", got, pages)
		}
	})
}
