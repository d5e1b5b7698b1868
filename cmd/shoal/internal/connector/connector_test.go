//test:package slow

package connector

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/nodetest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestExactlyOnceWithFaults: each message becomes one row or is set aside once, in order, although commits fail, their
// answers get lost, and the session changes its owner between any two steps.
//
//test:short
func TestExactlyOnceWithFaults(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		r := startRig(t, func(r *rig, _ *Definition) {
			r.target.rejects = "bad"
			r.target.before = func() fault {
				if rand.N(8) == 0 {
					r.takeSessionAway()
				}
				return []fault{failsBeforeCommit, failsAfterCommit, noFault, noFault, noFault, noFault, noFault, noFault}[rand.N(8)]
			}
		})
		var good, bad []string
		for i := range 400 {
			list, payload := &good, fmt.Sprint(i)
			if i%7 == 3 {
				list, payload = &bad, fmt.Sprint("bad", i)
			}
			*list = append(*list, payload)
			r.publish("t/x", uint32(1+i%2), payload)
			if i%20 == 19 { // so that there are many batches
				r.awaitRows(good...)
			}
		}
		var aside []string
		for cursor := ""; len(aside) == 0 || cursor != ""; {
			page, err := r.m.SetAside(t.Context(), "c", cursor, 10)
			r.must(err)
			for _, x := range page.Items {
				if aside = append(aside, x.Payload); x.Reason != "it is \uFFFDbad" || x.Topic != "t/x" {
					t.Errorf("set aside: %+v", x)
				}
			}
			cursor = page.Next
		}
		if !slices.Equal(aside, bad) {
			t.Errorf("set aside are %q, not %q", aside, bad)
		}
	})
}

// TestSetAsideComesBeforeLaterMessages: an owner that cannot set a message aside does not write past it.
func TestSetAsideComesBeforeLaterMessages(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		r := startRig(t, func(r *rig, _ *Definition) {
			r.target.rejects = "bad"
			first := true
			r.target.before = func() fault {
				if first {
					first = false
					r.takeSessionAway()
				}
				return noFault
			}
		})
		_, err := r.m.Pause(t.Context(), "c")
		r.must(err)
		r.publish("t/x", 1, "bad", "1")
		_, err = r.m.Resume(t.Context(), "c")
		r.must(err)
		r.awaitRows("1")
		r.awaitStatus("one is set aside", func(s Status) bool { return s.SetAside == 1 })
	})
}

// TestRejectionsHoldUpNoOthers: a message is written although another bad one comes during each attempt.
func TestRejectionsHoldUpNoOthers(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		const most = 20
		var attempts atomic.Int32
		r := startRig(t, func(r *rig, _ *Definition) {
			r.target.rejects = "bad"
			r.target.before = func() fault {
				if len(r.target.payloads()) == 0 && attempts.Add(1) < most {
					_ = r.node.Publish(t.Context(), &shoalpb.Message{Topic: "t/x", Qos: 1, Payload: []byte("bad")})
				}
				return noFault
			}
		})
		_, err := r.m.Pause(t.Context(), "c")
		r.must(err)
		r.publish("t/x", 1, "bad", "1")
		_, err = r.m.Resume(t.Context(), "c")
		r.must(err)
		r.awaitRows("1")
		if n := attempts.Load(); n >= most/2 {
			t.Errorf("the good message took %d attempts", n)
		}
	})
}

