package kube

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/cmd/shoal/test/charttest"
	"github.com/shoalmq/shoal/cmd/shoal/test/releasetest"
)

const chartDir = "../../../../../helm/shoal"

// runningRelease returns the objects of a release of the chart in dir. pods has a letter for each pod:
// r is ready, n not ready, t terminating, m missing, and l is lost although Kubernetes lists it as ready.
// All these are members. x runs a removed node, and p is pending without a volume.
func runningRelease(t *testing.T, dir, pods string, unfinished bool) map[string]map[string]any {
	files, err := charttest.Render(dir, fmt.Sprint("image: {tag: old}\nreplicaCount: ", len(pods)))
	must(err)
	all := map[string]map[string]any{}
	for name, text := range files {
		if path.Ext(name) != ".yaml" {
			continue
		}
		for document := range strings.SplitSeq(text, "\n---\n") {
			if o := charttest.Values([]byte(document)); o["kind"] != nil {
				all[fmt.Sprint(o["kind"], "/", o["metadata"].(map[string]any)["name"])] = o
			}
		}
	}
	status := map[string]any{"readyReplicas": strings.Count(pods, "r") + strings.Count(pods, "l"), "currentRevision": "1", "updateRevision": "1"}
	if unfinished {
		status["updateRevision"] = "2"
	}
	all["StatefulSet/shoal"]["status"] = status
	for i, state := range pods {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if state == 'l' {
				panic(http.ErrAbortHandler)
			}
			if r.URL.Path == "/metrics" && i == strings.IndexByte(pods, 'r') {
				fmt.Fprintln(w, `shoal_raft_leader{group="directory"} 1`)
				for other, state := range pods {
					if other != i && state != 'x' && state != 'p' {
						fmt.Fprintf(w, "shoal_raft_follower_lag_entries{group=\"directory\",node=\"shoal-%d\"} 0\n", other)
					}
				}
			} else if r.URL.Path != "/readyz" {
				w.WriteHeader(http.StatusUnauthorized)
			}
		}))
		t.Cleanup(node.Close)
		ready, deleted := "True", ""
		all[fmt.Sprint("PersistentVolumeClaim/data-shoal-", i)] = charttest.Values([]byte("status: {phase: Bound}"))
		switch state {
		case 'p':
			all[fmt.Sprint("Pod/shoal-", i)] = charttest.Values([]byte("status: {phase: Pending}"))
			all[fmt.Sprint("PersistentVolumeClaim/data-shoal-", i)] = charttest.Values([]byte("status: {phase: Pending}"))
			continue
		case 'm':
			continue
		case 'n', 'x':
			ready = "False"
		case 't':
			deleted = "deletionTimestamp: now"
		}
		all[fmt.Sprint("Pod/shoal-", i)] = charttest.Values(fmt.Appendf(nil, `{metadata: {%s}, status: {phase: Running, podIP: 127.0.0.1, conditions: [{type: Initialized, status: "True"}, {type: Ready, status: %q}]},
			spec: {containers: [{name: shoal, image: "shoal:old", args: [--drain-delay=5s, --cluster-cert=c], ports: [{name: http, containerPort: %d}]}]}}`,
			deleted, ready, node.Listener.Addr().(*net.TCPAddr).Port))
	}
	return all
}

// runUpgradeJob renders the chart as Argo CD does, without a cluster, and does what its job would.
func runUpgradeJob(t *testing.T, running map[string]map[string]any, values string) error {
	t.Helper()
	files, err := charttest.Upgrade{Running: map[string]map[string]any{}}.Render(chartDir, values)
	must(err)
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		dir, name := path.Split(r.URL.Path)
		kind := map[string]string{"/apis/apps/v1/namespaces/default/statefulsets/": "StatefulSet", "/api/v1/namespaces/default/pods/": "Pod",
			"/api/v1/namespaces/default/persistentvolumeclaims/": "PersistentVolumeClaim"}[dir]
		if o := running[kind+"/"+name]; o != nil {
			_ = json.NewEncoder(w).Encode(o)
		} else {
			w.WriteHeader(http.StatusNotFound)
		}
	}))
	defer api.Close()
	for document := range strings.SplitSeq(files["upgradecheck.yaml"], "\n---\n") {
		type container struct {
			Args []string
			Env  []struct{ Name, Value string }
		}
		var o struct {
			Kind string
			Spec struct {
				Template struct {
					Spec struct{ Containers []container }
				}
			}
		}
		must(yaml.Unmarshal([]byte(document), &o))
		if o.Kind != "Job" {
			continue
		}
		env := map[string]string{}
		for _, v := range o.Spec.Template.Spec.Containers[0].Env {
			env[v.Name] = v.Value
		}
		k := &kubernetes{base: api.URL, namespace: "default", client: api.Client()}
		u := upgradeFromEnv(func(name string) string { return env[name] })
		u.removes = slices.Contains(o.Spec.Template.Spec.Containers[0].Args, "--remove-surplus-nodes")
		return u.await(t.Context(), k, 0, io.Discard)
	}
	return nil
}

