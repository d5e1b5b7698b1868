package scenario_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/explain"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// funcTarget is a target that writes with a function.
type funcTarget func(context.Context, []target.Message) error

func (funcTarget) Check(context.Context) error                                  { return nil }
func (f funcTarget) Open(context.Context, target.Source) (target.Writer, error) { return f, nil }
func (funcTarget) Position() (uint64, bool)                                     { return 0, false }
func (funcTarget) Close()                                                       {}
func (f funcTarget) Write(ctx context.Context, batch []target.Message) error    { return f(ctx, batch) }

// TestExplainConnector: explain says why a topic is not in the target of a connector.
func TestExplainConnector(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		nodes := explainCluster(t)
		const secret = "the payload 4711"
		hangs := make(chan struct{})
		defer close(hangs)
		refuses := func(context.Context, []target.Message) error { return errors.New("connection refused\x1b[2J") }
		targets := map[string]funcTarget{
			// The last two must keep their messages even if their jobs stop late.
			"away": refuses, "paused": refuses, "orphan": refuses,
			"picky": func(_ context.Context, batch []target.Message) error {
				return target.Rejections{{Seq: batch[0].Seq, Reason: "cannot read " + secret}}
			},
			"slow": func(ctx context.Context, _ []target.Message) error {
				select {
				case <-hangs:
				case <-ctx.Done():
				}
				return errors.New("interrupted") // nil would say that the batch is written
			},
		}
		define := func(names ...string) {
			var list []connector.Definition
			for _, name := range names {
				to := targets[name]
				if to == nil {
					to = func(context.Context, []target.Message) error { return nil }
				}
				queue := &shoalpb.QueueLimits{Messages: 3}
				if name == "paused" {
					queue.Policy = shoalpb.QueuePolicy_QUEUE_POLICY_DROP_NEW
				}
				list = append(list, connector.Definition{
					Name: name, Topics: []string{name + "/+"}, Hash: 1, KindName: "test", Kind: connector.Writing{Target: to}, Queue: queue,
				})
			}
			for _, n := range nodes {
				n.Connectors().Define(list)
			}
			for _, n := range nodes {
				eventually(t, "the start", func() bool { return n.Connectors().Starting() == nil })
			}
		}
		// of returns the case of a connector, which it asks for by its name.
		of := func(name string) *explainCase { return &explainCase{T: t, nodes: nodes, id: name} }

		of("good").send(1)
		define("good", "away", "picky", "slow", "paused", "orphan")
		of("good").expect("temp", explain.SubscribedLater, `older than connector "good"`)
		of("good").expect("other", explain.NotPublished, "No client has published")
		of("good").expect("a/b", explain.OtherDepth, `No topic filter|"good/+"`)
		of("good").expect("=elsewhere", explain.NoSubscription, `It has "good/+"`)
		of("good").publish(0, "p", message("Good/rpm", 1))
		of("good").expect("rpm", explain.OtherCase, `"Good/rpm"`)
		of(session.ConnectorPrefix+"goood").expect("=a", explain.NoConnector, `"away", "good"`)

		for _, name := range []string{"away", "picky", "slow", "paused", "orphan"} {
			of(name).expect("temp", explain.NotPublished, "") // it has a session, and all nodes have its route
		}
		define("good", "away", "picky", "slow", "paused")
		_, err := nodes[0].Connectors().Pause(t.Context(), "paused")
		must(err)
		for _, name := range []string{"good", "away", "picky", "slow", "paused", "orphan"} {
			of(name).send(1)
		}
		of("good").expect("temp", explain.NothingMissing, "probably written")
		of("away").expect("temp", explain.TargetAway, `connection refused\x1b|1 message of "away/temp"`)
		of("slow").expect("temp", explain.Backlog, `1 message of "slow/temp"`)
		of("orphan").expect("temp", explain.ConnectorUndefined, "No node has the definition")
		of("paused").expect("temp", explain.ConnectorPaused, "is paused")
		if a := of("picky").expect("temp", explain.SetAside, `rejected 1 message of "picky/temp"`); strings.Contains(fmt.Sprint(a), secret) {
			t.Errorf("the role view sees why a message was rejected: %v", a)
		}
		of("picky").expect("other", explain.NotPublished, "")
		for range 3 {
			of("paused").send(1)
			of("orphan").send(1)
		}
		of("orphan").expect("temp", explain.DroppedOldest, "No node has the definition")
		of("paused").expect("temp", explain.DroppedNew, "at most 3 messages|is paused")

		expectOutput(t, nodes[0], "connector resume", "explain", "--connector=paused")
		expectOutput(t, nodes[0], `connector      Connector "paused" is paused`, "explain", "--connector=paused", "--topic=paused/temp")
	})
}
