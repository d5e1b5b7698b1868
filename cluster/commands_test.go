package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// TestCommandsWhileLeadersMove: an operator's command waits for the directory's next leader, and does not fail
// because the present one hands over.
func TestCommandsWhileLeadersMove(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 1)
		c.ready()
		moving := task.NewSet(t.Context())
		defer moving.Stop()
		moving.Run(func(ctx context.Context) {
			for ctx.Err() == nil {
				for _, n := range c.up() {
					_ = n.replicas.Get(0).Transfer("") // does nothing unless n leads
				}
				task.Pause(ctx, 200*time.Millisecond)
			}
		})
		for i := range 150 {
			command := []string{"drain", "undrain"}[i%2]
			if _, err := c.up()[i%3].Operate(t.Context(), command, "n3", false); err != nil {
				t.Errorf("command %d: %v", i, err)
			}
		}
	})
}

// TestNodeDiesDuringDrain: one node is drained, another one with the same shard dies for good and is removed. The shard
// leaves both.
func TestNodeDiesDuringDrain(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 5, 1)
		c.ready()
		c.settled()
		var replicas []string
		c.up()[0].view.Read(func(d *routing.Machine) { replicas = d.Placement(1) })
		drained, dead := raftgroup.NodeOf(replicas[1]), raftgroup.NodeOf(replicas[2])
		c.kill(dead)
		eventually(t, dead+" counts as down", func() (err error) {
			c.up()[0].view.Read(func(d *routing.Machine) {
				if n, _ := d.Node(dead); n.Up {
					err = errors.New("it is up")
				}
			})
			return err
		})
		c.operate("drain", drained, false)
		c.operate("remove", dead, false)
		eventually(t, fmt.Sprintf("the shard leaves %s and %s", drained, dead), func() (err error) {
			c.up()[0].view.Read(func(d *routing.Machine) {
				p := d.Placed(1)
				_, known := d.Node(dead)
				if on := fmt.Sprint(p.Homes()); known || len(p.Replicas) != 3 || p.Moving() || strings.Contains(on, drained+"/") || strings.Contains(on, dead+"/") {
					err = fmt.Errorf("it is on %+v; %s is a member: %t; %s", p, dead, known, c.node(c.leader(0)).control.WaitsFor())
				}
			})
			return err
		})
	})
}