// TestUpgradeStopsNoSecondNode: helm upgrade and the job refuse the same upgrades, and say why and how
// to override it.
func TestUpgradeStopsNoSecondNode(t *testing.T) {
	t.Parallel()
	const same, next = "image: {tag: old}", "image: {tag: next}"
	for _, c := range []struct {
		name, pods string
		unfinished bool
		values     string
		refused    string
	}{
		{"all are ready", "rrr", false, next, ""},
		{"the first host is off", "nrr", false, next, "stop shoal-2 while other nodes are not ready (shoal-0)"},
		{"for long", "trr", false, next, "(shoal-0)"},
		{"a pod is missing", "rmr", false, next, "(shoal-1)"},
		{"other flags", "nrr", false, same + "\nlog: {level: debug}", "(shoal-0)"},
		{"in the middle of an update", "rnr", true, next, "(shoal-1)"},
		{"two of five are off", "nrrrn", false, next, "stop shoal-3 while other nodes are not ready (shoal-0, shoal-4)"},
		{"Kubernetes waits for the last pod", "rrn", false, next, ""},
		{"repair of a failed update", "rrn", true, next, ""},
		{"repair of a failed update with a host off", "nrrrn", true, next, ""},
		{"nothing is left to lose", "nnn", false, next, ""},
		{"a single node", "n", false, next, ""},
		{"no pod restarts", "nrr", false, same + "\nservice: {type: NodePort}", ""},
		{"pods are replaced by hand", "nrr", false, next + "\nupdateStrategy: {type: OnDelete}", ""},
		{"overridden", "nrr", false, next + "\nupgradeCheck: {enabled: false}", ""},
	} {
		running := runningRelease(t, chartDir, c.pods, c.unfinished)
		values := fmt.Sprintf("replicaCount: %d\n%s", len(c.pods), c.values)
		_, err := charttest.Upgrade{Running: running}.Render(chartDir, values)
		expectRefusal(t, c.name+", helm", err, c.refused)
		expectRefusal(t, c.name+", job", runUpgradeJob(t, running, values), c.refused)
	}

	running := runningRelease(t, chartDir, "nrr", false)
	_, err := charttest.Upgrade{Running: running}.Render(chartDir, same+"\nreplicaCount: 5")
	expectRefusal(t, "more nodes, helm", err, "")
	expectRefusal(t, "more nodes, job", runUpgradeJob(t, running, same+"\nreplicaCount: 5"), "")
	expectRefusal(t, "first installation", runUpgradeJob(t, nil, next), "")
	expectRefusal(t, "not noticed yet", runUpgradeJob(t, runningRelease(t, chartDir, "lrr", false), next), "(shoal-0)")
	expectRefusal(t, "the job cannot reach the nodes", runUpgradeJob(t, runningRelease(t, chartDir, "lll", false), next), "")
	expectRefusal(t, "the job cannot reach the nodes, one is off", runUpgradeJob(t, runningRelease(t, chartDir, "nll", false), next), "(shoal-0)")
}

// TestUpgradeOfReleaseStopsNoSecondNode: the check needs nothing of the running chart or program.
func TestUpgradeOfReleaseStopsNoSecondNode(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(releasetest.Latest().Source(t), "helm", "shoal")
	for pods, refused := range map[string]string{"rrr": "", "nrr": "(shoal-0)"} {
		running := runningRelease(t, dir, pods, false)
		_, err := charttest.Upgrade{Running: running, Reuse: dir}.Render(chartDir, "")
		expectRefusal(t, pods+", helm", err, refused)
		expectRefusal(t, pods+", job", runUpgradeJob(t, running, ""), refused)
	}
}

