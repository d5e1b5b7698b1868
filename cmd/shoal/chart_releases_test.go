package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/cmd/shoal/test/charttest"
	"github.com/shoalmq/shoal/cmd/shoal/test/releasetest"
)

// These tests give today's chart values that were written for the charts of releases.

func chartOf(t *testing.T, r releasetest.Release) string {
	t.Helper()
	return filepath.Join(r.Source(t), "helm", "shoal")
}

// documents returns the objects in the files, by kind and name.
func documents(files map[string]string) map[string]map[string]any {
	all := map[string]map[string]any{}
	for name, text := range files {
		if !strings.HasSuffix(name, ".yaml") {
			continue
		}
		for _, document := range regexp.MustCompile(`(?m)^---$`).Split(text, -1) {
			if o := charttest.Values([]byte(document)); o["kind"] != nil {
				all[fmt.Sprint(o["kind"], "/", valueAt(o, "metadata.name"))] = o
			}
		}
	}
	return all
}

// valueAt returns what is at a path such as spec.ports.mqtt.port, or nil. An item of a list goes
// by its name.
func valueAt(v any, path string) any {
	for step := range strings.SplitSeq(path, ".") {
		switch parent := v.(type) {
		case map[string]any:
			v = parent[step]
		case []any:
			v = nil
			for _, item := range parent {
				if valueAt(item, "name") == step {
					v = item
				}
			}
		default:
			return nil
		}
	}
	return v
}

const (
	podPath  = "spec.template.spec"
	nodePath = podPath + ".containers.shoal"
)

// flagsOf returns the flags of a StatefulSet's node by name.
func flagsOf(set map[string]any) map[string]string {
	flags := map[string]string{}
	for _, arg := range valueAt(set, nodePath+".args").([]any) {
		name, value, _ := strings.Cut(arg.(string), "=")
		flags[strings.TrimPrefix(name, "--")] = value
	}
	return flags
}

func startupSeconds(set map[string]any) float64 {
	return valueAt(set, nodePath+".startupProbe.periodSeconds").(float64) * valueAt(set, nodePath+".startupProbe.failureThreshold").(float64)
}

// singleValues returns each value in a file as values of its own.
func singleValues(values map[string]any) (all []string) {
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if inner, _ := values[name].(map[string]any); len(inner) > 0 {
			for _, single := range singleValues(inner) {
				all = append(all, fmt.Sprintf("{%q: %s}", name, single))
			}
			continue
		}
		text, err := json.Marshal(values[name])
		must(err)
		all = append(all, fmt.Sprintf("{%q: %s}", name, text))
	}
	return all
}

// lostMeaning lists what a user relies on in the objects of a release, and does not find in today's.
// It leaves out what the secure defaults close.
func lostMeaning(was, now map[string]map[string]any) (lost []string) {
	for name, old := range was {
		kind, _, _ := strings.Cut(name, "/")
		if kind == "Pod" { // the test, which needs a client's secrets
			continue
		}
		if now[name] == nil {
			lost = append(lost, name)
			continue
		}
		same := []string{"metadata.annotations", "data"}
		switch kind {
		case "Job", "CronJob":
			same = nil
			lost = append(lost, slices.DeleteFunc(lacking(name, old, now[name]), changedInJobs.MatchString)...)
		case "StatefulSet":
			same = append(same, "spec.serviceName", "spec.selector", "spec.podManagementPolicy", "spec.volumeClaimTemplates", "spec.replicas", "spec.template.metadata.labels")
			for _, field := range strings.Fields("serviceAccountName terminationGracePeriodSeconds imagePullSecrets priorityClassName securityContext nodeSelector affinity tolerations topologySpreadConstraints") {
				same = append(same, podPath+"."+field)
			}
			for _, field := range strings.Fields("image imagePullPolicy securityContext lifecycle resources.limits") {
				same = append(same, nodePath+"."+field)
			}
			lost = append(lost, lostFlags(flagsOf(old), flagsOf(now[name]))...)
			if startupSeconds(now[name]) < startupSeconds(old) {
				lost = append(lost, "time to start")
			}
		case "Service":
			same = append(same, "spec.type", "spec.clusterIP", "spec.selector", "spec.externalTrafficPolicy", "spec.loadBalancerSourceRanges")
			for _, port := range valueAt(old, "spec.ports").([]any) {
				path := fmt.Sprint("spec.ports.", valueAt(port, "name"))
				if path != "spec.ports.mqtt" || valueAt(now[name], path) != nil {
					same = append(same, path)
				}
			}
		case "PrometheusRule":
			lost = append(lost, lostAlerts(old, now[name])...)
		case "NetworkPolicy":
			same = append(same, "spec.podSelector")
		default:
			same = append(same, "spec")
		}
		for _, path := range same {
			if a, b := meaningOf(valueAt(old, path)), meaningOf(valueAt(now[name], path)); !reflect.DeepEqual(a, b) {
				lost = append(lost, fmt.Sprintf("%s %s: %v, was %v", name, path, b, a))
			}
		}
	}
	return lost
}

