package e2e

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/test/releasetest"
)

// lastWithoutTails is the last release whose queues end where memory does.
var lastWithoutTails = releasetest.All[2]

// upgradeFullQueue fills the queue of an offline session, upgrades, and lets the queue grow to twice that length.
// shoal runs a command.
func upgradeFullQueue(t *testing.T, c *cluster, shoal func(...string) string, upgrade func()) {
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
	droppedBefore := dropped
	upgrade()
	kept := queued()
	if kept != full || dropped != droppedBefore {
		t.Errorf("the queue had %d messages, and has %d after the upgrade; %d more count as dropped", full, kept, dropped-droppedBefore)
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

// TestReleaseFullQueue: a queue that a release has filled survives the upgrade, and then grows on.
//
//test:long
func TestReleaseFullQueue(t *testing.T) {
	skipIfShort(t)
	c, old := newCluster(t, 3, 6), lastWithoutTails.Program(t)
	for _, n := range c.nodes {
		n.program = old
		n.configure("memory-limit: 384MiB")
	}
	upgradeFullQueue(t, c.serve(), c.nodes[0].shoal, func() {
		c.upgradeAtOnce()
		c.awaitPreferredLeaders()
	})
	c.awaitEqual()
}

// TestKubernetesFullQueue is TestReleaseFullQueue with Helm, by the steps of the manual.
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
	upgradeFullQueue(t, c, k.shoal, func() {
		k.kubectl("delete", "statefulset/shoal", "--cascade=orphan")
		k.kubectl("delete", "pod", "-l", "app.kubernetes.io/name=shoal")
		k.upgrade("image.tag=next")
		k.rollout()
		k.whole()
	})
}
