package scenario_test

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/server"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// smallBudget holds about 1,000 readings of noisyMeter.
const (
	smallBudget     = 2 << 20
	smallBudgetFlag = "--max-backlog-bytes=2MiB"
	// dropOldest is for tests of who loses messages.
	dropOldest = "--queue-overflow=drop-oldest"
)

func noisyMeter(p *node, topic string) *meter {
	m := newMeter(p, topic, 2000)
	m.noise = rand.NewChaCha8([32]byte{})
	return m
}

// publishSlowly sends count readings in steps, each of which reaches its file before the next.
func (m *meter) publishSlowly(count, step int) {
	for ; count > 0 && m.publish(step); count -= step {
		time.Sleep(untilCheckpoint)
	}
}

func expectBudgetUsed(t *testing.T, p *node) {
	t.Helper()
	if size := backlogFileBytes(p); size < smallBudget*3/4 || size > smallBudget*21/20 {
		t.Errorf("the files of %s take %d bytes of %d", p.Machine, size, smallBudget)
	}
}

// TestFullDiskBudget: it acts as a full queue does with each policy, says so, and drains.
func TestFullDiskBudget(t *testing.T) {
	for _, policy := range []string{"drop-oldest", "drop-new", "reject", "block"} {
		t.Run(policy, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				p := startNode(t, smallBudgetFlag, "--queue-overflow="+policy)
				leaveSubscribed(p, "app", "t")
				m := noisyMeter(p, "t")
				m.publish(1500)
				time.Sleep(untilCheckpoint)
				s := sessionDetails(p, "app")
				if policy == "drop-oldest" {
					expectBudgetUsed(t, p)
				} else if bytes := int(s.Queued) * m.size; bytes < smallBudget*7/10 || bytes > smallBudget*17/20 { // with those in transit
					t.Errorf("the queue has %d bytes of %d, and not three quarters", bytes, smallBudget)
				}
				lost := int(s.Dropped)
				if blocks := policy == "block"; (lost == 0) != blocks || (m.answered < m.sent) != blocks || (m.rejected > 0) != (policy == "reject") {
					t.Fatalf("%d are lost: %+v", lost, m)
				}
				state := "is full"
				if policy == "block" {
					state = "has no room"
				}
				if out, _ := shoal(p, "health"); !strings.Contains(out, "The queue "+state+` for client "app" (max-backlog-bytes)`) {
					t.Error(out)
				}
				if policy == "drop-oldest" {
					expectReadings(t, p, "app", lost, m.sent)
				} else {
					expectReadings(t, p, "app", 0, m.sent-lost)
				}
				m.publish(500)
				expectReadings(t, p, "app", m.sent-500, m.sent)
			})
		})
	}
}

// TestCompressionBuysTime: the budget holds several times its size, and still holds when payloads stop compressing. A
// lower budget then deletes nothing.
func TestCompressionBuysTime(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, smallBudgetFlag, dropOldest)
		leaveSubscribed(p, "app", "t")
		m := newMeter(p, "t", 2000)
		m.publishSlowly(4000, 500)
		m.noise = rand.NewChaCha8([32]byte{})
		if m.publishSlowly(700, 100); sessionDetails(p, "app").Dropped > 0 {
			t.Fatalf("messages are dropped at %d bytes", backlogFileBytes(p))
		}
		m.publishSlowly(1000, 50)
		expectBudgetUsed(t, p)
		time.Sleep(time.Minute)
		lost := int(sessionDetails(p, "app").Dropped)
		p = restart(t, p, "--max-backlog-bytes=200KiB")
		time.Sleep(time.Minute)
		expectReadings(t, p, "app", lost, m.sent)
	})
}

// TestShardsShareDiskBudget: one queue may take nearly all of it, and gives way to a queue in another shard.
func TestShardsShareDiskBudget(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, smallBudgetFlag, dropOldest, "--shards=3")
		leaveSubscribed(p, "first", "a")
		second := "first"
		for i := 0; sessionDetails(p, second).Shard == sessionDetails(p, "first").Shard; i++ {
			second = fmt.Sprint("second", i)
			leaveSubscribed(p, second, second)
		}
		noisyMeter(p, "a").publishSlowly(1200, 1200)
		expectBudgetUsed(t, p)
		noisyMeter(p, second).publishSlowly(400, 10)
		expectBudgetUsed(t, p)
		expectReadings(t, p, second, 0, 400)
	})
}

