package scenario_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// localWorkers connects a persistent member to each of three nodes, and publishes jobs at each. Those of node i have the numbers
// from i*jobs on. The members do not work yet.
func localWorkers(t *testing.T, shards, jobs int) (*workforce, []*mqtttest.Client) {
	w := newWorkforce(t, servertest.Start(t, 3, fmt.Sprint("--shards=", shards), "--shared-strategy=local"), "plant")
	var members []*mqtttest.Client
	for i := range w.nodes {
		members = append(members, w.subscribed(fmt.Sprint(i), w.filter(), workerKind{version: packet.V311, qos: 1}))
	}
	for range w.nodes {
		w.publish(jobs, 1)
	}
	return w, members
}

// TestLocalJobsStayAtTheirNode: whether or not the members share a shard, and also if they are busy for a moment.
func TestLocalJobsStayAtTheirNode(t *testing.T) {
	skipIfShort(t)
	for _, c := range []struct {
		shards, jobs int
		pause        time.Duration // between the starts of the members
	}{{1, 30, 0}, {1, 200, 0}, {6, 30, 1500 * time.Millisecond}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				w, members := localWorkers(t, c.shards, c.jobs)
				for i, m := range members {
					w.work(fmt.Sprint(i), m, workerKind{jobTime: 10 * time.Millisecond})
					time.Sleep(c.pause)
				}
				w.finish(time.Minute)
				for i := range members {
					if done := w.done[fmt.Sprint(i)]; slices.ContainsFunc(done, func(job int) bool { return job/c.jobs != i }) {
						t.Errorf("member %d has done %v", i, done)
					}
				}
			})
		})
	}
}

// TestLocalJobsLeaveAStuckMember: the others get what it was not sent, and the new jobs of its node.
func TestLocalJobsLeaveAStuckMember(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		const jobs = 400
		w, members := localWorkers(t, 1, jobs)
		w.work("1", members[1], workerKind{})
		w.work("2", members[2], workerKind{})
		time.Sleep(8 * time.Second)
		held := w.published - len(w.jobs())
		w.publish(jobs, 1)
		time.Sleep(2 * time.Second)
		if now := w.published - len(w.jobs()); held > jobs/2 || now > jobs/2 {
			t.Errorf("the stuck member holds %d jobs, and later %d", held, now)
		}
		w.work("0", members[0], workerKind{})
		w.finish(time.Minute)
	})
}