// changedInJobs matches what differs on purpose since 0.6.0: the job of an upgrade checks all files in one container,
// and has the limits that a backup needs too. A backup asks any node. Since 0.7.0, helm test tries again.
var changedInJobs = regexp.MustCompile(`-upgrade-check\..*(description|connectors(\.yaml)?|volumes(\.data)?|limits\.\w+|CHECKSUM\.value)$|\.backup\.args\.--http-addr=|-test-publish\.spec\.restartPolicy$`)

// lacking returns the paths of what is in was, and not in now.
func lacking(path string, was, now any) (paths []string) {
	switch was := was.(type) {
	case map[string]any:
		has, _ := now.(map[string]any)
		for key, value := range was {
			if has[key] == nil && value != nil {
				paths = append(paths, path+"."+key)
			} else {
				paths = append(paths, lacking(path+"."+key, value, has[key])...)
			}
		}
	case []any:
		has, _ := now.([]any)
		for _, item := range was {
			name, _ := valueAt(item, "name").(string)
			if other := valueAt(has, name); name != "" && other != nil {
				paths = append(paths, lacking(path+"."+name, item, other)...)
			} else if !slices.ContainsFunc(has, func(other any) bool { return reflect.DeepEqual(item, other) }) {
				paths = append(paths, path+"."+cmp.Or(name, fmt.Sprint(item)))
			}
		}
	default:
		if was != now {
			paths = append(paths, path)
		}
	}
	return paths
}

var jobChecksum = regexp.MustCompile(`(upgrade-check|secrets)-[0-9a-f]{8}\b`)

// withoutChecksums removes from the names of jobs what they derive from their pods, which cannot change under one name.
func withoutChecksums(files map[string]string) map[string]string {
	for name, text := range files {
		files[name] = jobChecksum.ReplaceAllString(text, "$1")
	}
	return files
}

var releaseMatchers = regexp.MustCompile(`namespace=~?\\"[^"]*", ?job=~?\\"[^"]*"`)

// meaningOf removes what no program depends on. Kubernetes sets the kind of a claim template itself. Of a ConfigMap
// with a dashboard, only the panels count, without their descriptions and their choice of a release.
func meaningOf(v any) any {
	if claims, _ := v.([]any); len(claims) == 1 && valueAt(claims[0], "kind") == "PersistentVolumeClaim" {
		claim := maps.Clone(claims[0].(map[string]any))
		delete(claim, "kind")
		delete(claim, "apiVersion")
		return []any{claim}
	}
	data, _ := v.(map[string]any)
	for file, text := range data {
		if strings.HasSuffix(file, ".json") {
			var dashboard struct{ Panels []map[string]any }
			must(json.Unmarshal([]byte(releaseMatchers.ReplaceAllString(text.(string), "")), &dashboard))
			for _, panel := range dashboard.Panels {
				delete(panel, "description")
			}
			return dashboard
		}
	}
	return v
}

// lostAlerts lists the alerts that are gone, or have other labels. Users route alerts by these.
func lostAlerts(was, now map[string]any) (lost []string) {
	kept := labelledAlerts(now)
	return slices.DeleteFunc(labelledAlerts(was), func(alert string) bool { return slices.Contains(kept, alert) })
}

// labelledAlerts describes the alerts in all groups of a PrometheusRule. Two may have one name and different labels.
func labelledAlerts(object map[string]any) (alerts []string) {
	for _, group := range valueAt(object, "spec.groups").([]any) {
		for _, rule := range valueAt(group, "rules").([]any) {
			if name := valueAt(rule, "alert"); name != nil {
				alerts = append(alerts, fmt.Sprintf("alert %v with the labels %v", name, valueAt(rule, "labels")))
			}
		}
	}
	return alerts
}

