package main

import (
	"cmp"
	"encoding/json"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/test/charttest"
)

const chartDir = "../../helm/shoal"

// object is one that the chart makes.
type object struct {
	Kind     string
	Metadata struct{ Name string }
	Data     map[string]string
	Spec     struct {
		Replicas int
		Template podTemplate
	}
}

type podTemplate struct {
	Spec struct {
		Containers []struct {
			Name         string
			Args         []string
			Env          []struct{ Name, Value string }
			VolumeMounts []volumeMount `yaml:"volumeMounts"`
		}
		Volumes []struct {
			Name      string
			Secret    secretFiles
			ConfigMap struct{ Name string } `yaml:"configMap"`
			Projected struct {
				Sources []struct{ Secret secretFiles }
			}
		}
	}
}

type volumeMount struct {
	Name string
	Path string `yaml:"mountPath"`
}

type secretFiles struct {
	Items []struct{ Path string }
}

// renderChart renders the chart of this tree.
func renderChart(values string, pods ...int) (files map[string]string, err error) {
	return charttest.Render(chartDir, values, pods...)
}

func mustRead(path string) []byte {
	b, err := os.ReadFile(path)
	must(err)
	return b
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}

// objects are what the files describe.
func objects(t *testing.T, files map[string]string) (all []object) {
	t.Helper()
	for name, text := range files {
		if !strings.HasSuffix(name, ".yaml") {
			continue
		}
		for d := yaml.NewDecoder(strings.NewReader(text)); ; {
			var o object
			err := d.Decode(&o)
			if err != nil && err.Error() == "EOF" {
				break
			}
			if err != nil {
				t.Fatalf("%s: %v\n%s", name, err, text)
			}
			if o.Kind != "" {
				all = append(all, o)
			}
		}
	}
	return all
}

// TestChartStarts: with each of these values a node finds every file that its flags name,
// and its configuration lets somebody in.
//
//test:norace
func TestChartStarts(t *testing.T) {
	t.Parallel()
	for _, values := range []string{
		"",
		string(mustRead(filepath.Join(chartDir, "ci", "all-values.yaml"))),
		"replicaCount: 1",
		"{auth: {allowAnonymous: true}, listeners: {mqtt: {enabled: true}, mqtts: {enabled: false}}}",
		"auth: {existingSecret: people, acl: true}",
		"{auth: {user: ''}, tls: {clientCert: require, existingSecret: certificate}}",
		"{auth: {user: ''}, configFile: {authentication: [{jwt: {algorithms: [ES256], jwks-url: 'https://login.example.com/keys', issuer: 'https://login.example.com', audience: mqtt}}]}}",
		"{listeners: {mqtts: {enabled: false}}, configFile: {listeners: [{name: factory, addr: ':8885', tls: {cert: /etc/shoal/clients/tls.crt, key: /etc/shoal/clients/tls.key}}]}}",
		"{auth: {user: ''}, tls: {clientCert: require, clientCASecret: devices}}",
		"nodes: {insecure: true}",
		"nodes: {existingSecret: n, gossipSecret: y, security: accept}",
		"httpAPI: {existingSecret: token}",
		"config: {max-queued-messages: 1000000, max-queued-bytes: 1GiB, client-status: true}",
		"autoscaling: {enabled: true}",
	} {
		files, err := renderChart(values)
		if err != nil {
			t.Errorf("values %s: %v", values, err)
			continue
		}
		if _, err := loadConfiguration(t, objects(t, files)); err != nil {
			t.Errorf("values %s: the node does not start: %v", values, err)
		}
	}
}

func TestChartHasCompanyLogin(t *testing.T) {
	t.Parallel()
	files, err := renderChart("httpAPI: {existingSecret: api, jwt: {algorithms: [RS256], jwks-url: 'https://id.example.com', issuer: i, audience: a, roles: {ops: admin}}}")
	must(err)
	if c, err := loadConfiguration(t, objects(t, files)); err != nil || c.HTTPJWT == nil || c.HTTPJWT.Roles["ops"] != "admin" || c.HTTPTokenFile == "" {
		t.Errorf("%+v, %v", c, err)
	}
}

