package e2e

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/test/releasetest"
)

const (
	tokenManifest = `
apiVersion: v1
kind: Secret
metadata: {name: api, namespace: ` + releaseNamespace + `}
stringData: {token: a-token-for-the-tests}
`
	quotaManifest = `
apiVersion: v1
kind: ResourceQuota
metadata: {name: quota, namespace: ` + releaseNamespace + `}
spec: {hard: {%s}}
`
	backupsManifest = `
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: backups, namespace: ` + releaseNamespace + `}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
`
	withToken  = "httpAPI.existingSecret=api"
	upgradeJob = "app.kubernetes.io/name=shoal-upgrade-check"
)

// valueMoves begin with three nodes, and each goes on from the one before.
var valueMoves = []move{
	{name: "`--atomic` with pods that never join", planned: true, do: func(k *kube) {
		k.apply(fmt.Sprintf(quotaManifest, "persistentvolumeclaims: 3"))
		k.kubectl("wait", "quota/quota", "--for=jsonpath={.status.used.persistentvolumeclaims}=3")
		k.refused([]string{"has been rolled back"}, "helm", append(helmArgs("upgrade", "replicaCount=5"), "--atomic", "--timeout=60s")...)
		k.kubectl("delete", "quota", "quota")
		k.expectMembers(3)
	}},
	{name: "a typo refused", planned: true, do: func(k *kube) {
		typo := helmArgs("upgrade", "auth.rules.default=allow", "auth.rules.rules[0].allow={publish}", "auth.rules.rules[0].topics={plant/#/temp}")
		k.refused([]string{"a node would not start", "rules.yaml"}, "helm", typo...)
		k.upgrade()
	}},
	{name: "a rollback refused, and an upgrade after it", planned: true, do: func(k *kube) {
		k.grow(5)
		const wayOut = "delete secret -n " + releaseNamespace + " -l owner=helm,name=shoal,status=pending-rollback"
		k.refused([]string{"still needs (shoal-3, shoal-4)", wayOut}, "helm", inRelease([]string{"rollback", "shoal"})...)
		k.expectMembers(5)
		k.run("kubectl", strings.Fields(wayOut)...)
		if said := k.preSync("Failed", "replicaCount=3"); !strings.Contains(said, "still needs") {
			k.t.Error("a sync does not refuse three nodes")
		}
		k.upgrade("scaleDown.enabled=true")
	}},
	{name: "from 5 nodes to 3, 5, back, 5 and 3", do: func(k *kube) {
		k.lower(3)
		three := k.revision()
		k.grow(5)
		k.expect(3)
		k.rollback(three)
		k.expectMembers(3)
		k.grow(5)
		k.lower(3)
		k.kubectl("get", "pvc", "data-"+pod(3), "data-"+pod(4))
	}},
	{name: "the job killed, and the change reverted", do: func(k *kube) {
		k.grow(5)
		k.killJobOf(helmArgs("upgrade", "replicaCount=3"))
		k.grow(5)
		k.expectMembers(5)
	}},
	{name: "the job killed, and the change repeated", do: func(k *kube) {
		k.killJobOf(helmArgs("upgrade", "replicaCount=3"))
		k.lower(3)
	}},
	{name: "the job of a rollback killed, and the rollback repeated", do: func(k *kube) {
		three := k.revision()
		k.grow(5)
		k.killJobOf(inRelease([]string{"rollback", "shoal", three}))
		k.expect(3)
		k.rollback(three)
		k.expectMembers(3)
	}},
}

// TestKubernetesValues changes the chart's values as platform teams do, by Helm alone. It has the load, the checks and the
// variables of TestKubernetes. SHOAL_K8S_HELMS has the paths of the Helms to try, with spaces between them; else it takes helm.
func TestKubernetesValues(t *testing.T) {
	load := os.Getenv("SHOAL_K8S_LOAD")
	if load == "" {
		t.Skip("a real Kubernetes is for make e2e-k8s (SHOAL_K8S_LOAD)")
	}
	helms := strings.Fields(os.Getenv("SHOAL_K8S_HELMS"))
	if len(helms) == 0 {
		helms = []string{"helm"}
	}
	for _, helm := range helms {
		path, err := exec.LookPath(helm)
		if err != nil {
			t.Fatal(err)
		}
		version := regexp.MustCompile(`\d+`).FindString((&kube{t: t}).run(path, "version", "--short"))
		t.Run("helm"+version, func(t *testing.T) {
			dir := t.TempDir()
			if err := os.Symlink(path, filepath.Join(dir, "helm")); err != nil {
				t.Fatal(err)
			}
			t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
			t.Run("scale", func(t *testing.T) {
				k := &kube{t: t, load: load, beside: []string{tokenManifest}}
				k.install(program, thisChart, withToken, "drainDelay=15") // the job waits for the clients, so there is time to kill it
				k.tryUnderLoad(valueMoves...)
			})
			t.Run("recipes", func(t *testing.T) { followRecipes(&kube{t: t, load: load}, version) })
			t.Run("release", func(t *testing.T) { upgradeFromRelease(&kube{t: t, load: load, beside: []string{tokenManifest}}) })
			t.Run("quota", func(t *testing.T) {
				quota := fmt.Sprintf(quotaManifest, "limits.cpu: 8, limits.memory: 8Gi, requests.cpu: 2, requests.memory: 4Gi")
				backUpUnderQuota(&kube{t: t, load: load, beside: []string{tokenManifest, backupsManifest, quota}})
			})
		})
	}
}