// lostFlags lists the flags that have changed.
func lostFlags(was, now map[string]string) (lost []string) {
	if _, isLater := was["drain-delay"]; !isLater {
		// Chart 0.1 had other defaults and paths for these: TestChartFormerNames has them.
		for _, name := range strings.Fields("allow-anonymous mqtt-addr bootstrap-expect cluster-ca cluster-cert cluster-key gossip-key-file http-token-file") {
			delete(was, name)
		}
	}
	for name, value := range was {
		if now[name] != value {
			lost = append(lost, fmt.Sprintf("--%s=%s, was %s", name, now[name], value))
		}
	}
	return lost
}

// TestChartKeepsValuesOfReleases: the files of values of each release mean what they meant.
func TestChartKeepsValuesOfReleases(t *testing.T) {
	checkValuesOfReleases(t, func(map[string]any) []string { return nil })
}

// TestChartKeepsSingleValuesOfReleases: so does each single value in them.
//
//test:long
func TestChartKeepsSingleValuesOfReleases(t *testing.T) {
	skipIfShort(t)
	checkValuesOfReleases(t, singleValues)
}

// checkValuesOfReleases tries each whole file, and the parts that split makes of it.
func checkValuesOfReleases(t *testing.T, split func(map[string]any) []string) {
	t.Parallel()
	// Alone, these had no effect, or leave no listener open by default. Today's chart says what they lack.
	incomplete := regexp.MustCompile(`"externalTrafficPolicy": "Local"|"loadBalancerSourceRanges": \["|"clientCert": "request"|"mqtts": {"enabled": false}`)
	for _, r := range releasetest.All {
		// The default image and the names of jobs follow the chart's version, so both get today's.
		dir := t.TempDir()
		must(os.CopyFS(dir, os.DirFS(chartOf(t, r))))
		must(os.WriteFile(filepath.Join(dir, "Chart.yaml"), read(t, chartDir+"/Chart.yaml"), 0o600))
		for _, file := range []string{"values.yaml", "ci/all-values.yaml"} {
			whole := read(t, filepath.Join(dir, file))
			for _, values := range append(split(charttest.Values(whole)), string(whole)) {
				was, err := charttest.Render(dir, values)
				if err != nil && values != string(whole) {
					continue // the release refused it alone
				}
				must(err)
				now, err := renderChart(values)
				if err != nil {
					if values == string(whole) || !incomplete.MatchString(values) {
						t.Errorf("%s %s: %.80s: %v", r.Version, file, values, err)
					}
					continue
				}
				if lost := lostMeaning(documents(withoutChecksums(was)), documents(withoutChecksums(now))); len(lost) > 0 {
					t.Errorf("%s %s: %.80s: changed:\n%s", r.Version, file, values, strings.Join(lost, "\n"))
				}
			}
		}
	}
}

// TestChartReusesValues: with --reuse-values, values that the installed chart lacks have their
// defaults. So the objects are those that the release's whole values.yaml gives.
func TestChartReusesValues(t *testing.T) {
	t.Parallel()
	for _, r := range releasetest.All {
		dir := chartOf(t, r)
		defaults := charttest.Values(read(t, filepath.Join(dir, "values.yaml")))
		for _, given := range []string{
			"{}",
			"{nodes: {security: accept}, autoscaling: {enabled: true}, metrics: {dashboard: {enabled: true}}}",
			"{httpAPI: {existingSecret: t}, backup: {schedule: '@daily', existingClaim: b}, fencingAgent: {enabled: false}}",
		} {
			values := charttest.Values([]byte(given))
			values["resources"] = map[string]any{"requests": map[string]any{"cpu": 1, "memory": "1Gi"}} // the default has changed
			reused, err := charttest.Upgrade{Reuse: dir}.Render(chartDir, inYAML(values))
			if err != nil {
				t.Errorf("%s with %s: %v", r.Version, given, err)
				continue
			}
			want, err := renderChart(inYAML(merged(defaults, values)))
			must(err)
			for name := range want {
				if reused[name] != want[name] {
					t.Errorf("%s with %s: %s is\n%s\nwant\n%s", r.Version, given, name, reused[name], want[name])
				}
			}
		}
	}
}

func inYAML(v any) string {
	text, err := yaml.Marshal(v)
	must(err)
	return string(text)
}

func merged(below, above map[string]any) map[string]any {
	all := maps.Clone(below)
	for name, value := range above {
		a, isMap := value.(map[string]any)
		if b, wasMap := below[name].(map[string]any); isMap && wasMap {
			value = merged(b, a)
		}
		all[name] = value
	}
	return all
}

