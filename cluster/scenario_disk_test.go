package cluster

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/state/lease"
	"github.com/shoalmq/shoal/cluster/link"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// unready wants a node to say why it is not ready.
func unready(n *testNode, reason string) error {
	err := n.Ready()
	if err == nil {
		return errors.New("it is ready")
	}
	if !strings.Contains(err.Error(), reason) {
		return err
	}
	return nil
}

// A disk with fsyncs that take long is slow, not dead: with slow failure detection, all goes on.
func TestScenarioSlowDisk(t *testing.T) {
	skipIfShort(t)
	testScenarioSlowDisk(t, 3)
}

func testScenarioSlowDisk(t *testing.T, size int) {
	worldtest.Run(t, func(t *testing.T) {
		c := newSized(t, size, 1, func(c *Config) { c.Detection = lease.Slow })
		c.lead(0, "n1")
		c.lead(1, "n1")
		sub := c.at("n1").open(t, "sub", true, 1000)
		sub.subscribe("a", 1)
		defer c.disk("n1").Slow(time.Second)()
		for i := range 5 {
			sub.publish("a", 1, fmt.Sprint(i))
		}
		sub.expect("0", "1", "2", "3", "4")
		if n := c.node("n1"); !(diskStatus{health: n.health, logs: n.logs}).IsSlow() {
			t.Error("n1 does not know that its disk is slow")
		}
		if limit := c.node("n1").health.hangLimit(); limit != slowHangTime {
			t.Errorf("a commit of a slow disk may take %v, want %v", limit, slowHangTime)
		}
		c.ready()
	})
}

// When no disk has space, what would be stored is refused, and whatever makes space
// goes on: on one node, and on several, of which none gives its leaderships away.
func TestScenarioNoSpace(t *testing.T) {
	skipIfShort(t)
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint(size), func(t *testing.T) { testScenarioNoSpace(t, size) })
	}
}

func testScenarioNoSpace(t *testing.T, size int) {
	worldtest.Run(t, func(t *testing.T) {
		c := newSized(t, size, 2)
		for id := range uint32(3) {
			c.lead(id, "n1")
		}
		away := c.clientIn(1, "away")
		c.away("n1", away, "a")
		here := c.node("n1").open(t, c.clientIn(2, "here"), true, 1000)
		here.subscribe("own", 1)
		live := c.node("n1").open(t, "live", true, 0)
		live.subscribe("live", 1)
		pub := c.node("n1").open(t, "pub", true, 0)
		pub.publish("a", 1, "before")
		retain := func(topic, payload string) error {
			done := make(chan error, 1)
			pub.link.Publish(retainedMessage(topic, 1, payload), func(err error) { done <- err })
			return wait(t, "publish a retained message", done)
		}
		for _, topic := range []string{"r0", "r1", "r2"} {
			if err := retain(topic, "old"); err != nil {
				t.Fatal(err)
			}
		}
		subscribe := func(filter string) error {
			done := make(chan error, 1)
			here.link.Subscribe([]*shoalpb.Subscription{{Filter: filter, Qos: 1}}, func(_ []bool, err error) { done <- err })
			return wait(t, "subscribe "+filter, done)
		}

		var mends []func()
		for _, name := range c.names {
			mends = append(mends, c.disk(name).Fill())
		}
		for _, n := range c.up() {
			eventually(t, n.config.NodeID+" knows", func() error {
				if !n.health.IsFull(1) || !n.health.IsFull(2) {
					return errors.New("the shards have space")
				}
				return nil
			})
		}
		if err := wait(t, "publish", pub.publishing("a", 1, "refused")); !errors.Is(err, session.ErrNoSpace) {
			t.Errorf("a message for a session: %v", err)
		}
		if err := retain("r0", "new"); !errors.Is(err, session.ErrNoSpace) {
			t.Errorf("a retained message: %v", err)
		}
		if err := subscribe("another"); !errors.Is(err, session.ErrNoSpace) {
			t.Errorf("a new subscription: %v", err)
		}
		held, isHeld := make(chan bool, 4), new(atomic.Bool)
		mqtt3 := c.node("n1").openWith(t, session.OpenRequest{Client: "mqtt3", CleanStart: true, Holder: holder(func(shortage error) {
			if is := shortage != nil; isHeld.Swap(is) != is { // it is told each second
				held <- is
			}
		})}, nil)
		first, second := mqtt3.publishing("a", 1, "held"), mqtt3.publishing("live", 1, "behind")
		if !wait(t, "the connection is told that it is held", held) {
			t.Error("it was told that it is not")
		}
		for topic, c := range map[string]*client{"r1": pub, "r2": mqtt3} { // new subscriptions wait for these
			done := make(chan struct{})
			c.link.Retain(retainedMessage(topic, 0, "new"), func() { close(done) })
			wait(t, "a retained message of QoS 0", done)
		}
		if got, err := pub.n.registers("#"); err != nil || fmt.Sprint(got) != "map[r0:old]" {
			t.Errorf("a later message of r1 and r2 was discarded, one of r0 refused: got %v, %v", got, err)
		}

		if err := subscribe("own"); err != nil {
			t.Errorf("a subscription that stands: %v", err)
		}
		pub.publish("live", 1, "1") // nobody stores it
		live.expect("1")
		if err := retain("r0", ""); err != nil {
			t.Errorf("delete a retained message: %v", err)
		}
		again := c.node("n1").open(t, away, false, 1000)
		again.expect("before")
		c.ready()
		for id := range uint32(3) {
			if now := c.leader(id); now != "n1" {
				t.Errorf("%s is led by %s", shoalpb.GroupName(id), now)
			}
		}
		select {
		case err := <-first:
			t.Errorf("a message was answered without space: %v", err)
		case err := <-second:
			t.Errorf("a message has overtaken another: %v", err)
		default:
		}

		for _, mend := range mends {
			mend()
		}
		for _, done := range []<-chan error{first, second} {
			if err := wait(t, "what was held", done); err != nil {
				t.Error(err)
			}
		}
		if wait(t, "the connection is told", held) {
			t.Error("it is still held")
		}
		pub.publish("a", 1, "after")
		again.expect("before", "held", "after")
		if err := subscribe("another"); err != nil {
			t.Error(err)
		}
	})
}

