package connector

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	tt "github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
)

// opener is a target whose Check opens it.
type opener func(context.Context, target.Source) (target.Writer, error)

func (o opener) Open(ctx context.Context, from target.Source) (target.Writer, error) {
	return o(ctx, from)
}
func (o opener) Check(ctx context.Context) error {
	_, err := o(ctx, target.Source{})
	return err
}

type writeHook func(context.Context, target.Writer, []target.Message) error

type hookedWriter struct {
	target.Writer
	hook writeHook
}

func (w hookedWriter) Write(ctx context.Context, batch []target.Message) error {
	return w.hook(ctx, w.Writer, batch)
}

// startHooked starts a connector with a backlog, whose writes go through hook.
func startHooked(t *testing.T, maxAttempts int, backlog []string, hook writeHook) *rig {
	r := startRig(t, func(r *rig, d *Definition) {
		r.target.away, d.MaxAttempts = errors.New("away"), maxAttempts
		d.Kind = Writing{opener(func(ctx context.Context, from target.Source) (target.Writer, error) {
			w, err := r.target.Open(ctx, from)
			return hookedWriter{w, hook}, err
		})}
	})
	r.publish("t/x", 1, backlog...)
	r.target.set(func() { r.target.away = nil })
	return r
}

func TestMaxAttempts(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		var alone atomic.Int32
		r := startHooked(t, 3, slices.Insert(tt.Numbers(1, 200), 37, "bad"), func(ctx context.Context, w target.Writer, batch []target.Message) error {
			if !slices.ContainsFunc(batch, func(m target.Message) bool { return string(m.Payload) == "bad" }) {
				return w.Write(ctx, batch)
			}
			if len(batch) == 1 {
				alone.Add(1)
			}
			return &target.Failure{IsSuspect: true, Err: errors.New("SQLSTATE 21000")}
		})
		r.awaitRows(tt.Numbers(1, 200)...)
		page, err := r.m.SetAside(t.Context(), "c", "", 10)
		if err != nil || alone.Load() != 3 || len(page.Items) != 1 || page.Items[0].Reason != "max-attempts (3) is reached: SQLSTATE 21000" {
			t.Errorf("after %d attempts: %+v, %v", alone.Load(), page, err)
		}
	})
}

// TestInnocentMessagesAreNotSetAside: neither an outage nor a lost answer uses up the attempts.
func TestInnocentMessagesAreNotSetAside(t *testing.T) {
	for name, hook := range map[string]writeHook{
		"outage": func(context.Context, target.Writer, []target.Message) error { return errors.New("over quota") },
		"stored": func(ctx context.Context, w target.Writer, batch []target.Message) error {
			return &target.Failure{Seq: batch[0].Seq, IsSuspect: w.Write(ctx, batch) == nil, Err: errors.New("no answer")}
		},
	} {
		t.Run(name, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				end := time.Now().Add(30 * time.Second)
				r := startHooked(t, 1, tt.Numbers(1, 50), func(ctx context.Context, w target.Writer, batch []target.Message) error {
					if time.Now().Before(end) {
						return hook(ctx, w, batch)
					}
					return w.Write(ctx, batch)
				})
				r.awaitRows(tt.Numbers(1, 50)...)
				r.awaitStatus("no blame", func(s Status) bool { return s.SetAside == 0 && s.BlockedBy == nil })
			})
		})
	}
}

// partialWriter keeps no position, and delivers all but the message 2.
type partialWriter struct{ highest uint64 }

func (w *partialWriter) Position() (uint64, bool)    { return 0, false }
func (w *partialWriter) Close()                      {}
func (w *partialWriter) IsDelivered(seq uint64) bool { return seq != 2 && seq <= w.highest }
func (w *partialWriter) Write(_ context.Context, batch []target.Message) error {
	w.highest = batch[len(batch)-1].Seq
	return &target.Failure{Seq: 2, Err: errors.New("500")}
}

