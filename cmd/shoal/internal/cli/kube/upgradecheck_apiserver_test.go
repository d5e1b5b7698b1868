package kube

import (
	"bytes"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/cluster/trust"
	"github.com/shoalmq/shoal/cmd/internal/envtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/nodecmd"
	"github.com/shoalmq/shoal/cmd/shoal/test/charttest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// apiServer is a real API server of Kubernetes, without controllers and machines. The job runs in this process, with
// the token and the rights that the chart gives it.
type apiServer struct {
	t    *testing.T
	dir  string // has its certificates
	addr string
	// onOutput gets each line of the job at once. It may be nil.
	onOutput func(string)
}

func freeAddr() string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(err)
	defer l.Close()
	return l.Addr().String()
}

func startAPIServer(t *testing.T) *apiServer {
	a := &apiServer{t: t, dir: t.TempDir(), addr: freeAddr()}
	in := func(name string) string { return filepath.Join(a.dir, name) }
	ended := make(chan string, 2)
	start := func(name string, args ...string) {
		var running sync.WaitGroup
		running.Go(func() {
			out, err := exec.CommandContext(t.Context(), name, args...).CombinedOutput()
			ended <- fmt.Sprintf("%s: %v\n%s", name, err, out)
		})
		t.Cleanup(running.Wait)
	}
	_, err := trust.Create(a.dir, []trust.Wanted{{Name: "tls", Hosts: []string{"127.0.0.1"}}}, time.Hour)
	must(err)
	must(os.WriteFile(in("tokens"), []byte("admin,admin,1,system:masters\n"), 0o600))
	must(os.WriteFile(in("config"), fmt.Appendf(nil, `
current-context: test
contexts: [{name: test, context: {cluster: test, user: admin}}]
clusters: [{name: test, cluster: {server: "https://%s", certificate-authority: ca.crt}}]
users: [{name: admin, user: {token: admin}}]`, a.addr), 0o600))
	t.Setenv("KUBECONFIG", in("config"))
	t.Setenv("KUBECACHEDIR", in("cache"))
	etcd := "http://" + freeAddr()
	_, port, _ := net.SplitHostPort(a.addr)
	start("etcd", "--data-dir", in("etcd"), "--listen-client-urls", etcd, "--advertise-client-urls", etcd, "--listen-peer-urls", "http://"+freeAddr())
	start("kube-apiserver", "--etcd-servers", etcd, "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none", "--secure-port", port,
		"--tls-cert-file", in("tls.crt"), "--tls-private-key-file", in("tls.key"), "--token-auth-file", in("tokens"), "--authorization-mode=RBAC",
		"--service-account-issuer=test", "--service-account-key-file", in("tls.crt"), "--service-account-signing-key-file", in("tls.key"),
		"--service-cluster-ip-range=10.0.0.0/24", "--disable-admission-plugins=ServiceAccount")
	for end := time.After(5 * time.Minute); exec.Command("kubectl", "get", "--raw=/readyz").Run() != nil; {
		select {
		case why := <-ended:
			t.Fatal(why)
		case <-end:
			t.Fatal("the API server is not ready")
		case <-time.After(time.Second):
		}
	}
	return a
}

func (a *apiServer) run(input, name string, args ...string) string {
	a.t.Helper()
	var problem bytes.Buffer
	cmd := exec.Command(name, args...)
	cmd.Stdin, cmd.Stderr = strings.NewReader(input), &problem
	out, err := cmd.Output()
	if err != nil {
		a.t.Fatalf("%s %q: %v\n%s", name, args, err, &problem)
	}
	return strings.TrimSpace(string(out))
}

// render renders the chart as Argo CD does, without a cluster.
func render(values string) map[string]string {
	files, err := charttest.Upgrade{Running: map[string]map[string]any{}}.Render(chartDir, values)
	must(err)
	return files
}

var serverSide = []string{"--server-side", "--force-conflicts", "--field-manager=argocd-controller"}

// apply does what Argo CD does after the hooks.
func (a *apiServer) apply(values string, flags ...string) {
	a.t.Helper()
	files := render(values)
	a.run(files["statefulset.yaml"]+"---\n"+files["extraobjects.yaml"], "kubectl", append([]string{"apply", "-f", "-"}, flags...)...)
}

