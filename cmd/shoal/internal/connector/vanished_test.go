package connector

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
)

// tableModel is a model whose Open creates its table.
type tableModel struct {
	*model
	isGone *atomic.Bool
}

func (m tableModel) Open(ctx context.Context, from target.Source) (target.Writer, error) {
	if m.isGone.Swap(false) {
		m.set(func() { m.rows, m.positions = nil, map[uint64]uint64{} })
	}
	return m.model.Open(ctx, from)
}

func (m tableModel) Reopen(ctx context.Context, from target.Source) (target.Writer, error) {
	if m.isGone.Load() {
		return nil, fmt.Errorf("the table %w", target.ErrVanished)
	}
	return m.model.Open(ctx, from)
}

// TestVanishedTable: neither an edit before nor a new owner makes the connector create it. Only an operator does.
func TestVanishedTable(t *testing.T) {
	for _, isRestored := range []bool{true, false} {
		worldtest.Run(t, func(t *testing.T) {
			var isGone atomic.Bool
			var edited Definition
			r := startRig(t, func(r *rig, d *Definition) {
				d.Kind = Writing{tableModel{r.target, &isGone}}
				edited = *d
			})
			r.publish("t/x", 1, "1", "2")
			r.awaitRows("1", "2")
			edited.Hash++
			r.m.Define([]Definition{edited})
			time.Sleep(time.Second)
			isGone.Store(true)
			for range 2 {
				r.takeSessionAway()
				time.Sleep(time.Minute)
			}
			r.publish("t/x", 1, "3")
			r.awaitStatus("it waits", func(s Status) bool {
				return s.Queued == 1 && strings.Contains(s.Reason, "shoal connector resume c") && strings.Count(s.Alarm, "has vanished") == 1
			})
			if isRestored {
				isGone.Store(false)
				r.awaitRows("1", "2", "3")
			} else {
				_, err := r.m.Resume(t.Context(), "c")
				r.must(err)
				r.awaitRows("3")
			}
			r.awaitStatus("it runs", func(s Status) bool { return s.State == Running && s.Alarm == "" && (len(s.Notices) == 0) == isRestored })
		})
	}
}
