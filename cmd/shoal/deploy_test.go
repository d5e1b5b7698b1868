package main

import (
	"encoding/json"
	"maps"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/system/buildinfo"
)

// Flags and variables in what is deployed must be ones that serve knows: helm
// and docker would find out only when a node starts.
func TestDeployedFlagsExist(t *testing.T) {
	serve, _, err := rootCommand().Find([]string{"serve"})
	if err != nil {
		t.Fatal(err)
	}
	known := map[string]bool{}
	serve.Flags().VisitAll(func(f *pflag.Flag) {
		known["--"+f.Name] = true
		known[config.EnvName(f.Name)] = true
	})
	known["SHOAL_DEFAULT_CONFIG"], known["SHOAL_DEFAULT_DATA_DIR"] = true, true // image_test.go tries them
	secrets, _, err := rootCommand().Find([]string{"kubernetes-secrets"})
	if err != nil {
		t.Fatal(err)
	}
	secrets.Flags().VisitAll(func(f *pflag.Flag) { known["--"+f.Name] = true })
	known["--dir"] = true // of init
	found := 0
	for _, file := range []string{"helm/shoal/templates/statefulset.yaml", "helm/shoal/templates/secrets.yaml", "deploy/shoal.service", "deploy/Dockerfile", "deploy/compose.yaml", "cmd/shoal/internal/cli/nodecmd/dev.go"} {
		text, err := os.ReadFile(filepath.Join("..", "..", file))
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile(`[ "\[](--[a-z-]+|SHOAL_\w+)[=:]`).FindAllSubmatch(text, -1) {
			if found++; !known[string(m[1])] && !dockers[string(m[1])] {
				t.Errorf("%s has %s, which serve does not", file, m[1])
			}
		}
	}
	if found < 25 {
		t.Errorf("found only %d flags: does the pattern still fit?", found)
	}
}

// The chart's own list of keys must be serve's.
func TestChartsKeysExist(t *testing.T) {
	var schema struct {
		Properties struct {
			Config struct{ Properties map[string]any }
		}
	}
	if err := json.Unmarshal(read(t, "../../helm/shoal/values.schema.json"), &schema); err != nil {
		t.Fatal(err)
	}
	serve, _, err := rootCommand().Find([]string{"serve"})
	if err != nil {
		t.Fatal(err)
	}
	if len(schema.Properties.Config.Properties) < 8 {
		t.Error("the schema lists hardly any keys")
	}
	for key := range schema.Properties.Config.Properties {
		if serve.Flags().Lookup(key) == nil {
			t.Errorf("values.schema.json allows %s, which serve does not know", key)
		}
	}
}

// dockers are flags of the Dockerfile's own instructions.
var dockers = map[string]bool{"--from": true, "--chown": true, "--platform": true}

const deployDir = "../../deploy"