// loadConfiguration reads the configuration of a node's pod, with what its volumes have.
func loadConfiguration(t *testing.T, all []object) (*config.Config, error) {
	t.Helper()
	root := t.TempDir()
	inPod := strings.NewReplacer("/etc/shoal/", root+"/", "$(POD_NAME)", "shoal-0")
	maps, pod := map[string]map[string]string{}, podTemplate{}
	for _, o := range all {
		switch o.Kind {
		case "ConfigMap":
			maps[o.Metadata.Name] = o.Data
		case "StatefulSet":
			pod = o.Spec.Template
		}
	}
	volumes := map[string]map[string]string{} // their files
	for _, v := range pod.Spec.Volumes {
		volume := map[string]string{}
		for _, i := range v.Secret.Items {
			volume[i.Path] = "secret"
		}
		for _, s := range v.Projected.Sources {
			for _, i := range s.Secret.Items {
				volume[i.Path] = "secret"
			}
		}
		for name, text := range maps[v.ConfigMap.Name] {
			volume[name] = inPod.Replace(text)
		}
		if v.Name == "http-token" {
			volume["token"] = "secret"
		}
		volumes[v.Name] = volume
	}
	shoal := pod.Spec.Containers[0]
	for _, m := range shoal.VolumeMounts {
		for name, text := range volumes[m.Name] {
			file := filepath.Join(inPod.Replace(m.Path), name)
			must(os.MkdirAll(filepath.Dir(file), 0o700))
			must(os.WriteFile(file, []byte(text), 0o600))
		}
	}
	serve, args, err := rootCommand().Find(shoal.Args)
	must(err)
	for i := range args {
		args[i] = inPod.Replace(args[i])
	}
	must(serve.ParseFlags(args))
	var environ []string
	for _, v := range shoal.Env {
		if strings.HasPrefix(v.Name, "SHOAL_") {
			environ = append(environ, v.Name+"="+inPod.Replace(v.Value))
		}
	}
	return config.Load(serve.Flags(), environ)
}

// TestChartFleetIsLikeInit: with fleet.yaml, clients find the same cluster as after shoal init. Only the expiry of sessions is
// a comment, because existing clusters are upgraded with that file.
//
//test:norace
func TestChartFleetIsLikeInit(t *testing.T) {
	t.Parallel()
	fleet := string(read(t, filepath.Join(chartDir, "fleet.yaml")))
	if strings.Contains(renderedText(t, fleet), "max-session-expiry") {
		t.Error("an upgrade with fleet.yaml would let sessions expire")
	}
	files, err := renderChart(strings.Replace(fleet, "# client: {max-session-expiry", "client: {max-session-expiry", 1))
	must(err)
	inPod, err := loadConfiguration(t, objects(t, files))
	must(err)
	dir := t.TempDir()
	_, err = shoal(testContext(t), nil, "init", "--dir="+dir, "a", "b", "c")
	must(err)
	onMachine := loadConfig(t, "--config="+filepath.Join(dir, "a", "shoal.yaml"))
	for _, key := range []string{"mqtt-addr", "mqtts-addr", "allow-anonymous", "password-file", "authentication", "session-owner", "histories", "limits"} {
		if got, want := inPod.Values()[key], onMachine.Values()[key]; got != want {
			t.Errorf("%s is %q, and after init %q", key, got, want)
		}
	}
	if got, want := charttest.Values(read(t, inPod.ACLRules)), charttest.Values(read(t, onMachine.ACLRules)); !reflect.DeepEqual(got, want) {
		t.Errorf("the rules are %v, and after init %v", got, want)
	}
}