func TestRetryAndDiscard(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		r := startRig(t, func(r *rig, _ *Definition) { r.target.rejects = "bad" })
		ctx := t.Context()
		large := "bad" + strings.Repeat("x", 1<<20) // fills a page
		r.publish("t/x", 1, "bad1", large, "1", "bad\xff")
		r.awaitRows("1")
		before, err := r.m.SetAside(ctx, "c", "", 1)
		r.must(err)
		retryAll := func() (count int) {
			for s := (Selection{Name: "c", All: true}); count == 0 || s.Cursor != ""; {
				done, err := r.m.Retry(ctx, s)
				r.must(err)
				count, s.Cursor = count+done.Messages, done.Next
				r.awaitStatus("an empty queue", func(s Status) bool { return s.Queued == 0 })
			}
			return count
		}
		if n := retryAll(); n != 3 { // they are rejected again, and that must not keep the pages coming
			t.Fatalf("%d messages are sent again", n)
		}
		if _, err := r.m.Discard(ctx, Selection{Name: "c", ID: 2}); !errors.As(err, new(NotFound)) {
			t.Errorf("discard a message that has another ID now: %v", err)
		}
		_, err = r.m.Discard(ctx, Selection{Name: "c", ID: 5})
		r.must(err)
		r.target.set(func() { r.target.rejects = "" })
		retryAll()
		r.awaitRows("1", "bad1", "bad\xff")
		r.target.set(func() {
			if got := r.target.rows[1].Received; !got.Equal(before.Items[0].ReceivedAt) {
				t.Errorf("it was received at %v, and is written with %v", before.Items[0].ReceivedAt, got)
			}
		})
		r.awaitStatus("nothing is set aside", func(s Status) bool { return s.SetAside == 0 })
	})
}

// TestRetryPushesNothingOut: messages that are sent again leave room for new ones. The others stay set aside.
func TestRetryPushesNothingOut(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		r := startRig(t, func(r *rig, d *Definition) { r.target.rejects, d.Queue.Messages = "bad", 4 })
		ctx := t.Context()
		r.publish("t/x", 1, "bad1", "bad2", "bad3", "bad4")
		r.awaitRows()
		_, err := r.m.Pause(ctx, "c")
		r.must(err)
		r.target.set(func() { r.target.rejects = "" })
		r.publish("t/x", 1, "1")
		done, err := r.m.Retry(ctx, Selection{Name: "c", All: true})
		if err != nil || done.Messages != 1 {
			t.Fatalf("sent again: %+v, %v", done, err)
		}
		rest := Selection{Name: "c", All: true, Cursor: done.Next}
		if _, err := r.m.Retry(ctx, rest); !errors.As(err, new(Conflict)) {
			t.Errorf("retry into a queue that is half full: %v", err)
		}
		r.publish("t/x", 1, "2")
		_, err = r.m.Resume(ctx, "c")
		r.must(err)
		r.awaitRows("1", "bad1", "2")
		_, err = r.m.Retry(ctx, rest)
		r.must(err)
		r.awaitRows("1", "bad1", "2", "bad2", "bad3")
	})
}

// TestWhatATargetGets: QoS 0 is stored, retained messages from before are not, and a message has all its fields.
func TestWhatATargetGets(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		r := startRig(t, func(r *rig, _ *Definition) { r.target.away = errors.New("away") })
		r.must(r.node.Publish(t.Context(), &shoalpb.Message{Topic: "old", Qos: 1, Retain: true, Payload: []byte("retained")}))
		r.m.Define([]Definition{r.definition(2, "t/#", "t/+", "old")})
		r.awaitStatus("the new topics", func(s Status) bool { return len(s.Topics) == 3 })
		began := time.Now().Truncate(time.Microsecond)
		properties := packet.MessageProperties{HasContentType: true, ContentType: "text/plain", ResponseTopic: "r", CorrelationData: []byte{0}, UserProperties: []packet.UserProperty{{Key: "k", Value: "v"}}}
		r.must(r.node.Publish(t.Context(), &shoalpb.Message{Topic: "t/x", Retain: true, Payload: []byte("zero"), Publisher: "p", Properties: properties.AppendForward(nil)}))
		r.awaitStatus("it is queued", func(s Status) bool { return s.Queued == 1 })
		ended := time.Now()
		r.takeSessionAway()
		r.target.set(func() { r.target.away = nil })
		r.awaitRows("zero")
		r.target.set(func() {
			got := r.target.rows[0]
			want := target.Message{
				Seq: 1, Topic: "t/x", Payload: []byte("zero"), Retain: true, Client: "p", Received: got.Received,
				ContentType: "text/plain", ResponseTopic: "r", CorrelationData: []byte{0}, UserProperties: []target.Property{{Name: "k", Value: "v"}},
			}
			if !reflect.DeepEqual(got, want) || got.Received.Before(began) || got.Received.After(ended) {
				t.Errorf("got %+v, published between %v and %v", got, began, ended)
			}
		})
	})
}