// job runs the hooks. The job reaches the server at addr, and its files are those that the secrets have now.
func (a *apiServer) job(values, addr string) (said string, err error) {
	a.t.Helper()
	documents := strings.Split(render(values)["upgradecheck.yaml"], "\n---\n")
	a.run(strings.Join(documents[:len(documents)-1], "\n---\n"), "kubectl", "apply", "-f", "-")
	var job struct {
		Spec struct {
			Template struct {
				Spec struct {
					Containers []struct {
						Env []struct{ Name, Value string }
					}
				}
			}
		}
	}
	must(yaml.Unmarshal([]byte(documents[len(documents)-1]), &job))
	root, env := a.t.TempDir(), map[string]string{}
	for _, v := range job.Spec.Template.Spec.Containers[0].Env {
		env[v.Name] = strings.ReplaceAll(v.Value, "/etc/shoal/", root+"/")
	}
	u := upgradeFromEnv(func(name string) string { return env[name] })
	if name := u.secrets[root+"/users"]; name != "" {
		var s secret
		if text := a.run("", "kubectl", "get", "secret", name, "--ignore-not-found", "-o=json"); text != "" {
			must(json.Unmarshal([]byte(text), &s))
		}
		must(os.Mkdir(root+"/users", 0o700))
		for key, data := range s.Data {
			if key == "passwords" || slices.Contains(u.args, "--acl-file="+root+"/users/acl") {
				must(os.WriteFile(filepath.Join(root, "users", key), data, 0o600))
			}
		}
	}
	defer a.beInPod("shoal-upgrade-check", addr)()
	var out strings.Builder
	u.checkConfig = nodecmd.ConfigErrors
	err = u.run(a.t.Context(), writerFunc(func(text string) {
		if a.onOutput != nil {
			a.onOutput(text)
		}
		out.WriteString(text)
	}))
	return fmt.Sprint(out.String(), err), err
}

// beInPod gives this process the token of a service account, and the address of the server, until leave is called.
func (a *apiServer) beInPod(account, addr string) (leave func()) {
	former := serviceAccount
	serviceAccount = a.dir + "/"
	must(os.WriteFile(serviceAccount+"token", []byte(a.run("", "kubectl", "create", "token", account)), 0o600))
	must(os.WriteFile(serviceAccount+"namespace", []byte("default"), 0o600))
	host, port, _ := net.SplitHostPort(addr)
	a.t.Setenv("KUBERNETES_SERVICE_HOST", host)
	a.t.Setenv("KUBERNETES_SERVICE_PORT", port)
	return func() { serviceAccount = former }
}

// expect runs the job, which must say want, and returns all that it says.
func (a *apiServer) expect(passes bool, want, values string) string {
	a.t.Helper()
	said, err := a.job(values, a.addr)
	if (err == nil) != passes || !strings.Contains(said, want) {
		a.t.Fatalf("the job says:\n%s\nwant %q, and that it passes: %v", said, want, passes)
	}
	return said
}

// TestJobWithAPIServer runs on request, with SHOAL_TEST_APISERVER=1. It needs etcd, kube-apiserver and kubectl in the PATH.
func TestJobWithAPIServer(t *testing.T) {
	if envtest.Switch("SHOAL_TEST_APISERVER") == "" {
		t.Skip("runs on request: SHOAL_TEST_APISERVER=1")
	}
	a := startAPIServer(t)
	for i := range 5 {
		name := fmt.Sprint("shoal-", i)
		a.run("", "kubectl", "run", name, "--image=shoal")
		a.run("", "kubectl", "patch", "pod", name, "--subresource=status", "-p", `{"status": {"conditions": [{"type": "Ready", "status": "True"}]}}`)
	}
	for name, check := range map[string]func(*apiServer){
		"late network":      checkLateNetwork,
		"new users":         checkNewUsers,
		"own secret":        checkOwnSecret,
		"server-side apply": func(a *apiServer) { checkAutoscalingTurnedOn(a, serverSide) },
		"client-side apply": func(a *apiServer) { checkAutoscalingTurnedOn(a, []string{"--field-manager=argocd-controller"}) },
	} {
		t.Run(name, func(t *testing.T) {
			a := &apiServer{t: t, dir: a.dir, addr: a.addr}
			a.run("", "kubectl", "delete", "statefulset/shoal", "--ignore-not-found")
			check(a)
		})
	}
}

// checkLateNetwork: the job's connections are refused for two seconds, and then it gets a 429 and a 503.
func checkLateNetwork(a *apiServer) {
	a.apply("", serverSide...)
	var asked atomic.Int32
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "https", Host: a.addr})
	proxy.Transport = &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	late := &http.Server{Addr: freeAddr(), Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if code := map[int32]int{1: http.StatusTooManyRequests, 3: http.StatusServiceUnavailable}[asked.Add(1)]; code != 0 {
			w.WriteHeader(code)
		} else {
			proxy.ServeHTTP(w, r)
		}
	})}
	defer late.Close()
	a.onOutput = func(line string) {
		if strings.Contains(line, "connection refused") {
			time.AfterFunc(2*time.Second, func() { _ = late.ListenAndServeTLS(a.dir+"/tls.crt", a.dir+"/tls.key") })
		}
	}
	if said, err := a.job("image: {tag: next}", late.Addr); err != nil || !strings.Contains(said, "restarts 3 pods") {
		a.t.Errorf("the job says:\n%s", said)
	}
}