// TestImageListensAsExposed: the image's node has a name of its own, as its data directory
// belongs to one, and others reach the ports that the image exposes.
func TestImageListensAsExposed(t *testing.T) {
	c, err := loadDeployed([]string{"serve", "--allow-anonymous"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	if c.Origin("node-id") == "default" || c.DataDir != "/data" {
		t.Errorf("node %q (%s) keeps its data in %s", c.NodeID, c.Origin("node-id"), c.DataDir)
	}
	var open []string
	for _, addr := range []string{c.MQTTAddr, c.HTTPAddr} {
		if host, port, _ := net.SplitHostPort(addr); host == "0.0.0.0" {
			open = append(open, port)
		}
	}
	exposed := regexp.MustCompile(`(?m)^EXPOSE (.*)$`).FindSubmatch(read(t, deployDir+"/Dockerfile"))
	if string(exposed[1]) != strings.Join(open, " ") {
		t.Errorf("the image exposes %s, its node listens on %v", exposed[1], open)
	}
}

// loadDeployed reads the configuration of a node in the image.
func loadDeployed(command, environ []string) (*config.Config, error) {
	serve, args, err := rootCommand().Find(command)
	must(err)
	must(serve.ParseFlags(args))
	return config.Load(serve.Flags(), append(environ, "SHOAL_CONFIG="+deployDir+"/shoal.yaml"))
}

// mount is a volume of a service in Compose, in the long or the short form.
type mount struct {
	Source, Target string
	Volume         struct{ Subpath string }
}

func (m *mount) UnmarshalYAML(n *yaml.Node) error {
	if parts := strings.Split(n.Value, ":"); len(parts) > 1 {
		m.Source, m.Target = parts[0], parts[1]
		return nil
	}
	type long mount
	return n.Decode((*long)(m))
}

// fillSecrets runs the command of the service secrets, and returns the directory that stands for its volume.
func fillSecrets(t *testing.T, command []string) string {
	t.Helper()
	dir := t.TempDir()
	for range 2 { // it runs at each docker compose up
		if out, err := shoal(testContext(t), nil, strings.Fields(strings.Replace(strings.Join(command, " "), "/data", dir, 1))...); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	return dir
}

// mountedSecrets returns what a node has at /secrets/. The key of the CA must not be there.
func mountedSecrets(t *testing.T, volume, node string, mounts []mount) string {
	t.Helper()
	i := slices.IndexFunc(mounts, func(m mount) bool { return m.Source == "secrets" && m.Target == "/secrets" })
	if i < 0 || mounts[i].Volume.Subpath != node {
		t.Fatalf("node %s must mount its own folder of the volume secrets, and has %v", node, mounts)
	}
	return filepath.Join(volume, node) + "/"
}

// TestComposeNodesStart: each node's configuration can be used, HAProxy leads to all of them,
// and the files that compose.yaml mounts are there.
func TestComposeNodesStart(t *testing.T) {
	t.Parallel()
	var compose struct {
		Services map[string]struct {
			Image       string
			Build       any
			PullPolicy  string `yaml:"pull_policy"`
			Command     []string
			Ports       []string
			Volumes     []mount
			Environment map[string]string
		}
	}
	if err := yaml.Unmarshal(read(t, deployDir+"/compose.yaml"), &compose); err != nil {
		t.Fatal(err)
	}
	secrets := fillSecrets(t, compose.Services["secrets"].Command)
	var nodes []string
	for _, name := range slices.Sorted(maps.Keys(compose.Services)) {
		s := compose.Services[name]
		for _, v := range s.Volumes {
			if strings.HasPrefix(v.Source, ".") {
				read(t, filepath.Join(deployDir, v.Source))
			}
		}
		if s.Image != "shoal" || s.Command[0] != "serve" {
			continue
		}
		if s.Build != nil || s.PullPolicy != "never" || compose.Services["secrets"].Build == nil {
			t.Errorf("node %s must take the image that the service secrets builds", name)
		}
		nodes = append(nodes, name)
		inContainer := strings.NewReplacer("/secrets/", mountedSecrets(t, secrets, name, s.Volumes))
		var environ []string
		for k, v := range s.Environment {
			environ = append(environ, k+"="+inContainer.Replace(v))
		}
		if c, err := loadDeployed(s.Command, environ); err != nil || c.AdvertiseHost != name || c.HTTPTokenFile == "" {
			t.Errorf("node %s does not start, or has no token: %v", name, err)
		}
	}
	if ports := compose.Services["a"].Ports; !slices.Equal(ports, []string{"127.0.0.1:18083:18083"}) {
		t.Errorf("the console must be published on loopback, and node a has the ports %q", ports)
	}
	var servers []string
	for _, m := range regexp.MustCompile(`(?m)^    server (\w+) (\w+):1883$`).FindAllSubmatch(read(t, deployDir+"/haproxy.cfg"), -1) {
		servers = append(servers, string(m[2]))
	}
	if len(nodes) != 3 || !slices.Equal(nodes, servers) {
		t.Errorf("nodes %v, HAProxy leads to %v", nodes, servers)
	}
}

const manifest = deployDir + "/manifests/shoal.yaml"

// TestManifestIsCurrent: the manifest is what the chart makes of its own values. With -update
// it is written.
func TestManifestIsCurrent(t *testing.T) {
	files, err := renderChart("")
	if err != nil {
		t.Fatal(err)
	}
	text := `# Shoal without helm: three nodes in the namespace default, made from helm/shoal by
# go test ./cmd/shoal -run Manifest -update
# Push the image (deploy/Dockerfile) to a registry of yours, and name it here in place of shoal:` + buildinfo.Development + `. Then:
# kubectl apply -n default -f deploy/manifests/shoal.yaml
`
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if strings.HasSuffix(name, ".yaml") && !strings.Contains(files[name], "helm.sh/hook:") {
			text += "---\n" + files[name]
		}
	}
	if *update {
		if err := os.WriteFile(manifest, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if string(read(t, manifest)) != text {
		t.Errorf("%s is not what the chart makes: go test ./cmd/shoal -run Manifest -update", manifest)
	}
}
