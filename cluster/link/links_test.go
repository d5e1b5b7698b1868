package link

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// groups answers all commands of a process. It writes down what each group got.
type groups struct {
	mu    sync.Mutex
	log   []string
	codes map[string]shoalpb.Code // of other answers than "done", by command
}

// serve starts the groups of a rig. Nobody else may use their streams any more.
func (x *rig) serve() *groups {
	g := &groups{codes: make(map[string]shoalpb.Code)}
	x.Tasks.Run(func(ctx context.Context) {
		for ; ctx.Err() == nil; task.Pause(ctx, time.Millisecond) {
			for x.group = range uint32(len(x.Backlog())) {
				list := x.commands()
				if len(list) == 0 {
					continue
				}
				answers := make([]*shoalpb.Answer, len(list))
				g.mu.Lock()
				for i, c := range list {
					text := describe(c)
					g.log = append(g.log, fmt.Sprint(x.group, " ", text))
					if code := g.codes[text]; code != 0 {
						answers[i] = &shoalpb.Answer{Code: code}
					}
				}
				g.mu.Unlock()
				x.answer(answers...)
			}
		}
	})
	return g
}

func (g *groups) take() string {
	g.mu.Lock()
	defer g.mu.Unlock()
	all := strings.Join(g.log, ", ")
	g.log = nil
	return all
}

// TestPublishWithoutClient: a message of the HTTP API is answered like that of a client.
func TestPublishWithoutClient(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newWired(t)
		here := &local{}
		x.links.Attach(here)
		x.route(&shoalpb.Target{Node: "a", Boot: 1}, "t", 1)
		g := x.serve()
		register := x.N.View.RegisterOf("t")
		for _, tc := range []struct {
			name   string
			m      *shoalpb.Message
			full   bool // the register
			err    error
			stored string
			here   string
		}{
			{"QoS 0", &shoalpb.Message{Topic: "t"}, false, nil, "", "t"},
			{"QoS 0, retained", &shoalpb.Message{Topic: "t", Payload: []byte("1"), Retain: true}, false, nil, "retain t1", "t"},
			{"QoS 1", &shoalpb.Message{Topic: "t", Qos: 1}, false, nil, "", "t"},
			{"QoS 1, retained", retained("t", "2"), false, nil, "retain t2", "t"},
			{"the register is full", retained("t", "3"), true, session.ErrRetainFull, "retain t3", "t"},
		} {
			here.got = ""
			g.mu.Lock()
			clear(g.codes)
			if tc.full {
				g.codes[tc.stored] = shoalpb.Code_CODE_RETAIN_FULL
			}
			g.mu.Unlock()
			if err := x.links.Publish(t.Context(), tc.m); !errors.Is(err, tc.err) {
				t.Errorf("%s: %v, want %v", tc.name, err, tc.err)
			}
			want := tc.stored
			if want != "" {
				want = fmt.Sprint(register, " ", want)
			}
			if stored := g.take(); stored != want || here.got != tc.here {
				t.Errorf("%s: stored is %q, want %q; delivered is %q", tc.name, stored, want, here.got)
			}
		}
		x.N.View.Lease.Begin(2) // ends the lease
		if err := x.links.Publish(t.Context(), &shoalpb.Message{Topic: "t"}); !errors.Is(err, session.ErrUnavailable) {
			t.Errorf("a message that would be dropped: %v", err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Millisecond, cancel)
		if err := x.links.Publish(ctx, retained("t", "4")); !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), "may still take effect") {
			t.Errorf("no answer in time: %v", err)
		}
	})
}

// TestClearRetained: each topic is cleared at its own register, and one that was not is reported.
func TestClearRetained(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newWired(t)
		x.N.Config.Space.(*space).full = true // clearing makes room
		g := x.serve()
		topics := []string{"a", "b", "c"}
		if err := x.links.ClearRetained(t.Context(), topics); err != nil {
			t.Fatal(err)
		}
		got := g.take()
		for _, topic := range topics {
			if want := fmt.Sprint(x.N.View.RegisterOf(topic), " retain ", topic); strings.Count(got, want) != 1 {
				t.Errorf("the registers get %q, want %q among it", got, want)
			}
		}
		g.mu.Lock()
		g.codes["retain b"] = shoalpb.Code_CODE_QUOTA
		g.mu.Unlock()
		if err := x.links.ClearRetained(t.Context(), topics); !errors.Is(err, session.ErrQuota) {
			t.Errorf("one is refused: %v", err)
		}
	})
}

// TestEndSession: an operator ends a session as a client would that connects with Clean Start. If
// the client connects at the same time, the node tries again.
func TestEndSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		type outcome struct {
			conn uint64
			err  error
		}
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan outcome, 2)
		end := func() {
			conn, err := x.links.EndSession(ctx, "c")
			done <- outcome{conn, err}
		}
		opens := func(step string) {
			t.Helper()
			synctest.Wait()
			if list := x.commands(); len(list) != 1 || list[0].Open == nil || !list[0].Open.CleanStart || list[0].Open.ExpiryS != 0 {
				t.Fatalf("%s: the shard gets %v", step, list)
			}
		}
		go end()
		opens("the first attempt")
		x.answer(&shoalpb.Answer{Code: shoalpb.Code_CODE_STALE})
		opens("another connection was faster")
		x.answer(&shoalpb.Answer{Code: shoalpb.Code_CODE_QUOTA})
		time.Sleep(2 * peers.RetryDelay)
		opens("refused")
		x.answer(&shoalpb.Answer{Open: &shoalpb.OpenAnswer{Conn: 4}})
		if o := <-done; o != (outcome{4, nil}) {
			t.Errorf("ended with %+v", o)
		}
		x.expect("the session is open", "close 4 drained")
		x.answer()

		go end()
		opens("the next session")
		cancel()
		x.answer(&shoalpb.Answer{Code: shoalpb.Code_CODE_QUOTA})
		if o := <-done; !errors.Is(o.err, session.ErrQuota) {
			t.Errorf("given up with %+v", o)
		}
	})
}

// TestRequestsWaitForTheCluster: a node that has just started does not know its cluster yet, or
// does not belong to it again. Requests wait for a moment, and then say so.
func TestRequestsWaitForTheCluster(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		begun := time.Now()
		err := x.links.Publish(t.Context(), &shoalpb.Message{Topic: "t"})
		if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "does not know its cluster") || time.Since(begun) != requestTimeout {
			t.Errorf("after %v: %v", time.Since(begun), err)
		}
	})
	t.Run("fenced", func(t *testing.T) {
		x := newWired(t)
		x.links.End()
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		if err := x.links.ClearRetained(ctx, []string{"t"}); !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "not part of its cluster") {
			t.Errorf("without a process: %v", err)
		}
	})
}
