package sim

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// historyScenario runs f on a cluster with histories in small files, takes a backup, and restores it.
func historyScenario(t *testing.T, set settings, f func(scene)) {
	simulate(t, t.Name(), func(t *testing.T, h *servertest.History) {
		set.tails, set.histories.lateBy = cluster.TailSizes{HeadMessages: 32, BlockBytes: 400, PartBytes: 2000}, 10*time.Second
		r := rand.New(rand.NewPCG(1, 1))
		w := newWorld(t, h, r, set)
		l := w.newLoad()
		if w.awaitHealed() {
			l.beginHistories()
			l.addClients(r)
			time.Sleep(15 * time.Second) // a checkpoint has written files, and the readers have begun
			f(scene{w, l, r})
			if !w.awaitHealed() || !takeBackup(w, r, 0) {
				w.Violate(available, "", "a backup fails")
			}
			w.finish(l)
		}
		l.stop()
		if w.close(); h.HasFailed() {
			return
		}
		plan{settings: set}.runRestore(t, r, w, l.Clients, w.backup.Load())
		for _, what := range []string{"overtaken", "queries", "restored readers"} {
			if h.Counted(what) == 0 {
				t.Errorf("the run has not reached %q", what)
			}
		}
	})
}

// TestHistoryOutlivesItsLeader: replays go on without a gap or a double when the history's leader loses power, when
// sessions move to a new shard, and after a restore.
func TestHistoryOutlivesItsLeader(t *testing.T) {
	set := usual(3, 2)
	set.histories = newHistoryRun(1)
	set.histories.areBackedUp, set.histories.short.MaxAgeMs, set.histories.short.MaxBytes = true, 0, 4<<10
	historyScenario(t, set, func(s scene) {
		info, err := s.ready()[0].Node().FindHistory(s.running, s.histories.whole.Name)
		if err != nil || info.GetFileBytes() == 0 {
			s.Violate(inHistory, "", "the history has no files: %v (%v)", info, err)
			return
		}
		leader, _ := s.leaderOf(shoalpb.GroupName(info.Group))
		s.powerOff(leader)
		time.Sleep(5 * time.Second)
		if s.start(leader); s.awaitHealed() && !addShards(s.world, s.r, 0) {
			s.Violate(available, "", "no shard is added")
		}
	})
}

// TestUnreadHistoryIsRestored: a single node restarts while messages age. Its backup has only what readers have not read.
func TestUnreadHistoryIsRestored(t *testing.T) {
	set := usual(1, 1)
	set.histories = newHistoryRun(2)
	set.histories.areBackedUp, set.histories.short.MaxAgeMs, set.histories.short.MaxBytes = false, 2000, 1<<30
	historyScenario(t, set, func(s scene) {
		s.powerOff(s.machines()...)
		time.Sleep(3 * time.Second)
		s.start(s.machines()[0])
	})
}

// TestIsolatedLeaderEndsNoRange: a connector's rewind ends at the end of the history. A leader that may lack the newest
// messages does not know where that is, so it must not answer.
func TestIsolatedLeaderEndsNoRange(t *testing.T) {
	simulate(t, t.Name(), func(t *testing.T, h *servertest.History) {
		w := newWorld(t, h, rand.New(rand.NewPCG(1, 1)), usual(3, 1))
		defer w.close()
		if !w.awaitHealed() {
			return
		}
		w.cluster.AwaitLeaders()
		leader, others := scene{world: w}.leaderOf("shard-1")
		p := leader.process.Load()
		_, err := p.Histories().Add(w.running, histories.Definition{Name: "h", Topics: []string{"t"}})
		info, _ := p.Node().FindHistory(w.running, "h")
		if info == nil {
			t.Fatal(err)
		}
		cursor := &shoalpb.HistoryCursor{Name: "h", Id: info.State.Id, End: new(uint64(10))}
		request := &shoalpb.HistoryRequest{Group: info.Group, Name: "h", Cursor: cursor, Limit: 1, Bytes: 1, Follow: true}
		if reply := p.Node().Leads.AcceptHistory(w.running, request); !reply.AtEnd {
			t.Fatalf("with a majority, the leader answers %v", reply)
		}
		defer w.cut([]*machine{leader}, others, true)()
		if reply := p.Node().Leads.AcceptHistory(w.running, request); !reply.NotLeader {
			t.Errorf("without a majority, the leader answers %v", reply)
		}
	})
}
