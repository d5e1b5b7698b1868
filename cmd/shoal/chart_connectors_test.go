package main

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/cmd/shoal/test/charttest"
)

const (
	historyConnector = `{name: history, topics: ["plant/#"], max-queued-messages: 5000000, postgres: {url-file: /etc/shoal/connectors/db.main/uri, table: readings}}`
	hookConnector    = `{name: hook, topics: [alarms], http: {url-file: /etc/shoal/connectors/hooks/url}}`
	bothSecrets      = "connectorSecrets: [db.main, hooks]\n"
)

func chartObjects(t *testing.T, values string) map[string]map[string]any {
	t.Helper()
	files, err := renderChart(values)
	if err != nil {
		t.Fatalf("values %s: %v", values, err)
	}
	return documents(files)
}

// TestChartChangesConnectorsWithoutRestart: only the ConfigMap changes with the connectors, and the nodes watch it.
//
//test:norace
func TestChartChangesConnectorsWithoutRestart(t *testing.T) {
	t.Parallel()
	for _, file := range []string{"", "configFile: {session-owner: user}\n"} {
		before := chartObjects(t, file+bothSecrets+"connectors: ["+historyConnector+"]")
		if flags := flagsOf(before["StatefulSet/shoal"]); flags["watch-config"] != "true" || flags["config"] == "" {
			t.Errorf("the nodes do not watch their file: %v", flags)
		}
		for values, want := range map[string]int{
			bothSecrets: 0,
			"connectorSecrets: [hooks, db.main]\nconnectors: [" + historyConnector + ", " + hookConnector + "]": 2,
		} {
			after := chartObjects(t, file+values)
			if !reflect.DeepEqual(after["StatefulSet/shoal"], before["StatefulSet/shoal"]) {
				t.Errorf("values %s restart the nodes", values)
			}
			text := after["ConfigMap/shoal"]["data"].(map[string]any)["shoal.yaml"].(string)
			c := loadConfig(t, "--config="+writeTestFile(t, "shoal.yaml", text))
			if len(c.Connectors) != want || want > 0 && c.Connectors[0].MaxQueuedMessages != 5_000_000 || (c.SessionOwner == "user") != (file != "") {
				t.Errorf("values %s%s give the file\n%s", file, values, text)
			}
		}
	}
}

// TestChartMountsSecretsOfConnectors: each secret is where the connectors look for it, and may be missing.
func TestChartMountsSecretsOfConnectors(t *testing.T) {
	t.Parallel()
	set, found := chartObjects(t, bothSecrets)["StatefulSet/shoal"], 0
	for _, mount := range valueAt(set, nodePath+".volumeMounts").([]any) {
		secret, ok := strings.CutPrefix(valueAt(mount, "mountPath").(string), "/etc/shoal/connectors/")
		if !ok {
			continue
		}
		found++
		volume := valueAt(set, fmt.Sprint(podPath, ".volumes.", valueAt(mount, "name"), ".secret"))
		if valueAt(volume, "secretName") != secret || valueAt(volume, "optional") != true || valueAt(mount, "subPath") != nil {
			t.Errorf("%v is the volume %v", mount, volume)
		}
	}
	if found != 2 {
		t.Errorf("%d secrets are mounted", found)
	}
}

//test:norace
func TestChartRefusesConnectors(t *testing.T) {
	t.Parallel()
	one := "connectors: [" + hookConnector + "]\n"
	for values, want := range map[string]string{
		one: "connector hook: the pods have no file /etc/shoal/connectors/hooks/url",
		bothSecrets + strings.Replace(one, "hooks/url", "hooks", 1):                "want /etc/shoal/connectors/SECRET/KEY",
		bothSecrets + "connectors: [" + hookConnector + ", " + hookConnector + "]": "two have the name hook",
		bothSecrets + one + "configFile: {connectors: []}":                         "configFile.connectors",
		bothSecrets + one + "extraArgs: [--config=/own.yaml]":                      "extraArgs",
		"networkPolicy: {enabled: false, egress: [{ports: [{port: 5432}]}]}":       "networkPolicy.enabled",
	} {
		if _, err := renderChart(values); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("values %s: %v; want an error with %q", values, err, want)
		}
	}
}

// TestChartLimitsEgress: only on request, and then the nodes still reach DNS and each other.
//
//test:norace
func TestChartLimitsEgress(t *testing.T) {
	t.Parallel()
	if spec := valueAt(chartObjects(t, bothSecrets)["NetworkPolicy/shoal"], "spec"); fmt.Sprint(valueAt(spec, "policyTypes")) != "[Ingress]" || valueAt(spec, "egress") != nil {
		t.Errorf("without rules the policy is %v", spec)
	}
	const rule = "{to: [{ipBlock: {cidr: 10.20.0.0/16}}], ports: [{port: 9092}]}"
	all := chartObjects(t, "networkPolicy: {egress: ["+rule+"]}")
	spec := valueAt(all["NetworkPolicy/shoal"], "spec")
	rules := valueAt(spec, "egress").([]any)
	if fmt.Sprint(valueAt(spec, "policyTypes")) != "[Ingress Egress]" || !reflect.DeepEqual(rules[len(rules)-1], charttest.Values([]byte(rule))) {
		t.Errorf("the policy is %v", spec)
	}
	ports := valueAt(all["StatefulSet/shoal"], nodePath+".ports")
	want, err := yaml.Marshal(map[string]any{"to": []any{map[string]any{"podSelector": valueAt(spec, "podSelector")}}, "ports": []any{
		map[string]any{"port": valueAt(ports, "gossip.containerPort")},
		map[string]any{"port": valueAt(ports, "gossip-udp.containerPort"), "protocol": "UDP"},
		map[string]any{"port": valueAt(ports, "rpc.containerPort")},
	}})
	must(err)
	if !reflect.DeepEqual(rules[0], charttest.Values(want)) || fmt.Sprint(rules[1]) != "map[ports:[map[port:53] map[port:53 protocol:UDP]]]" {
		t.Errorf("the rules for nodes and DNS are %v", rules[:2])
	}
}
