package e2e

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/cluster/trust"
	"github.com/shoalmq/shoal/cmd/shoal/test/charttest"
)

// thisTree is the root of the repository.
const thisTree = "../../../.."

// container has the arguments and the environment that a chart and an image give a node. Only paths,
// addresses and the drain delay differ from those in Kubernetes.
type container struct{ args, env []string }

// statefulSet is a cluster whose nodes start like the pods of a chart.
type statefulSet struct {
	*cluster
	files string           // what the pods have below /etc/shoal
	mqtts map[*node]string // addresses of the listeners with TLS
	// config is added to the configuration file of the image.
	config map[*node]string
}

// podTemplate is a version of Shoal, as helm would install it.
type podTemplate struct {
	source  string // a tree with the chart and the Dockerfile
	program string
	values  string
}

const podUser, podPassword = "shoal", "password of the chart's user"

// newStatefulSet prepares the three nodes of a chart, and the secrets that its job or an operator
// would make.
func newStatefulSet(t *testing.T) *statefulSet {
	t.Helper()
	s := &statefulSet{cluster: &cluster{t: t, dir: t.TempDir()}, files: t.TempDir(), mqtts: map[*node]string{}, config: map[*node]string{}}
	for i := range 3 {
		s.mqtts[s.plan(fmt.Sprint("shoal-", i))] = unusedAddr(t)
	}
	secrets := t.TempDir()
	_, err := trust.Create(secrets, []trust.Wanted{{Name: "tls", Hosts: []string{"127.0.0.1"}}}, 90*24*time.Hour)
	must(t, err)
	command(t, podPassword+"\n", program, "user", "add", podUser, "--stdin", "--hash=pbkdf2", "-f", filepath.Join(secrets, "passwords"))
	must(t, os.WriteFile(filepath.Join(secrets, "secrets.key"), []byte(storedSecretsKey), 0o600))
	for _, volume := range []string{"nodes", "tls", "gossip", "clients", "users"} {
		must(t, os.Symlink(secrets, filepath.Join(s.files, volume)))
	}
	return s
}

// install starts all nodes. Clients use TLS and the chart's user if the nodes have one.
func (s *statefulSet) install(p podTemplate) {
	s.t.Helper()
	for _, n := range s.nodes {
		s.assign(n, p)
	}
	if slices.ContainsFunc(s.nodes[0].pod.args, func(arg string) bool { return strings.HasPrefix(arg, "--password-file=") }) {
		ca, err := os.ReadFile(filepath.Join(s.files, "clients", "ca.crt"))
		must(s.t, err)
		s.access = &access{tls: &tls.Config{RootCAs: x509.NewCertPool()}, user: podUser, password: podPassword}
		s.access.tls.RootCAs.AppendCertsFromPEM(ca)
		for _, n := range s.nodes {
			s.balancers = append(s.balancers, s.mqtts[n])
		}
	}
	s.serve()
}

// replace stops a node, starts it from another template, and waits until all are ready.
func (s *statefulSet) replace(n *node, p podTemplate) {
	s.t.Helper()
	n.stop()
	s.assign(n, p)
	s.serve()
}

// assign sets how a node starts the next time.
func (s *statefulSet) assign(n *node, p podTemplate) {
	s.t.Helper()
	var gossip []string
	for _, other := range s.nodes {
		gossip = append(gossip, other.gossip)
	}
	run, err := os.MkdirTemp("", "pod") // short enough for the name of a socket
	must(s.t, err)
	s.t.Cleanup(func() { os.RemoveAll(run) })
	const service = "shoal-headless.default.svc"
	here := strings.NewReplacer(
		"$(POD_NAME)."+service, "127.0.0.1", service+":7946", strings.Join(gossip, ","),
		"--drain-delay=5s", "--drain-delay=0s", // no balancer has to notice
		"$(POD_NAME)", n.name, "$(HOST)", "host-of-"+n.name, "$(ZONE)", "zone-of-"+n.name,
		"0.0.0.0:1883", n.mqtt, "0.0.0.0:8883", s.mqtts[n], "0.0.0.0:18083", n.http, "0.0.0.0:7946", n.gossip, "0.0.0.0:7947", n.rpc,
		"/etc/shoal/shoal.yaml", filepath.Join(run, "shoal.yaml"), "/etc/shoal", s.files, "/run/shoal", run, "/data", n.dir,
	)
	if config, err := os.ReadFile(filepath.Join(p.source, "deploy", "shoal.yaml")); err == nil {
		must(s.t, os.WriteFile(filepath.Join(run, "shoal.yaml"), []byte(here.Replace(string(config))+s.config[n]), 0o600))
	}
	n.program, n.pod = p.program, p.render(s.t)
	for _, list := range [][]string{n.pod.args, n.pod.env} {
		for i := range list {
			if list[i] = here.Replace(list[i]); strings.Contains(list[i], "0.0.0.0") || strings.Contains(list[i], ".svc") {
				s.t.Fatalf("%s has no place on loopback", list[i])
			}
		}
	}
}

var dockerEnv = regexp.MustCompile(`(?m)^ENV ((?:.*\\\n)*.*)$`)

// render returns what a node's container gets from the chart and from the image.
func (p podTemplate) render(t testing.TB) *container {
	t.Helper()
	files, err := charttest.Render(filepath.Join(p.source, "helm", "shoal"), p.values)
	must(t, err)
	var set struct {
		Spec struct {
			Template struct {
				Spec struct {
					Containers []struct {
						Args []string
						Env  []struct{ Name, Value string }
					}
				}
			}
		}
	}
	must(t, yaml.Unmarshal([]byte(files["statefulset.yaml"]), &set))
	first := set.Spec.Template.Spec.Containers[0]
	dockerfile, err := os.ReadFile(filepath.Join(p.source, "deploy", "Dockerfile"))
	must(t, err)
	rendered := &container{args: first.Args}
	for _, line := range dockerEnv.FindAllSubmatch(dockerfile, -1) {
		rendered.env = append(rendered.env, strings.Fields(strings.ReplaceAll(string(line[1]), "\\\n", " "))...)
	}
	for _, v := range first.Env {
		if v.Value != "" {
			rendered.env = append(rendered.env, v.Name+"="+v.Value)
		}
	}
	return rendered
}