// TestUpgradeOfOldReleaseNeedsAllStopped: the job refuses to restart the pods of a release before the latest one by one.
func TestUpgradeOfOldReleaseNeedsAllStopped(t *testing.T) {
	t.Parallel()
	const wayOut = "statefulset/shoal --cascade=orphan"
	for _, r := range releasetest.Older() {
		running := runningRelease(t, filepath.Join(r.Source(t), "helm", "shoal"), "rrr", false)
		expectRefusal(t, r.Version, runUpgradeJob(t, running, ""), wayOut)
		running["StatefulSet/shoal"]["spec"].(map[string]any)["replicas"] = 0
		expectRefusal(t, r.Version+", stopped", runUpgradeJob(t, running, ""), "")
	}
}

// TestReleaseOfPods: what the nodes say counts before the version of the chart.
func TestReleaseOfPods(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ chart, nodes, want string }{
		{"0.10.0", "0.9.0 v0.8.0", "v0.8.0"},
		{"0.7.0", "0.9.0-dev+9d1e86c0 0.10.0 v1.0.0", ""},
		{"0.3.0", "d1e9a1cb d1e9a1cb", "0.3.0"},
		{"0.9.0", "own own", ""},
		{"0.7.0", "0.7.0", ""},
	} {
		var set statefulSet
		set.Metadata.Labels = map[string]string{"app.kubernetes.io/version": c.chart}
		var pods []nodePod
		for version := range strings.FieldsSeq(c.nodes) {
			node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				fmt.Fprintf(w, "shoal_build_info{goversion=\"go1.1\",revision=\"unknown\",version=%q} 1\n", version)
			}))
			defer node.Close()
			var pod nodePod
			must(json.Unmarshal(fmt.Appendf(nil, `{"status": {"podIP": "127.0.0.1"}, "spec": {"containers": [{"name": "shoal", "ports": [{"name": "http", "containerPort": %d}]}]}}`,
				node.Listener.Addr().(*net.TCPAddr).Port), &pod))
			pods = append(pods, pod)
		}
		if got := oldRelease(t.Context(), &set, pods); got != c.want {
			t.Errorf("chart %s with nodes %s: the old release is %q, want %q", c.chart, c.nodes, got, c.want)
		}
	}
}

func expectRefusal(t *testing.T, name string, err error, want string) {
	t.Helper()
	if said := fmt.Sprint(err); (err != nil) != (want != "") || err != nil && !(strings.Contains(said, want) && strings.Contains(said, "upgradeCheck.enabled=false")) {
		t.Errorf("%s: %v; want %q", name, err, want)
	}
}

// TestUpgradeCheckWithoutAnswer: an upgrade that could not be checked is refused.
func TestUpgradeCheckWithoutAnswer(t *testing.T) {
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) }))
	defer api.Close()
	err := upgrade{set: "shoal"}.await(t.Context(), &kubernetes{base: api.URL, client: api.Client()}, 0, io.Discard)
	expectRefusal(t, "forbidden", err, "403")
}

// TestUpgradeCheckWatches: a node that comes back lets the upgrade pass. Others that turn unready too do not.
func TestUpgradeCheckWatches(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for a second look")
	}
	t.Parallel()
	for later, refused := range map[string]string{"rrr": "", "nnn": "(shoal-0)"} {
		looks := []map[string]map[string]any{runningRelease(t, chartDir, "nrr", false), runningRelease(t, chartDir, later, false)}
		var look atomic.Int32
		api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			name := "Pod/" + path.Base(r.URL.Path)
			if name == "Pod/shoal" {
				name = "StatefulSet/shoal"
				look.Add(1)
			}
			_ = json.NewEncoder(w).Encode(looks[min(look.Load()-1, 1)][name])
		}))
		defer api.Close()
		patience := time.Second
		if refused == "" {
			patience = time.Hour
		}
		err := upgrade{set: "shoal"}.awaitRollout(t.Context(), &kubernetes{base: api.URL, client: api.Client()}, patience, io.Discard)
		expectRefusal(t, later, err, refused)
	}
}

// TestJobWithoutRightsIsAbandoned: Helm deletes the service account of a job for which it no longer waits.
func TestJobWithoutRightsIsAbandoned(t *testing.T) {
	for code, want := range map[int]bool{http.StatusUnauthorized: true, http.StatusForbidden: true, http.StatusServiceUnavailable: false} {
		api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(code) }))
		defer api.Close()
		if _, err := (upgrade{set: "shoal"}).podAddrs(&kubernetes{base: api.URL, client: api.Client()}, 1)(t.Context()); err == nil || errors.Is(err, ErrAbandoned) != want {
			t.Errorf("%d: %v", code, err)
		}
	}
}