// TestChartTemplatesReadTranslatedValues: Helm promises no order of templates, so each has to
// translate the values itself.
func TestChartTemplatesReadTranslatedValues(t *testing.T) {
	t.Parallel()
	files, _ := filepath.Glob(chartDir + "/templates/[^_]*.*")
	tests, _ := filepath.Glob(chartDir + "/templates/tests/*")
	for _, file := range append(files, tests...) {
		if first := `{{- include "shoal.values" . -}}`; !strings.HasPrefix(string(read(t, file)), first) {
			t.Errorf("%s does not begin with %s", file, first)
		}
	}
	if len(files) < 10 {
		t.Errorf("found only %d templates", len(files))
	}
}

// TestChartFormerNames: a name of chart 0.1 does what it did, and the notes give today's name.
func TestChartFormerNames(t *testing.T) {
	t.Parallel()
	const secrets = podPath + ".volumes.nodes.projected.sources"
	for _, c := range []struct {
		values string
		flags  map[string]string // "" if the flag is absent
		has    map[string]string // patterns, by object and path
		notes  string
	}{
		{
			values: "allowAnonymous: true", notes: "allowAnonymous is now auth.allowAnonymous",
			flags: map[string]string{"allow-anonymous": "true", "mqtt-addr": "0.0.0.0:1883", "mqtts-addr": "", "cluster-security": "require"},
		},
		{
			values: "allowAnonymous: false",
			flags:  map[string]string{"allow-anonymous": "", "mqtt-addr": "0.0.0.0:1883", "password-file": "/etc/shoal/users/passwords"},
		},
		{ // the chart's flag would replace the user's users
			values: "{allowAnonymous: false, extraEnv: [{name: SHOAL_PASSWORD_FILE, value: /x/passwords}]}",
			flags:  map[string]string{"allow-anonymous": "false", "password-file": ""},
		},
		{
			values: "{allowAnonymous: true, listeners: {mqtt: {enabled: false}, mqtts: {enabled: true}}}",
			flags:  map[string]string{"mqtt-addr": "off", "mqtts-addr": "0.0.0.0:8883"},
		},
		{
			values: "{allowAnonymous: true, tls: {existingSecret: t}}",
			has:    map[string]string{"StatefulSet/shoal " + podPath + ".volumes.clients.secret.items": "<nil>"},
		},
		{
			values: "service: {type: NodePort, port: 8883, nodePort: 31883}", notes: "service.nodePort is now listeners.mqtt.nodePort",
			flags: map[string]string{"allow-anonymous": ""},
			has:   map[string]string{"Service/shoal spec.ports": `^\[map\[name:mqtt nodePort:31883 port:8883 targetPort:mqtt\]\]$`},
		},
		{
			values: "{clusterTLS: {existingSecret: certs}, gossip: {existingSecret: key}}", notes: "gossip.existingSecret is now nodes.gossipSecret",
			flags: map[string]string{"cluster-wildcards": "true", "cluster-security": "require", "allow-anonymous": "", "mqtt-addr": "off"},
			has: map[string]string{
				"StatefulSet/shoal " + secrets:                                "tls.key.* name:certs.*gossip.key.* name:key",
				"StatefulSet/shoal " + nodePath + ".volumeMounts.cluster-tls": "/etc/shoal/tls",
			},
		},
		{
			values: "clusterTLS: {existingSecret: certs}",
			has:    map[string]string{"StatefulSet/shoal " + secrets: "name:certs.*gossip.key.* name:shoal-nodes", "Role/shoal-secrets rules": "shoal-nodes"},
		},
		{
			values: "gossip: {existingSecret: key}", flags: map[string]string{"cluster-wildcards": ""},
			has: map[string]string{"StatefulSet/shoal " + secrets: "name:shoal-nodes.*gossip.key.* name:key"},
		},
		{ // no secrets does not mean open ports any more
			values: "{clusterTLS: {existingSecret: ''}, gossip: {existingSecret: ''}}",
			flags:  map[string]string{"insecure-cluster": "", "cluster-security": "require"},
		},
		{
			values: "{allowAnonymous: true, bootstrapExpect: 1, podDisruptionBudget: {maxUnavailable: 2}, tls: {clientCert: require}}",
			flags:  map[string]string{"bootstrap-expect": "1"},
		},
		{
			values: "startupFailureThreshold: 100", notes: "startupFailureThreshold is now startupSeconds: 500",
			has: map[string]string{"StatefulSet/shoal " + nodePath + ".startupProbe": "failureThreshold:500 .*periodSeconds:1 "},
		},
		{
			values: "{startupFailureThreshold: 100, startupSeconds: 100}",
			has:    map[string]string{"StatefulSet/shoal " + nodePath + ".startupProbe": "failureThreshold:100 "},
		},
		{ // Kubernetes refuses a request above its limit
			values: "resources: {limits: {cpu: 0.2, memory: 1G}}",
			has:    map[string]string{"StatefulSet/shoal " + nodePath + ".resources.requests": `^map\[memory:512Mi\]$`},
		},
		{
			values: "resources: {limits: {cpu: 1, memory: 256Mi}}",
			has:    map[string]string{"StatefulSet/shoal " + nodePath + ".resources.requests": `^map\[cpu:250m\]$`},
		},
	} {
		files, err := renderChart(c.values)
		if err != nil {
			t.Errorf("values %s: %v", c.values, err)
			continue
		}
		all := documents(files)
		flags := flagsOf(all["StatefulSet/shoal"])
		for name, want := range c.flags {
			if flags[name] != want {
				t.Errorf("values %s: --%s is %q, want %q", c.values, name, flags[name], want)
			}
		}
		for where, want := range c.has {
			object, path, _ := strings.Cut(where, " ")
			if got := fmt.Sprint(valueAt(all[object], path)); !regexp.MustCompile(want).MatchString(got) {
				t.Errorf("values %s: %s is %s, want %s", c.values, where, got, want)
			}
		}
		if !strings.Contains(files["NOTES.txt"], c.notes) {
			t.Errorf("values %s: the notes lack %q:\n%s", c.values, c.notes, files["NOTES.txt"])
		}
	}
}