// checkNewUsers: Kubernetes takes the objects of the job for definitions, whose rights reach its own secret and no other.
func checkNewUsers(a *apiServer) {
	a.run(render("httpAPI: {existingSecret: api}\ndefinitions: {name: plant}")["definitions.yaml"], "kubectl", append([]string{"apply", "-f", "-"}, serverSide...)...)
	a.run("", "kubectl", "create", "secret", "generic", "api")
	defer a.beInPod("shoal-apply", a.addr)()
	k, err := inCluster(time.Now().Add(10*time.Second), io.Discard)
	must(err)
	secrets := &userSecrets{ctx: a.t.Context(), kubernetes: k, name: "shoal-new-users"}
	must(secrets.Provide([]string{"ann"}))
	first, err := secrets.Pending()
	must(errors.Join(err, secrets.Provide([]string{"ann", "bob"})))
	again, err := secrets.Pending()
	if err = errors.Join(err, secrets.Confirm(nil, nil)); err != nil || len(again) != 2 || again["ann"] == first["ann"] {
		a.t.Errorf("%q, and then %q: %v", first, again, err)
	}
	if keys := a.run("", "kubectl", "get", "secret", "shoal-new-users", "-o=go-template={{range $key, $_ := .data}}{{$key}} {{end}}"); keys != secretsKey {
		a.t.Errorf("the secret has %s", keys)
	}
	if code, _ := k.call(a.t.Context(), http.MethodGet, k.path("secrets", "api"), nil, nil); code != http.StatusForbidden {
		a.t.Errorf("a request for another secret gets %d", code)
	}
}

// checkOwnSecret follows the commits of a team whose secret belongs to the release.
func checkOwnSecret(a *apiServer) {
	const good, typo, otherTypo = "topic read plant/#", "topic read plant/#/temp", "topic write plant/#/temp"
	users := servertest.UsersFile("ann")
	commit := func(useACL bool, acl, more string) string {
		data := fmt.Sprintf("passwords: %q", users)
		if acl != "" {
			data += fmt.Sprintf(", acl: %q", acl)
		}
		return fmt.Sprintf("auth: {existingSecret: people, acl: %v}\nextraObjects: [{apiVersion: v1, kind: Secret, metadata: {name: people}, stringData: {%s}}]\n%s", useACL, data, more)
	}
	sync := func(want, values string) {
		a.t.Helper()
		a.expect(true, want, values)
		a.apply(values, serverSide...)
	}
	refusal := func(values string) (way string) {
		a.t.Helper()
		said := a.expect(false, "upgradeCheck.ignoreSecret=", values)
		return fmt.Sprintf("upgradeCheck: {ignoreSecret: %s}\n", ignoreSecretValue.FindStringSubmatch(said)[1])
	}
	sync("", commit(false, "", ""))
	refusal(commit(true, good, ""))

	// The manual's two steps, the first time with a typo.
	sync("", commit(false, typo, ""))
	refusal(commit(true, typo, ""))
	sync("", commit(false, good, ""))
	sync("restarts 3 pods", commit(true, good, ""))

	// A typo passes unseen, and so must its fix.
	sync("", commit(true, typo, ""))
	a.expect(false, "with these values", commit(true, good, "config: {max-queued-bytes: much}"))
	refusal(commit(true, typo, "replicaCount: 5"))
	sync("warning: going on", commit(true, good, ""))

	// With a new image, the fix needs the value, which does not cover the next typo.
	sync("", commit(true, typo, ""))
	way := refusal(commit(true, good, "image: {tag: next}"))
	sync("warning: going on", commit(true, otherTypo, way+"image: {tag: next}"))
	refusal(commit(true, otherTypo, way+"image: {tag: third}"))
}

// checkAutoscalingTurnedOn: the job refuses the sync that leaves one pod, and after its commands the number stays.
func checkAutoscalingTurnedOn(a *apiServer, flags []string) {
	const before, after = "replicaCount: 5", "autoscaling: {enabled: true}"
	expectPods := func(want string) {
		a.t.Helper()
		if got := a.run("", "kubectl", "get", "statefulset/shoal", "-o=jsonpath={.spec.replicas}"); got != want {
			a.t.Fatalf("%s pods, want %s", got, want)
		}
	}
	a.apply(before, flags...)
	a.apply(after, flags...)
	expectPods("1")
	a.apply(before, flags...)
	said := a.expect(false, "from 5 to 1", after)
	a.t.Log(said)
	a.t.Setenv("KUBE_EDITOR", "sed -i /replicas:/d")
	for _, command := range regexp.MustCompile("`(kubectl .*?)`").FindAllStringSubmatch(said, -1) {
		a.run("", "sh", "-c", command[1])
	}
	for _, flags := range [][]string{flags, flags, serverSide, serverSide} {
		a.expect(true, "", after)
		a.apply(after, flags...)
		expectPods("5")
	}
}

type writerFunc func(string)

func (f writerFunc) Write(b []byte) (int, error) { f(string(b)); return len(b), nil }