// TestTargetIsAway: the cause is in the status, and once in the log. The backlog stays in the shard, and is
// written in large batches.
func TestTargetIsAway(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		r := startRig(t, func(r *rig, _ *Definition) { r.target.away = errors.New("wrong password") })
		const count = 40_000
		var want []string
		for i := range count {
			want = append(want, fmt.Sprintf("%0200d", i))
			if r.publish("t/x", 0, want[i]); i%2000 == 1999 { // QoS 0 is dropped on its way if nobody waits
				r.awaitStatus("they are queued", func(s Status) bool { return s.Queued == uint64(i+1) })
			}
		}
		s := r.awaitStatus("three failures", func(s Status) bool { return s.State == Retrying && r.m.currentJobs()[0].failures.Load() >= 3 })
		if !strings.Contains(s.Reason, "wrong password") || s.Node != "a" || strings.Count(r.log.String(), "wrong password") != 1 {
			t.Errorf("the status is %+v", s)
		}
		if held := r.highestReceived(); held > count/3 {
			t.Errorf("the connector holds %d of %d messages", held, count)
		}
		r.target.set(func() { r.target.away = nil })
		r.awaitRows(want...)
		r.awaitLog("works again")
		r.target.set(func() {
			if r.target.writes > count/500 {
				t.Errorf("%d batches", r.target.writes)
			}
		})
	})
}

func TestFullQueueIsNotSilent(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		r := startRig(t, func(r *rig, d *Definition) {
			r.target.away, d.Queue.Messages, d.Queue.Policy = errors.New("away"), 2, shoalpb.QueuePolicy_QUEUE_POLICY_DROP_NEW
		})
		r.publish("t/x", 1, "1", "2", "3")
		r.awaitStatus("a loss", func(s Status) bool { return s.Dropped == 1 })
		nodetest.Eventually(t, "the log", func() error {
			if r.publish("t/x", 1, "more"); !strings.Contains(r.log.String(), "a connector loses messages") {
				return errors.New("it names no loss")
			}
			return nil
		})
	})
}

// TestPauseWhileStarting: a pause counts that comes after a session has read its state, and before it runs.
func TestPauseWhileStarting(t *testing.T) {
	state := func(conn uint64, paused bool) *shoalpb.ConnectorInfo {
		return &shoalpb.ConnectorInfo{Session: &shoalpb.SessionInfo{Node: "a", Conn: conn}, State: &shoalpb.ConnectorState{Paused: paused}}
	}
	for conn, want := range map[uint64]bool{7: true, 6: false} { // 6 is a former owner, whose pause has ended
		j := &job{}
		s := &Session{job: j, conn: 7, stateChanged: task.NewSignal()}
		s.begin("cluster", state(7, false))
		j.follow(state(conn, true))
		if j.setSession(s); s.paused.Load() != want {
			t.Errorf("after a pause of owner %d, paused is %t", conn, !want)
		}
	}
}

// TestPause: a pause outlives the connector's owner and its definition.
func TestPause(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		r := startRig(t, nil)
		r.publish("t/x", 1, "1")
		r.awaitRows("1")
		s, err := r.m.Pause(t.Context(), "c")
		if err != nil || s.State != Paused {
			t.Fatalf("%+v, %v", s, err)
		}
		r.publish("t/x", 1, "2")
		r.m.Define([]Definition{r.definition(2, "u")})
		r.awaitStatus("the new topics", func(s Status) bool {
			return slices.Equal(s.Topics, []string{"u"}) && r.m.currentJobs()[0].currentProgress().State == Paused
		})
		r.publish("t/x", 1, "not subscribed any more")
		r.publish("u", 1, "3")
		if got := r.target.payloads(); len(got) != 1 {
			t.Errorf("written: %q", got)
		}
		_, err = r.m.Resume(t.Context(), "c")
		r.must(err)
		r.awaitRows("1", "2", "3")
		if _, err := r.m.Pause(t.Context(), "no/such"); !errors.As(err, new(NotFound)) {
			t.Errorf("pause of a connector that cannot exist: %v", err)
		}
	})
}

