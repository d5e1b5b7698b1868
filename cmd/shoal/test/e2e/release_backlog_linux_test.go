package e2e

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/logformat"
	"github.com/shoalmq/shoal/cmd/shoal/test/releasetest"
)

// lastWithoutTails is the last release whose queues end where memory does.
var lastWithoutTails = releasetest.All[2]

// upgradeFullQueue fills the queue of an offline session, upgrades, and lets the queue grow to twice that length.
// shoal runs a command. upgrade returns how many messages other clients have sent meanwhile: until the last node is
// upgraded, these take their room from the full queue.
func upgradeFullQueue(t *testing.T, c *cluster, shoal func(...string) string, upgrade func() (others int)) {
	dropped := 0
	queued := func() int {
		var list struct {
			Items []struct{ Queued, Dropped int }
		}
		must(t, json.Unmarshal([]byte(shoal("session", "list", "--prefix=weekend", "--output=json")), &list))
		dropped = list.Items[0].Dropped
		return list.Items[0].Queued
	}
	got := new(readingTally)
	c.read(t, "weekend", sensorFilter, got).Close()
	s := newSensors(t, c, 1)
	for queued() >= s.sent {
		s.sendUpTo(s.sent + 100_000)
		s.settle()
	}
	full := queued()
	droppedBefore, others := dropped, upgrade()
	kept := queued()
	t.Logf("the queue had %d messages, and has %d after the upgrade; %d more count as dropped", full, kept, dropped-droppedBefore)
	if full-kept != dropped-droppedBefore || full-kept > others {
		t.Errorf("other clients have sent %d messages", others)
	}
	s.sendUpTo(s.sent + full)
	s.settle()
	if now := queued(); now != kept+full {
		t.Fatalf("the queue had %d messages, got %d more, and has %d", kept, full, now)
	}
	c.read(t, "weekend", sensorFilter, got)
	if _, late := got.await(t, "the application", kept+full); late > 0 {
		t.Error("not in order")
	}
}

// TestReleaseFullQueue: a queue that a release has filled survives the upgrade, also a step back, and then grows on.
//
//test:long
func TestReleaseFullQueue(t *testing.T) {
	skipIfShort(t)
	c, old := newCluster(t, 3, 6), lastWithoutTails.Program(t)
	for _, n := range c.nodes {
		n.program = old
		n.configure("memory-limit: 384MiB")
	}
	upgradeFullQueue(t, c.serve(), c.nodes[0].shoal, func() int {
		for _, step := range []struct {
			node    int
			program string
		}{{2, ""}, {1, ""}, {1, old}, {1, ""}, {0, ""}} {
			c.nodes[step.node].restart(step.program)
			c.awaitReady()
		}
		c.awaitVersion(logformat.LastFormat)
		c.awaitPreferredLeaders()
		return 0
	})
	c.awaitEqual()
}

// TestKubernetesFullQueue is TestReleaseFullQueue with Helm, while other clients are at work.
func TestKubernetesFullQueue(t *testing.T) {
	k := &kube{t: t, load: os.Getenv("SHOAL_K8S_LOAD")}
	if k.load == "" {
		t.Skip("a real Kubernetes is for make e2e-k8s (SHOAL_K8S_LOAD)")
	}
	source, old := lastWithoutTails.Source(t), filepath.Join(t.TempDir(), "shoal")
	k.run("go", "build", "-C", source, "-buildvcs=false", "-o", old, "./cmd/shoal") // an image needs a static program
	// Without a limit, the length of a full queue would follow the machine's memory.
	k.install(old, filepath.Join(source, "helm", "shoal"), "resources.limits.memory=384Mi")
	c := &cluster{t: t, balancers: []string{k.balancer, k.balancer, k.balancer}, access: k.access}
	upgradeFullQueue(t, c, k.shoal, func() int {
		l := startLoad(t, c, loadConfig{seed: 1, window: 30, pace: 200 * time.Millisecond})
		partition := func(from string) {
			k.kubectl("patch", "statefulset/shoal", "--field-manager=helm", "-p", `{"spec": {"updateStrategy": {"rollingUpdate": {"partition": `+from+`}}}}`)
		}
		partition("1")
		k.upgrade("image.tag=next")
		partition("2")
		k.kubectl("delete", "pod", pod(1))
		k.ready()
		if images := k.kubectl("get", "pods", pod(0), pod(1), pod(2), "-o", "jsonpath={.items[*].spec.containers[0].image}"); images != "shoal:first shoal:first shoal:next" {
			t.Fatalf("half-way, the pods run %s", images)
		}
		partition("0")
		k.rollout()
		k.whole()
		awaitAcked(l, l.ackedNow()+500)
		t.Log(l.finish())
		return l.ackedNow()
	})
}