// TestChartScales: an upgrade that only changes the number of nodes restarts none of them, and
// the autoscaler's number stays as it is.
//
//test:norace
func TestChartScales(t *testing.T) {
	t.Parallel()
	statefulSet := func(values string, pods ...int) (replicas int, pod podTemplate) {
		files, err := renderChart(values, pods...)
		if err != nil {
			t.Fatalf("values %s, %v pods: %v", values, pods, err)
		}
		all := objects(t, map[string]string{"statefulset.yaml": files["statefulset.yaml"]})
		return all[0].Spec.Replicas, all[0].Spec.Template
	}
	_, before := statefulSet("replicaCount: 3")
	for _, c := range []struct {
		values string
		pods   []int
		want   int // 0 if the chart leaves it open
	}{
		{"replicaCount: 9", []int{3}, 9},
		{"replicaCount: 3", []int{3}, 3},
		{"autoscaling: {enabled: true}", nil, 0},
		{"autoscaling: {enabled: true}", []int{7}, 7},
	} {
		replicas, pod := statefulSet(c.values, c.pods...)
		if replicas != c.want || !reflect.DeepEqual(pod, before) {
			t.Errorf("values %s, %v pods: %d replicas, want %d; pods\n%v\nwant\n%v", c.values, c.pods, replicas, c.want, pod, before)
		}
	}
	for _, values := range []string{"replicaCount: 3", "autoscaling: {enabled: true, maxReplicas: 3}"} {
		if _, err := renderChart(values, 4); err == nil || !strings.Contains(err.Error(), "Remove the nodes") {
			t.Errorf("values %s, 4 pods: %v; want an error, as a node would stop that the cluster still has", values, err)
		}
	}
}

// TestChartTakesBackups: the job's command has flags that the program knows, and mounts what they
// name.
func TestChartTakesBackups(t *testing.T) {
	files, err := renderChart("{httpAPI: {existingSecret: api-token}, backup: {schedule: '30 2 * * *', existingClaim: backups}}")
	must(err)
	var job struct {
		Spec struct {
			Schedule    string
			JobTemplate struct {
				Spec struct{ Template podTemplate }
			} `yaml:"jobTemplate"`
		}
	}
	must(yaml.Unmarshal([]byte(files["backup.yaml"]), &job))
	pod := job.Spec.JobTemplate.Spec.Template.Spec
	command, args, err := rootCommand().Find(pod.Containers[0].Args)
	must(err)
	must(command.ParseFlags(args))
	flags := command.Flags()
	if job.Spec.Schedule != "30 2 * * *" || command.Name() != "backup" || flags.NArg() != 1 || flags.Lookup("keep").Value.String() != "7" {
		t.Errorf("the job at %s runs %q", job.Spec.Schedule, pod.Containers[0].Args)
	}
	for _, file := range []string{flags.Arg(0), flags.Lookup("http-token-file").Value.String()} {
		if !slices.ContainsFunc(pod.Containers[0].VolumeMounts, func(m volumeMount) bool { return m.Path == filepath.Dir(file) }) {
			t.Errorf("%s is on no volume", file)
		}
	}
}

// TestChartWithLongName: Kubernetes refuses cron jobs with more than 52 characters, and jobs with more than 63,
// when the other objects of the release are there already.
func TestChartWithLongName(t *testing.T) {
	longest := map[string]int{"CronJob": 52}
	for _, name := range []string{"s", strings.Repeat("n", 44), strings.Repeat("n", 45), strings.Repeat("n", 43) + "-" + strings.Repeat("n", 16)} {
		files, err := renderChart("{fullnameOverride: " + name + ", httpAPI: {existingSecret: t}, backup: {schedule: '30 2 * * *', existingClaim: b}}")
		must(err)
		jobs := 0
		for _, o := range objects(t, files) {
			if strings.HasSuffix(o.Kind, "Job") {
				jobs++
			}
			if n := len(o.Metadata.Name); n > cmp.Or(longest[o.Kind], 63) {
				t.Errorf("the name of the %s %s has %d characters", o.Kind, o.Metadata.Name, n)
			}
		}
		if jobs != 4 {
			t.Errorf("%d jobs", jobs)
		}
	}
}

// TestChartGivesPrometheusTheToken: where /metrics asks for the token of the HTTP API, and only
// there, the ServiceMonitor names the secret that has it.
func TestChartGivesPrometheusTheToken(t *testing.T) {
	for values, want := range map[string]string{
		"{}": "",
		"configFile: {http-protect-metrics: true}":      "api-token token",
		"extraArgs: [--http-protect-metrics]":           "api-token token",
		"configFile: {http-protect-metrics: false}":     "",
		"configFile: {limits: {client: {inflight: 5}}}": "",
	} {
		files, err := renderChart("httpAPI: {existingSecret: api-token}\nmetrics: {serviceMonitor: {enabled: true}}\n" + strings.TrimPrefix(values, "{}"))
		if err != nil {
			t.Fatal(err)
		}
		var monitor struct {
			Spec struct {
				Endpoints []struct {
					Authorization struct{ Credentials struct{ Name, Key string } }
				}
			}
		}
		must(yaml.Unmarshal([]byte(files["servicemonitor.yaml"]), &monitor))
		c := monitor.Spec.Endpoints[0].Authorization.Credentials
		if got := strings.TrimSpace(c.Name + " " + c.Key); got != want {
			t.Errorf("values %s: the ServiceMonitor has the credentials %q, want %q", values, got, want)
		}
	}
}