func upgradeFromRelease(k *kube) {
	release := releasetest.Latest()
	first := filepath.Join(k.t.TempDir(), "shoal") // its name in the image
	k.run("cp", release.Program(k.t), first)
	k.install(first, filepath.Join(release.Source(k.t), "helm", "shoal"), withToken)
	k.tryUnderLoad(move{name: "from the chart of " + release.Version, planned: true, do: func(k *kube) {
		k.upgrade("image.tag=next", "scaleDown.enabled=true")
		k.grow(4)
		k.lower(3)
	}})
}

func backUpUnderQuota(k *kube) {
	k.install(program, thisChart, withToken, "backup.schedule=@yearly", "backup.existingClaim=backups",
		"resources.limits.cpu=1", "resources.limits.memory=1Gi", "fencingAgent.resources.limits.cpu=200m", "fencingAgent.resources.limits.memory=64Mi")
	k.tryUnderLoad(move{name: "a backup without the first node, and an upgrade", stays: true, do: func(k *kube) {
		k.signal("STOP", pod(0)) // its liveness probe ends that
		k.kubectl("create", "job", "backup", "--from=cronjob/shoal-backup")
		k.kubectl("wait", "job/backup", "--for=condition=Complete", "--timeout="+kubeTime.String())
		k.kubectl("wait", "pod/"+pod(0), `--for=jsonpath={.status.containerStatuses[?(@.name=="shoal")].restartCount}=1`, "--timeout="+kubeTime.String())
		k.ready()
		k.upgrade()
	}})
}

func (k *kube) tryUnderLoad(moves ...move) {
	l := k.startLoad()
	for _, m := range moves {
		if k.t.Log(k.try(m)); l.history.HasFailed() || k.t.Failed() {
			k.t.Fatalf("this move has failed: %s", m.name)
		}
	}
	l.finish()
}

// revision returns the one that is deployed.
func (k *kube) revision() string {
	return k.kubectl("get", "secrets", "-l", "owner=helm,name=shoal,status=deployed", "-o", "jsonpath={..metadata.labels.version}")
}

func (k *kube) rollback(revision string) {
	k.t.Helper()
	k.run("helm", inRelease([]string{"rollback", "shoal", revision})...)
	k.rollout()
}

// lower leaves the removal of nodes to the chart.
func (k *kube) lower(to int) {
	k.t.Helper()
	k.scale(to)
	k.expectMembers(to)
}

// expectMembers fails unless the cluster has so many members and pods, and none is drained.
func (k *kube) expectMembers(want int) {
	k.t.Helper()
	members, pods := k.shoal("cluster", "members", "-o", "json"), k.kubectl("get", "statefulset/shoal", "-o", "jsonpath={.spec.replicas}")
	if strings.Count(members, `"boot"`) != want || strings.Contains(members, `"wish"`) || pods != fmt.Sprint(want) {
		k.t.Fatalf("want %d members; there are %s pods, and\n%s", want, pods, members)
	}
}

// killJobOf runs Helm, and kills its job when that has drained a node.
func (k *kube) killJobOf(args []string) {
	k.t.Helper()
	k.kubectl("delete", "pods", "-l", upgradeJob) // their logs would mislead
	helm := lowPriority("helm", args...)
	if err := helm.Start(); err != nil {
		k.t.Fatal(err)
	}
	defer helm.Process.Kill()
	within(k.t, kubeTime, "the job drains a node", func() error {
		if log, _ := lowPriority("kubectl", inRelease([]string{"logs", "-l", upgradeJob, "--tail=-1"})...).Output(); !strings.Contains(string(log), "is drained") {
			time.Sleep(300 * time.Millisecond)
			return errors.New(string(log))
		}
		return nil
	})
	k.kubectl("delete", "pods", "-l", upgradeJob, "--grace-period=1")
	if helm.Wait() == nil {
		k.t.Fatal("Helm reports success, although its job was killed")
	}
	k.expectService()
}