func (w *partialWriter) Notices() []target.Notice {
	return []target.Notice{{Level: target.Problem, Text: "one replica"}, {Level: target.Note, Text: "as chosen"}}
}

// TestDeliveredMessagesLeaveTheQueue: the next owner has only the failed one to repeat. Notices are logged once,
// however many writers have them.
func TestDeliveredMessagesLeaveTheQueue(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		r := startRig(t, func(_ *rig, d *Definition) {
			d.Kind = Writing{opener(func(context.Context, target.Source) (target.Writer, error) {
				time.Sleep(time.Second) // all messages are in the first batch
				return new(partialWriter), nil
			})}
		})
		r.publish("t/x", 1, "1", "2", "3", "4")
		s := r.awaitStatus("three attempts", func(s Status) bool { return s.BlockedBy != nil && s.BlockedBy.Attempts >= 3 })
		facts, _ := r.m.Health()
		if s.Queued != 1 || len(s.Notices) != 2 || len(facts[0].Problems) != 1 || strings.Count(r.log.String(), "one replica") != 1 {
			t.Errorf("%+v\n%+v", s, facts)
		}
	})
}

func TestIdleConnectorNoticesSilentTarget(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		var isSilent atomic.Bool
		r := startRig(t, func(r *rig, d *Definition) {
			d.Kind = Writing{opener(func(ctx context.Context, from target.Source) (target.Writer, error) {
				if isSilent.Load() {
					<-ctx.Done()
					return nil, ctx.Err()
				}
				return r.target.Open(ctx, from)
			})}
		})
		r.awaitStatus("it runs", func(s Status) bool { return s.State == Running })
		isSilent.Store(true)
		time.Sleep(pingInterval + pingTimeout + time.Second)
		if p := r.m.currentJobs()[0].currentProgress(); p.State != Retrying || !strings.Contains(p.Reason, "has not answered within") {
			t.Errorf("%+v", p)
		}
		isSilent.Store(false)
		time.Sleep(openTimeout)
		r.awaitStatus("it runs again", func(s Status) bool { return s.State == Running })
	})
}

// TestChangedFiles: messages follow the URL, also without SIGHUP. Only a copy that lags raises the alarm.
func TestChangedFiles(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		file, second := filepath.Join(t.TempDir(), "url"), &model{positions: map[uint64]uint64{}}
		point := func(url string) { tt.Must(t, os.WriteFile(file, []byte(url), 0o600)) }
		point("first")
		r := startRig(t, func(r *rig, d *Definition) {
			d.Files = []string{file}
			d.Kind = Writing{opener(func(ctx context.Context, from target.Source) (target.Writer, error) {
				if url, _ := os.ReadFile(file); string(url) == "second" {
					return second.Open(ctx, from)
				}
				return r.target.Open(ctx, from)
			})}
		})
		r.publish("t/x", 1, "1", "2")
		r.awaitRows("1", "2")
		point("second")
		r.m.ReloadFiles()
		r.publish("t/x", 1, "3")
		r.awaitRows("1", "2")
		point("second")
		r.m.ReloadFiles()
		time.Sleep(time.Second)
		second.set(func() {
			if second.opens != 1 || len(second.rows) != 1 {
				t.Errorf("the second target has %d rows from %d connections", len(second.rows), second.opens)
			}
		})
		point("first")
		time.Sleep(5 * time.Second)
		r.publish("t/x", 1, "4", "5")
		r.awaitRows("1", "2", "4", "5")
		r.awaitStatus("no alarm", func(s Status) bool { return s.Alarm == "" })

		r.target.set(func() {
			for incarnation := range r.target.positions {
				r.target.positions[incarnation]--
			}
		})
		point("a standby of the first")
		r.awaitStatus("an alarm", func(s Status) bool { return strings.Contains(s.Alarm, "fell from 5 to 4") })
	})
}