// TestChartRefuses: values with which nobody could connect, or which Kubernetes would
// refuse, are refused by name.
//
//test:norace
//test:short
func TestChartRefuses(t *testing.T) {
	t.Parallel()
	for values, want := range map[string]string{
		"auth: {user: ''}": "auth.user",
		"{auth: {user: ''}, tls: {clientCert: request, existingSecret: c}}":                                     "tls.clientCert=require",
		"{auth: {user: ''}, tls: {clientCert: require, existingSecret: c}, listeners: {mqtt: {enabled: true}}}": "listeners.mqtt",
		"auth: {allowAnonymous: true, existingSecret: x}":                                                       "auth.allowAnonymous",
		"auth: {acl: true}": "auth.acl",
		"auth: {existingSecret: x, acl: true, rules: {default: deny}}": "auth.rules",
		"httpAPI: {jwt: {issuer: i}}":                                  "httpAPI.existingSecret",
		"httpAPI: {existingSecret: x, jwt: {issuer: i}}":               "audience and roles",
		"scaleDown: {enabled: true}":                                   "httpAPI.existingSecret",
		"backup: {schedule: '@daily'}":                                 "backup.existingClaim",
		"tls: {clientCert: require}":                                   "tls.clientCert",
		"tls: {clientCASecret: devices}":                               "wants tls.clientCert",
		"nodes: {insecure: true, existingSecret: x}":                   "nodes.insecure",
		"listeners: {mqtts: {enabled: false}}":                         "listeners",
		"{listeners: {mqtts: {enabled: false}}, configFile: {listeners: [{name: s, addr: '127.0.0.1:1883'}]}}": "listeners",
		"configFile: {mqtt-addr: 'off'}": "configFile.mqtt-addr",
		"bootstrapExpect: 5":             "bootstrapExpect",
		"bootstrapExpect: 1":             "bootstrapExpect",
		"replicaCount: 9":                "bootstrapExpect",
		"autoscaling: {enabled: true, minReplicas: 5, maxReplicas: 4}":      "autoscaling.maxReplicas",
		"podDisruptionBudget: {maxUnavailable: 2}":                          "podDisruptionBudget.maxUnavailable",
		"podDisruptionBudget: {minAvailable: 1}":                            "podDisruptionBudget.minAvailable",
		"listeners: {mqtt: {enabled: true, port: 8883}}":                    "mqtt and mqtts",
		"listeners: {mqtts: {nodePort: 30883}}":                             "nodePort",
		"service: {externalTrafficPolicy: Local}":                           "service.externalTrafficPolicy",
		"service: {type: NodePort, loadBalancerSourceRanges: [10.0.0.0/8]}": "service.loadBalancerSourceRanges",
		"ingress: {enabled: true, hosts: [a]}":                              "listeners.ws",
		"gateway: {parentRefs: [{name: a}]}":                                "listeners.ws",
		"{listeners: {ws: {enabled: true}}, ingress: {enabled: true}}":      "ingress.hosts",
	} {
		if _, err := renderChart(values); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("values %s: %v; want an error that names %s", values, err, want)
		}
	}
}

// TestChartValuesAreKnown: values.yaml, its schema and the table in the chart's README have
// the same values.
func TestChartValuesAreKnown(t *testing.T) {
	var schema map[string]any
	must(json.Unmarshal(read(t, filepath.Join(chartDir, "values.schema.json")), &schema))
	values := map[string]bool{}
	compareValues(t, "", charttest.Values(read(t, filepath.Join(chartDir, "values.yaml"))), schema, schema["definitions"].(map[string]any), values)
	table := map[string]bool{}
	for _, row := range regexp.MustCompile("(?m)^\\| (`[a-zA-Z`., {}]+`) \\|").FindAllStringSubmatch(string(read(t, filepath.Join(chartDir, "README.md"))), -1) {
		for _, name := range namesOfRow(row[1]) {
			if table[name] = true; !values[name] {
				t.Errorf("README.md has %s, values.yaml does not", name)
			}
		}
	}
	for name := range values {
		if !table[name] {
			t.Errorf("README.md lacks %s", name)
		}
	}
}