// TestChartRefusesContradictingNames: neither a former name nor today's wins silently.
func TestChartRefusesContradictingNames(t *testing.T) {
	t.Parallel()
	for values, want := range map[string]string{
		"{allowAnonymous: true, auth: {allowAnonymous: false}}":                  "allowAnonymous is true, and auth.allowAnonymous is false",
		"{allowAnonymous: false, auth: {allowAnonymous: true}}":                  "allowAnonymous is false, and auth.allowAnonymous is true",
		"{allowAnonymous: true, auth: {existingSecret: people}}":                 "--set allowAnonymous=null",
		"{clusterTLS: {existingSecret: a}, nodes: {existingSecret: b}}":          `clusterTLS.existingSecret is "a", and nodes.existingSecret is "b"`,
		"{gossip: {existingSecret: a}, nodes: {gossipSecret: b}}":                `gossip.existingSecret is "a", and nodes.gossipSecret is "b"`,
		"{gossip: {existingSecret: a}, nodes: {insecure: true}}":                 "gossip.existingSecret names one",
		"{service: {port: 1}, listeners: {mqtt: {port: 2}}}":                     "service.port is 1, and listeners.mqtt.port is 2",
		"{service: {nodePort: 1}, listeners: {mqtt: {nodePort: 2}}}":             "service.nodePort is 1, and listeners.mqtt.nodePort is 2",
		"{service: {port: 1883}, listeners: {mqtt: {enabled: false}}}":           "listeners.mqtt.enabled is false",
		"{startupFailureThreshold: 10, startupSeconds: 1800}":                    "startupFailureThreshold is 10, and startupSeconds is 1800",
		"clusterTLS: {existingSecret: shoal-nodes}":                              "would write into your secret shoal-nodes",
		"{clusterTLS: {existingSecret: shoal-tls}, gossip: {existingSecret: g}}": "would write into your secret shoal-tls",
	} {
		if _, err := renderChart(values); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("values %s: %v; want an error with %s", values, err, want)
		}
	}
}

// TestChartSchemaTakesValuesOfReleases: the schema has each name that a release's schema had.
func TestChartSchemaTakesValuesOfReleases(t *testing.T) {
	t.Parallel()
	names := func(dir string) map[string]bool {
		schema := charttest.Values(read(t, filepath.Join(dir, "values.schema.json")))
		all := map[string]bool{}
		var walk func(prefix string, node any)
		walk = func(prefix string, node any) {
			if ref, is := valueAt(node, "$ref").(string); is {
				node = valueAt(schema, "definitions."+filepath.Base(ref))
			}
			properties, _ := valueAt(node, "properties").(map[string]any)
			for name, below := range properties {
				all[prefix+name] = true
				walk(prefix+name+".", below)
			}
		}
		walk("", schema)
		return all
	}
	today := names(chartDir)
	for _, r := range releasetest.All {
		was := names(chartOf(t, r))
		for name := range was {
			if !today[name] {
				t.Errorf("values.schema.json lacks %s of %s", name, r.Version)
			}
		}
		if !was["httpAPI.existingSecret"] {
			t.Errorf("found too few names of %s", r.Version)
		}
	}
}