// TestOrphanKeepsItsMessages: only an operator ends a connector. One with the same name then begins a new incarnation, so
// the position of the former hides none of its messages.
func TestOrphanKeepsItsMessages(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		r := startRig(t, nil)
		ctx := t.Context()
		orphan := func() {
			r.m.Define(nil)
			r.awaitStatus("an orphan", func(s Status) bool { return s.State == Orphaned && len(r.m.currentJobs()) == 0 })
		}
		if _, err := r.m.Remove(ctx, "c", true); !errors.As(err, new(Conflict)) {
			t.Errorf("removal of a connector that is defined: %v", err)
		}
		orphan()
		r.publish("t/x", 1, "1")
		r.m.Define([]Definition{r.definition(1, "t/#")})
		r.awaitRows("1")

		orphan()
		r.publish("t/x", 1, "deleted")
		if _, err := r.m.Remove(ctx, "c", false); !errors.As(err, new(Conflict)) {
			t.Errorf("removal of a backlog without force: %v", err)
		}
		_, err := r.m.Remove(ctx, "c", true)
		r.must(err)
		if page, err := r.m.List(ctx); err != nil || len(page.Items) > 0 {
			t.Errorf("after the removal: %+v, %v", page, err)
		}
		r.m.Define([]Definition{r.definition(1, "t/#")})
		nodetest.Eventually(t, "the start", r.m.Starting)
		r.publish("t/x", 1, "2")
		r.awaitRows("1", "2")
	})
}

// TestFallingPosition: the alarm is raised also by an owner that has not seen the commits that are lost.
func TestFallingPosition(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		r := startRig(t, nil)
		r.publish("t/x", 1, "1", "2", "3")
		r.awaitRows("1", "2", "3")
		r.target.set(func() {
			r.target.rows = r.target.rows[:1]
			for incarnation := range r.target.positions {
				r.target.positions[incarnation] = 1
			}
		})
		r.takeSessionAway()
		r.awaitStatus("an alarm", func(s Status) bool { return strings.Contains(s.Alarm, "fell from 3 to 1") })
		r.publish("t/x", 1, "4")
		r.awaitRows("1", "4")
		if s, err := r.m.Resume(t.Context(), "c"); err != nil || s.Alarm != "" || strings.Count(r.log.String(), "level=ERROR") != 1 {
			t.Errorf("after resume: %+v, %v", s, err)
		}
	})
}

// TestTargetAheadOfTheQueue: a position from the future of the queue hides no new message.
func TestTargetAheadOfTheQueue(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		r := startRig(t, nil)
		r.publish("t/x", 1, "1")
		r.awaitRows("1")
		r.target.set(func() {
			for incarnation := range r.target.positions {
				r.target.positions[incarnation] = 100
			}
		})
		r.takeSessionAway()
		r.awaitLog("ahead of its queue")
		r.publish("t/x", 1, "2")
		r.awaitRows("1", "2")
	})
}

// TestTargetAheadOfABacklog: nor does it hide those that this owner and the one before it get while the target is away.
func TestTargetAheadOfABacklog(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		r := startRig(t, func(r *rig, _ *Definition) { r.target.away = errors.New("away") })
		r.awaitStatus("a failure", func(s Status) bool { return s.State == Retrying })
		r.publish("t/x", 1, "1", "2", "3")
		r.awaitStatus("they have reached the connector", func(Status) bool { return r.highestReceived() == 3 })
		i, err := r.node.Inventory.Connector(t.Context(), clientOf("c"), 0, 0)
		r.must(err)
		r.takeSessionAway()
		nodetest.Eventually(t, "another owner", func() error {
			now, err := r.node.Inventory.Connector(t.Context(), clientOf("c"), 0, 0)
			if err == nil && now.Session.Conn == i.Session.Conn {
				err = errors.New("it has the same connection")
			}
			return err
		})
		r.target.set(func() { r.target.positions[i.State.Incarnation], r.target.away = 2, nil })
		r.awaitStatus("an empty queue", func(s Status) bool { return s.Queued == 0 })
		if got := r.target.payloads(); !slices.Equal(got, []string{"1", "2", "3"}) {
			t.Errorf("written: %q", got)
		}
	})
}