// kubernetesPages returns the text of the manual's pages about the chart.
func kubernetesPages(t *testing.T) string {
	t.Helper()
	return joinPages(t, "kubernetes", "kubernetes-operations", "reference/kubernetes")
}

// TestKubernetesPage: the values that the manual and the setups in the chart's README name are there, and a node starts
// with those that they show.
//
//test:norace
func TestKubernetesPage(t *testing.T) {
	setups := regexp.MustCompile(`(?s)\n## Setups\n.*?\n## `).Find(read(t, filepath.Join(chartDir, "README.md")))
	if setups == nil {
		t.Fatal("the chart's README has no setups")
	}
	page := kubernetesPages(t) + string(setups)
	values := charttest.Values(read(t, filepath.Join(chartDir, "values.yaml")))
	found := regexp.MustCompile("(?:`|--set )([a-zA-Z]+)\\.([a-zA-Z]+)").FindAllStringSubmatch(page, -1)
	for _, m := range found {
		group, _ := values[m[1]].(map[string]any) // or it is something else
		isFile := m[2] == "crt" || m[2] == "key"
		if _, known := group[m[2]]; !known && len(group) > 0 && !isFile {
			t.Errorf("a page has %s.%s, values.yaml does not", m[1], m[2])
		}
	}
	examples := regexp.MustCompile("(?s)```yaml\n(.*?)```").FindAllStringSubmatch(page, -1)
	if len(found) < 15 || len(examples) < 2 {
		t.Errorf("found only %d values and %d examples: do the patterns still fit?", len(found), len(examples))
	}
	examples = append(examples, regexp.MustCompile("`([a-zA-Z]+: \\{.*?\\})`").FindAllStringSubmatch(page, -1)...) // those in a sentence
	for _, e := range examples {
		if strings.Contains(e[1], "\napiVersion: ") {
			continue // a manifest, and no values
		}
		files, err := renderChart(e[1])
		if err == nil {
			_, err = loadConfiguration(t, objects(t, files))
		}
		if err != nil {
			t.Errorf("a page has %s%v", e[1], err)
		}
	}
}

// compareValues holds values to their schema, key by key, and notes the name of each. Maps
// whose keys are the user's are one value.
func compareValues(t *testing.T, prefix string, values, schema, definitions map[string]any, names map[string]bool) {
	t.Helper()
	properties, _ := schema["properties"].(map[string]any)
	for name, property := range properties {
		isFormer := property.(map[string]any)["deprecated"] == true
		if _, there := values[name]; !there && name != "global" && !isFormer {
			t.Errorf("values.schema.json has %s%s, values.yaml does not", prefix, name)
		}
	}
	for name, value := range values {
		below, there := properties[name].(map[string]any)
		if !there {
			t.Errorf("values.yaml has %s%s, values.schema.json does not", prefix, name)
			continue
		}
		if ref, is := below["$ref"].(string); is {
			below = definitions[strings.TrimPrefix(ref, "#/definitions/")].(map[string]any)
		}
		inner, _ := value.(map[string]any)
		if _, fixed := below["properties"]; fixed && len(inner) > 0 {
			compareValues(t, prefix+name+".", inner, below, definitions, names)
		} else {
			names[prefix+name] = true
		}
	}
}

// namesOfRow are the values that a row of the README is about: `a.b`, `.c` is a.b and a.c,
// `x.{y,z}.b` is x.y.b and x.z.b.
func namesOfRow(cell string) (all []string) {
	first := ""
	for _, m := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(cell, -1) {
		name := m[1]
		if strings.HasPrefix(name, ".") {
			name = first[:strings.LastIndex(first, ".")] + name
		} else {
			first = name
		}
		before, rest, braces := strings.Cut(name, "{")
		if !braces {
			all = append(all, name)
			continue
		}
		choices, after, _ := strings.Cut(rest, "}")
		for choice := range strings.SplitSeq(choices, ",") {
			all = append(all, before+choice+after)
		}
	}
	return all
}