// Who closes a connection whose messages wait for space gives them up: the session is
// free, and nothing of it waits.
func TestScenarioCloseWithoutSpace(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 1, 1)
		sub := c.node("n1").open(t, "sub", true, 1000)
		sub.subscribe("a", 1)
		mend := c.disk("n1").Fill()
		eventually(t, "the disk is low", func() error {
			if !c.node("n1").health.IsFull(1) {
				return errors.New("it has space")
			}
			return nil
		})
		pub := c.node("n1").openWith(t, session.OpenRequest{Client: "pub", CleanStart: true, ExpirySeconds: 1000, Holder: holder(func(error) {})}, nil)
		pub.publishing("a", 1, "given up")
		pub.link.Close(session.CloseRequest{})
		eventually(t, "the connection drains", func() error {
			if !pub.link.(*link.Link).HasDrained() {
				return errors.New("it has not")
			}
			return nil
		})
		mend()
		eventually(t, "there is space", func() error {
			return wait(t, "publish", sub.publishing("a", 1, "next"))
		})
		sub.expect("next")
	})
}

// Operators delete sessions and retained messages on a disk that these have filled.
func TestDeleteWithoutSpace(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 1, 1)
		n := c.node("n1")
		c.away("n1", "gone", "a")
		pub := n.open(t, "pub", true, 0)
		pub.publish("a", 1, "waits")
		done := make(chan error, 1)
		pub.link.Publish(&shoalpb.Message{Topic: "kept", Payload: []byte("x"), Qos: 1, Retain: true}, func(err error) { done <- err })
		c.must(wait(t, "publish", done))
		c.disk("n1").Fill()
		eventually(t, "the disk is low", func() error {
			if !n.health.IsFull(1) {
				return errors.New("it has space")
			}
			return nil
		})
		if found, err := n.DeleteSession(t.Context(), "gone"); !found || err != nil {
			t.Errorf("delete the session: found %v, %v", found, err)
		}
		c.must(n.ClearRetained(t.Context(), []string{"kept"}))
		if s := c.stats(1); s.Queued > 0 || s.Retained > 0 || s.Durable > 0 {
			t.Errorf("left: %+v", s)
		}
	})
}

// TestWorthCompacting: half of the file has to be free, and the copy has to have space.
func TestWorthCompacting(t *testing.T) {
	const mb = 1 << 20
	for _, tt := range []struct {
		size, pages, free uint64
		worth             bool
	}{
		{1000 * mb, 501 * mb, 1000 * mb, true}, {1000 * mb, 499 * mb, 10000 * mb, false},
		{1000 * mb, 600 * mb, 799 * mb, false}, {1000 * mb, 600 * mb, 800 * mb, true},
		{100 * mb, 100 * mb, 10000 * mb, false}, {100 * mb, 100 * mb, 800 * mb, true},
		{3 * mb, 3 * mb, mb, false}, {4 * mb, 4 * mb, mb, true},
	} {
		if worth := isWorthCompacting(tt.size, tt.pages, tt.free); worth != tt.worth {
			t.Errorf("%+v: %v", tt, worth)
		}
	}
}

// TestLow is what counts as too little space.
func TestLow(t *testing.T) {
	const want = 100
	for _, tt := range []struct {
		disk, pages uint64
		was, low    bool
	}{
		{disk: 100}, {disk: 99, low: true}, {disk: 60, pages: 40}, {disk: 60, pages: 39, low: true},
		{disk: 49, pages: 1000, low: true}, {disk: 50, pages: 1000},
		{disk: 149, was: true, low: true}, {disk: 50, pages: 100, was: true}, {disk: 50, pages: 99, was: true, low: true},
	} {
		if low := (freeSpace{tt.disk, tt.pages}).isLow(want, tt.was); low != tt.low {
			t.Errorf("%+v: %v", tt, low)
		}
	}
}

// TestLowEndsWithoutItsMargin: a small disk never has one and a half times min-free-bytes.
func TestLowEndsWithoutItsMargin(t *testing.T) {
	var s spaceState
	now, low := time.Now(), false
	for i, step := range []struct {
		after time.Duration
		free  uint64
		low   bool
	}{
		{0, 99, true}, {time.Hour, 99, true}, {spaceSettleTime - 1, 100, true}, {1, 100, false}, {1, 100, false},
		{1, 99, true}, {1, 150, false},
	} {
		now = now.Add(step.after)
		if low = s.isLow(freeSpace{disk: step.free}, 100, now, low); low != step.low {
			t.Errorf("step %d: %t", i, low)
		}
	}
}

// holder stands for a connection with MQTT 3.
type holder func(shortage error)

func (h holder) Held(shortage error) { h(shortage) }
func (holder) Waits(error) bool      { return true }
func (holder) UnreadAcks() int       { return 0 }