func TestClientsCannotOpenTheSession(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		r := startRig(t, nil)
		for _, client := range []string{clientOf("c"), clientOf("later")} {
			done := make(chan error, 1)
			r.node.Open(session.OpenRequest{Client: client, ExpirySeconds: 1<<32 - 1, Window: 1, Payer: payer}, newInbox(func(error) {}),
				func(_ session.Link, _ session.Opened, err error) { done <- err })
			if err := <-done; !errors.Is(err, session.ErrOtherPayer) {
				t.Errorf("%s: %v", client, err)
			}
		}
	})
}

// TestStatusOfDifferentFiles: the definition of the shard's leader is in force, and the others are compared with it.
func TestStatusOfDifferentFiles(t *testing.T) {
	with := func(hash uint64) nodeReport {
		return nodeReport{Defined: map[string]definitionReport{"c": {progress: progress{State: Running}, Hash: hash, Kind: "model"}}}
	}
	stored := &shoalpb.ConnectorInfo{Leader: "a", Session: &shoalpb.SessionInfo{}, State: &shoalpb.ConnectorState{Definition: 1}}
	for want, reports := range map[string]map[string]nodeReport{
		"running [] []":    {"a": with(1), "b": with(1)},
		"stalled [] [a]":   {"a": {}}, // b may have it
		"running [b] [c]":  {"a": with(1), "b": with(2), "c": {}},
		"stalled [] [a c]": {"a": {}, "b": with(1), "c": {}},
		"orphaned [] []":   {"a": {}, "b": {}},
		"waiting [] [b]":   {"b": {}}, // the node that does not answer may have it
	} {
		silent := slices.DeleteFunc([]string{"a", "b"}, func(node string) bool { _, answers := reports[node]; return answers })
		s := statusOf("c", stored, reports, silent, "")
		if got := fmt.Sprint(s.State, " ", s.DiffersOn, s.MissingOn); got != want || (s.Reason == "") != (s.State == Running) {
			t.Errorf("got %s (%s), want %s", got, s.Reason, want)
		}
	}
}

func TestTimeUntilFull(t *testing.T) {
	q, now := &ledQueue{}, time.Now()
	for second := range uint64(11) {
		q.measure(&shoalpb.ConnectorInfo{OldestMs: 1000 * second, Session: &shoalpb.SessionInfo{
			Queued: 100 * second, QueuedBytes: 1000 * second, Limits: &shoalpb.QueueLimits{Messages: 10_000, Bytes: 50_000},
		}}, now.Add(time.Duration(second)*time.Second))
		if left := q.secondsUntilFull(); second < 3 && left != nil || second >= 3 && (left == nil || *left != 50-second) {
			t.Errorf("wrong after %d seconds", second)
		}
	}
}

func TestOutageIsLoggedOnce(t *testing.T) {
	var o outage
	start := time.Now()
	for _, step := range []struct {
		after  time.Duration
		reason string // "" if the target works
		logged bool
	}{
		{0, "port 1 refuses", true}, {time.Hour, "port 22 refuses", false}, {time.Hour, "wrong password", true}, {time.Hour, "", true},
		{time.Hour + time.Second, "wrong password", false}, {time.Hour + 2*time.Second, "", false}, {2 * time.Hour, "wrong password", true},
	} {
		logged := false
		if step.reason == "" {
			_, logged = o.end(start.Add(step.after))
		} else {
			logged = o.note(step.reason, start.Add(step.after))
		}
		if logged != step.logged {
			t.Errorf("%+v: logged is %v", step, logged)
		}
	}
}

// TestBatchesFitTheTarget: a fast target soon gets the largest batches, and one that takes each message alone gets small ones.
func TestBatchesFitTheTarget(t *testing.T) {
	for each, want := range map[time.Duration]int{10 * time.Microsecond: batchMessages, 10 * time.Millisecond: 400, time.Second: firstBatchMessages} {
		for _, limit := range []int{1, batchMessages} {
			for range 12 {
				limit = nextBatchLimit(limit, limit, time.Duration(limit)*each)
			}
			if limit > want || limit <= want/2 {
				t.Errorf("at %v for each message, batches have %d", each, limit)
			}
		}
	}
}
