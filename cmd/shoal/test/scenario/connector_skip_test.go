package scenario_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestSkip: show names the message that blocks, also after a failover. Another node skips it in the middle of an
// attempt that hangs, and the others arrive.
func TestSkip(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		nodes := startAll(newCluster(t, 3))
		var written atomic.Int64
		var hangs atomic.Bool
		hook := funcTarget(func(ctx context.Context, batch []target.Message) error {
			if batch[0].Topic == "t/good" {
				written.Add(int64(len(batch)))
				return nil
			}
			if hangs.Load() {
				<-ctx.Done()
			}
			return &target.Failure{IsSuspect: true, Err: target.WithQuote(errors.New("500"), "private")}
		})
		for _, p := range nodes {
			p.Connectors().Define([]connector.Definition{{Name: "hook", Topics: []string{"t/#"}, Queue: &shoalpb.QueueLimits{Messages: 1000}, Kind: connector.Writing{Target: hook}}})
		}
		var s connector.Status
		await := func(what string, is func() bool) {
			t.Helper()
			eventually(t, what, func() bool {
				var err error
				s, err = nodes[0].Connectors().Status(t.Context(), "hook")
				return err == nil && is()
			})
		}
		isOwner := func(p *node) bool { return p.Machine.Name == s.Node }
		expect := func(command, want string) {
			t.Helper()
			other := slices.DeleteFunc(slices.Clone(nodes), isOwner)[0]
			if out := fmt.Sprint(shoal(other, strings.Fields(command)...)); !strings.Contains(out, want) || strings.Contains(out, "private") != strings.Contains(want, "private") {
				t.Errorf("shoal %s: want %q:\n%s", command, want, out)
			}
		}
		await("it runs", func() bool { return s.State == connector.Running })
		expect("connector skip hook", "no message blocks")
		for _, topic := range append([]string{"t/bad"}, slices.Repeat([]string{"t/good"}, 200)...) {
			if err := nodes[0].Node().Publish(t.Context(), &shoalpb.Message{Topic: topic, Qos: 1, Publisher: "press", Payload: []byte("private")}); err != nil {
				t.Fatal(err)
			}
		}
		await("it blocks", func() bool { return s.BlockedBy != nil })
		id := s.BlockedBy.ID
		nodes[slices.IndexFunc(nodes, isOwner)].Machine.Kill()
		nodes = slices.DeleteFunc(nodes, isOwner)
		await("it blocks on another node", func() bool { return s.BlockedBy != nil })
		hangs.Store(true)
		time.Sleep(15 * time.Second)

		expect("connector show hook", "message "+id+" on t/bad from press, 7 bytes")
		expect("health", "shoal connector skip hook")
		expect("connector skip hook 17", "is blocked by message "+id)
		expect("connector skip hook "+id, "t/bad is set aside")
		expect("connector set-aside hook", "skipped by an operator: 500: private")
		await("all arrive", func() bool { return s.Queued == 0 && s.SetAside == 1 && s.BlockedBy == nil && written.Load() == 200 })
		expect("connector skip hook "+id, "no message blocks")
	})
}