// TestBudgetFollowsSmallestDisk: it leaves that disk its reserve, also while the node is away or something else fills it.
func TestBudgetFollowsSmallestDisk(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := servertest.NewCluster(t, servertest.Options{Founders: 3, Flags: []string{"--shards=3"}, Prepare: func(p *node, _ *config.Config, env *server.Env) {
			measure := env.Disk.Free
			env.Disk.Free = func() (uint64, error) {
				free, err := measure()
				return min(free, 3*worldtest.MinFreeBytes+uint64(p.Machine.Host)*1e9), err
			}
		}})
		nodes := startAll(c)
		for i, fault := range []func(){func() {}, func() { c.Machine(0).Disk.Fill() }, c.Machine(0).Kill} {
			fault()
			time.Sleep(70 * time.Second)
			_, page := nodes[1].Get("/metrics")
			if got := regexp.MustCompile(`shoal_shard_backlog_limit_bytes{.*`).FindString(page); !regexp.MustCompile(` 7\.5\d*e\+08$`).MatchString(got) {
				t.Errorf("step %d: %q", i, got)
			}
		}
	})
}

// TestTimeLeftComesTrue: the first loss comes when it was announced, and then nothing says that the queue will be full.
func TestTimeLeftComesTrue(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, smallBudgetFlag, dropOldest)
		leaveSubscribed(p, "app", "t")
		m := noisyMeter(p, "t")
		m.size = 1000
		run := func(span time.Duration) {
			for end := time.Now().Add(span); time.Now().Before(end); time.Sleep(time.Second) {
				m.publish(10)
			}
		}
		run(time.Minute)
		r := expectProblems(t, p, "warning queue_filling app")
		expectOutput(t, p, "\nfull in ", "session", "show", "app")
		describe(t, p).ask(200, "GET", "/api/v1/session?client=app", "", nil)
		left := time.Duration(r.LongestBacklog.FullInSeconds) * time.Second
		if run(left * 9 / 10); sessionDetails(p, "app").Dropped > 0 {
			t.Fatalf("losses before %v", left)
		}
		if run(left * 2 / 10); sessionDetails(p, "app").Dropped == 0 {
			t.Fatalf("no loss after %v", left)
		}
		run(90 * time.Second)
		expectProblems(t, p, "critical messages_lost app", "warning queue_full app")
		before, after, _ := strings.Cut(p.Log.String(), "loses messages")
		if !strings.Contains(before, "will be full") || strings.Contains(after, "will be full") {
			t.Error("the log must announce the loss, and only before it")
		}
	})
}

// TestLimitsThatAreSetCountTails: it makes no difference to them where the messages are.
func TestLimitsThatAreSetCountTails(t *testing.T) {
	for _, flag := range []string{"--max-queued-messages=300", "--max-queued-bytes=300KiB", "--max-total-queued-messages=300"} {
		worldtest.Run(t, func(t *testing.T) {
			p := servertest.StartTiny(t, 1, "--shards=1", dropOldest, flag).Process(0)
			leaveSubscribed(p, "app", "t")
			newMeter(p, "t", 1024).publish(500)
			time.Sleep(time.Second)
			s := sessionDetails(p, "app")
			if s.Queued < 270 || s.Queued > 300 {
				t.Errorf("%s: %d are queued", flag, s.Queued)
			}
			expectReadings(t, p, "app", int(s.Dropped), 500)
		})
	}
}

// TestAbsentTargetCostsOthersNothing: a connector with default limits queues more than the memory has entries for.
func TestAbsentTargetCostsOthersNothing(t *testing.T) {
	skipIfShort(t)
	target := httptest.NewServer(http.NotFoundHandler()) // the paused connector never calls it
	defer target.Close()
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 1, "--max-backlog-bytes=64MiB", "--config="+tempFile(t, "connectors: [{name: db, topics: [t], http: {url: '"+target.URL+"'}}]"))
		c.Machine(0).MemoryBytes.Store(8 << 20) // room for 12,288 entries
		p := c.Start().Process(0)
		time.Sleep(3 * time.Second)
		expectOutput(t, p, "", "connector", "pause", "db")
		newMeter(p, "t", 20).publish(14_000)
		leaveSubscribed(p, "other", "u")
		newMeter(p, "u", 20).publish(1000)
		expectReadings(t, p, "other", 0, 1000)
		expectOutput(t, p, " 14000 messages, ", "connector", "show", "db")

		newMeter(p, "t", 1000).publishSlowly(1600, 400)
		expectOutput(t, p, `"full_in_seconds"`, "connector", "show", "db", "-o", "json")
	})
}
