package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// recipes runs the blocks of docs/reference/kubernetes.md as they are written.
type recipes struct {
	*kube
	page, dir string
}

func newRecipes(k *kube) *recipes {
	page, err := os.ReadFile("../../../../docs/reference/kubernetes.md")
	if err != nil {
		k.t.Fatal(err)
	}
	r := &recipes{kube: k, page: string(page), dir: k.t.TempDir()}
	r.write("kubeconfig", k.run("kubectl", "config", "view", "--minify", "--flatten"))
	k.run("kubectl", "config", "set-context", "--kubeconfig", filepath.Join(r.dir, "kubeconfig"), "--current", "--namespace", releaseNamespace)
	k.run("cp", "-r", filepath.Dir(thisChart), r.dir)
	return r
}

func (r *recipes) write(name, text string) {
	if err := os.WriteFile(filepath.Join(r.dir, name), []byte(text), 0o600); err != nil {
		r.t.Fatal(err)
	}
}

// find returns the first text of the page that matches.
func (r *recipes) find(pattern string) string {
	r.t.Helper()
	text := regexp.MustCompile(pattern).FindString(r.page)
	if text == "" {
		r.t.Fatalf("the page has no %s", pattern)
	}
	return text
}

func (r *recipes) sh(script string) {
	r.t.Helper()
	r.run("bash", "-ec", `cd "$0"; export KUBECONFIG=$PWD/kubeconfig`+"\n"+script, r.dir)
}

// follow runs the block that begins with this text.
func (r *recipes) follow(begin string) {
	r.t.Helper()
	r.sh(r.find(`\n\n    ` + regexp.QuoteMeta(begin) + `.*\n(    .*\n)*`))
}

// followRecipes: after each recipe that touches the StatefulSet, Helm can still change all its fields, and no disk is lost
// although Kubernetes may delete them.
func followRecipes(k *kube, helmVersion string) {
	const policy = "persistence.retentionPolicy."
	k.install(program, thisChart, "replicaCount=5", policy+"whenScaled=Delete", policy+"whenDeleted=Delete")
	r := newRecipes(k)
	k.tryUnderLoad(
		move{name: "nodes removed by hand, and one added", planned: true, do: func(k *kube) {
			k.spread()
			r.follow("for i in 4 3; do")
			k.lower(3)
			k.kubectl("wait", "--for=delete", "pvc/data-"+pod(3), "--timeout="+kubeTime.String())
			k.grow(4)
			k.shrink(3)
		}},
		move{name: "a pod lost to `kubectl scale`", do: func(k *kube) {
			k.upgrade(policy + "whenScaled=Retain")
			k.kubectl("scale", "statefulset/shoal", "--replicas=2")
			rescue := helmArgs("upgrade", "replicaCount=3")
			if helmVersion != "3" {
				k.refused([]string{"conflict"}, "helm", rescue...)
				rescue = append(rescue, r.find("--force-conflicts"))
			}
			k.run("helm", rescue...)
			k.upgrade(policy + "whenScaled=Delete")
		}},
		move{name: "larger volumes", planned: true, do: func(k *kube) { // not all storage classes can grow the claims themselves
			r.sh(r.find("kubectl delete statefulset shoal --cascade=orphan\n"))
			k.upgrade("persistence.size=2Gi")
		}},
	)
	r.loseTwoDisks()
	k.scale(4)
	k.upgrade(policy + "whenScaled=Retain")
	k.expectMembers(4)
	k.upgrade("tls.clientCert=require", "tls.clientCASecret=shoal-tls", "listeners.mqtt.enabled=true")
	k.run("helm", "test", "shoal", "--namespace", releaseNamespace)
}

func (r *recipes) loseTwoDisks() {
	client := []string{"--cafile=/etc/shoal/clients/tls.crt", "-u", r.access.user, "-P", r.access.password, "-q", "1", "-t", "kept"}
	r.shoal(append([]string{"pub", "-r", "-m", "through the recovery"}, client...)...)
	r.kubectl("delete", "pvc", "data-"+pod(1), "data-"+pod(2), "--wait=false")
	r.kubectl("delete", "pod", pod(1), pod(2), "--grace-period=1")
	for _, name := range []string{pod(1), pod(2)} {
		r.kubectl("wait", "pod/"+name, "--for=create", "--timeout="+kubeTime.String())
		r.kubectl("wait", "pod/"+name, "--for=jsonpath={.status.phase}=Running", "--timeout="+kubeTime.String())
	}
	await := func(phase string) string {
		return fmt.Sprintf("kubectl wait pod/shoal-recover --for=jsonpath={.status.phase}=%s --timeout=%v\n", phase, kubeTime)
	}
	manifest := regexp.MustCompile(`image: \S+`).ReplaceAllString(r.find("# recover.yaml\n[^`]*"), "image: shoal:first")
	r.write("recover.yaml", manifest)
	r.sh(strings.Replace(r.find(`kubectl delete statefulset shoal --cascade=orphan &&\n(    .*\n)*`), "kubectl logs", await("Failed")+"kubectl logs", 1))
	r.write("recover.yaml", strings.Replace(manifest, "recover, ", "recover, --force, ", 1))
	r.sh("kubectl delete pod shoal-recover\nkubectl apply -f recover.yaml\n" + await("Succeeded"))
	r.follow("kubectl delete pod shoal-recover")
	r.whole()
	if got := r.shoal(append([]string{"sub", "-C", "1", "-W", "60"}, client...)...); got != "through the recovery" {
		r.t.Errorf("the retained message is %q", got)
	}
}
