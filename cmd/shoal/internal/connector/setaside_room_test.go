package connector

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	shoalpb "github.com/shoalmq/shoal/proto"
)

func TestRejectedMessagesCostNoGoodOnes(t *testing.T) {
	for name, limits := range map[string]*shoalpb.QueueLimits{"messages": {Messages: 2}, "bytes": {Bytes: 10_000}} {
		t.Run(name, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				r := startRig(t, func(r *rig, d *Definition) { r.target.rejects, d.Queue = "bad", limits })
				good := []string{"1", "2", "3", "4", "5"}
				for i := range good {
					r.publish("t/x", 1, "bad"+strings.Repeat("x", 6000), good[i])
					r.awaitRows(good[:i+1]...)
				}
				r.awaitStatus("the counts", func(s Status) bool { return s.SetAside == 2 && s.SetAsideDropped == 3 && s.Dropped == 0 })
			})
		})
	}
}

// awaitRoom waits until all messages are set aside, and the full queue stops no publisher.
func (r *rig) awaitRoom() {
	r.t.Helper()
	r.awaitRows()
	time.Sleep(time.Second)
}

// TestBlockingConnectorDropsNoRejectedMessage: at the limit it stops, and says why.
func TestBlockingConnectorDropsNoRejectedMessage(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		r := startRig(t, func(r *rig, d *Definition) {
			r.target.rejects, d.Queue.Messages, d.Queue.Policy = "bad", 3, shoalpb.QueuePolicy_QUEUE_POLICY_BLOCK
		})
		r.publish("t/x", 1, "bad1", "bad2", "bad3")
		r.awaitRoom()
		r.publish("t/x", 1, "bad4", "1")
		s := r.awaitStatus("a stop", func(s Status) bool { return strings.Contains(s.Reason, "no room to set more aside") })
		if strings.Contains(s.Reason+s.LastError, "bad") {
			t.Errorf("the status, which the role view may read, quotes a payload: %s", s.Reason)
		}
		_, err := r.m.Discard(t.Context(), Selection{Name: "c", All: true})
		r.must(err)
		r.awaitRows("1")
		r.awaitStatus("the counts", func(s Status) bool { return s.SetAside == 1 && s.SetAsideDropped == 0 })
	})
}

// startBlockedWithoutRoom starts a connector that can set no more messages aside, and whose target fails until it is mended.
func startBlockedWithoutRoom(t *testing.T, policy shoalpb.QueuePolicy, maxAttempts int) (r *rig, id string, isMended *atomic.Bool) {
	isMended = new(atomic.Bool)
	r = startRig(t, func(r *rig, d *Definition) {
		r.target.rejects, d.Queue.Messages, d.Queue.Policy, d.MaxAttempts = "bad", 3, policy, maxAttempts
		d.Kind = Writing{opener(func(ctx context.Context, from target.Source) (target.Writer, error) {
			w, err := r.target.Open(ctx, from)
			return hookedWriter{w, func(ctx context.Context, w target.Writer, batch []target.Message) error {
				if string(batch[0].Payload) == "blocker" && !isMended.Load() {
					return &target.Failure{IsSuspect: true, Err: errors.New("500")}
				}
				return w.Write(ctx, batch)
			}}, err
		})}
	})
	r.publish("t/x", 1, "bad1", "bad2", "bad3")
	r.awaitRoom()
	r.publish("t/x", 1, "blocker")
	return r, r.awaitStatus("it blocks", func(s Status) bool { return s.BlockedBy != nil }).BlockedBy.ID, isMended
}

func TestSkipWithoutRoom(t *testing.T) {
	skip := func(r *rig, id string, want skipOutcome) {
		r.t.Helper()
		j := r.m.currentJobs()[0]
		j.requestSkip(id)
		time.Sleep(skipTimeout)
		if got := j.requestSkip(id); got != want {
			r.t.Errorf("the outcome is %s, not %s", got, want)
		}
	}
	worldtest.Run(t, func(t *testing.T) {
		r, id, _ := startBlockedWithoutRoom(t, shoalpb.QueuePolicy_QUEUE_POLICY_DROP_NEW, 0)
		skip(r, id, skipDropped)
	})
	worldtest.Run(t, func(t *testing.T) {
		r, id, _ := startBlockedWithoutRoom(t, shoalpb.QueuePolicy_QUEUE_POLICY_BLOCK, 0)
		skip(r, id, skipRefused)
		_, err := r.m.Discard(t.Context(), Selection{Name: "c", All: true})
		r.must(err)
		skip(r, id, skipSetAside)
	})
}

// TestMaxAttemptsWithoutRoom: a message that cannot be set aside is written when the target works again.
func TestMaxAttemptsWithoutRoom(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		r, _, isMended := startBlockedWithoutRoom(t, shoalpb.QueuePolicy_QUEUE_POLICY_BLOCK, 1)
		r.awaitLog("no room to set more aside")
		isMended.Store(true)
		r.awaitRows("blocker")
	})
}
