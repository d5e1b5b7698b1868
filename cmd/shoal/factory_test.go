package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/plant"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/postgres/pgtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/mqttclient"
)

// These tests keep the example in deploy/factory working. They need no Docker.

const factoryDir = deployDir + "/factory"

type factoryService struct {
	Command, Ports []string
	Volumes        []mount
	Environment    map[string]string
}

func factoryServices(t *testing.T) map[string]factoryService {
	var compose struct{ Services map[string]factoryService }
	must(yaml.Unmarshal(read(t, factoryDir+"/compose.yaml"), &compose))
	return compose.Services
}

// TestFactoryNodesStart: the mounted files exist, each node accepts its configuration, and the sensors their flags.
func TestFactoryNodesStart(t *testing.T) {
	t.Parallel()
	services := factoryServices(t)
	secrets := fillSecrets(t, services["secrets"].Command)
	var nodes []string
	for name, s := range services {
		for _, v := range s.Volumes {
			if strings.HasPrefix(v.Source, ".") {
				if _, err := os.Stat(filepath.Join(factoryDir, v.Source)); err != nil {
					t.Errorf("service %s: %v", name, err)
				}
			}
		}
		if len(s.Command) == 0 || s.Command[0] != "serve" {
			continue
		}
		nodes = append(nodes, name)
		inContainer := strings.NewReplacer("/secrets/", mountedSecrets(t, secrets, name, s.Volumes), "/etc/shoal/", factoryDir+"/shoal/", "data-dir: /data", "data-dir: "+t.TempDir())
		file := writeTestFile(t, "shoal.yaml", inContainer.Replace(string(read(t, factoryDir+"/shoal/shoal.yaml"))))
		token := "--http-token-file=" + inContainer.Replace(s.Environment["SHOAL_HTTP_TOKEN_FILE"]) // without one, the console answers only inside the container
		args := append([]string{"config", "check", "--offline", "--strict", file, token}, s.Command[1:]...)
		args = append(args, "--fencing-socket=") // its folder is in the image: see TestComposeNodesHaveAgents
		if out, err := shoal(testContext(t), nil, args...); err != nil || !slices.Contains(s.Volumes, mount{Source: "./shoal", Target: "/etc/shoal"}) {
			t.Errorf("node %s with the volumes %v: %v\n%s", name, s.Volumes, err, out)
		}
		if len(loadConfig(t, "--config="+file).Histories) == 0 {
			t.Errorf("node %s has no history, so the console has no readings", name)
		}
		if addr := loadConfig(t, "--config="+file).HTTPAddr; name == "a" && (addr != "0.0.0.0:18083" || !slices.Contains(s.Ports, "127.0.0.1:18083:18083")) {
			t.Errorf("the console at %s cannot be reached through the ports %v", addr, s.Ports)
		}
	}
	slices.Sort(nodes)
	demo, args, err := rootCommand().Find(services["sensors"].Command)
	must(err)
	must(demo.ParseFlags(args))
	if hosts := demo.Flag("host").Value.String(); len(nodes) != 3 || hosts != strings.Join(nodes, ",") {
		t.Errorf("the sensors publish to %s, and the nodes are %v", hosts, nodes)
	}
}

// grafanaMacros are expanded as Grafana's data source for PostgreSQL does it.
var grafanaMacros = strings.NewReplacer(
	"$__timeFilter(time)", "time BETWEEN now() - interval '1 hour' AND now() + interval '1 hour'",
	"$__timeGroupAlias(time, $__interval)", `floor(extract(epoch from time)/1)*1 AS "time"`,
)

// factoryDashboard returns the URL with which Grafana connects, and the query of each panel by its title.
func factoryDashboard(t *testing.T, addr string) (database string, queries map[string]string) {
	var sources struct {
		Datasources []struct {
			UID, User string
			JSONData  struct{ Database string } `yaml:"jsonData"`
			Secure    struct{ Password string } `yaml:"secureJsonData"`
		}
	}
	must(yaml.Unmarshal(read(t, factoryDir+"/grafana/datasources.yaml"), &sources))
	source := sources.Datasources[0]
	var dashboard struct {
		Panels []struct {
			Title      string
			Datasource struct{ UID string }
			Targets    []struct{ RawSQL string }
		}
	}
	must(json.Unmarshal(read(t, factoryDir+"/grafana/dashboard.json"), &dashboard))
	queries = map[string]string{}
	for _, p := range dashboard.Panels {
		if p.Datasource.UID != source.UID || len(p.Targets) != 1 {
			t.Fatalf("panel %s: want one query to the data source %s", p.Title, source.UID)
		}
		queries[p.Title] = grafanaMacros.Replace(p.Targets[0].RawSQL)
	}
	return fmt.Sprintf("postgres://%s:%s@%s/%s", source.User, source.Secure.Password, addr, source.JSONData.Database), queries
}

// TestFactoryDashboard: the sensors' messages reach every panel, with the example's own tables, users and connectors.
//
//test:long
func TestFactoryDashboard(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	server, name := pgtest.Start(t), factoryServices(t)["postgres"].Environment["POSTGRES_DB"]
	pgtest.Query(t, server.URL("postgres", "postgres"), "DROP USER shoal")
	pgtest.Query(t, server.URL("postgres", "postgres"), "CREATE DATABASE "+name)
	superuser := server.URL("postgres", name)
	pgtest.Query(t, superuser, string(read(t, factoryDir+"/schema.sql")))

	login, err := url.Parse(strings.TrimSpace(string(read(t, factoryDir+"/shoal/postgres.url"))))
	must(err)
	login.Host = server.Addr
	var file struct{ Connectors []config.Connector }
	must(yaml.Unmarshal(read(t, factoryDir+"/shoal/shoal.yaml"), &file))
	for _, c := range file.Connectors {
		c.Postgres.URLFile = writeTestFile(t, "postgres.url", login.String())
	}
	connectors, err := yaml.Marshal(file)
	must(err)
	if out, err := checkConfig(t, string(connectors)); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	p := startNode(t, t.TempDir(), "--config="+writeTestFile(t, "shoal.yaml", string(connectors)))
	ctx, cancel := context.WithCancel(t.Context())
	var sensors sync.WaitGroup
	sensors.Go(func() {
		broker := mqttclient.Options{Dialer: mqttclient.Dialer{Network: "tcp"}, Servers: []string{"127.0.0.1:" + p.mqtt}, Connect: packet.Connect{Version: packet.V5}}
		plant.Run(ctx, plant.Config{Broker: broker, Step: 20 * time.Millisecond, Failed: func(client string, err error) { t.Log(client, err) }})
	})
	stop := func() { cancel(); sensors.Wait() }
	defer stop()

	grafana, queries := factoryDashboard(t, server.Addr)
	const series = `(?s)^\d+\|press-\d\|[\d.]+\n.*press-6\|[1-9]`
	want := map[string]string{
		"Presses": `^(press-\d\|(running|changeover|fault)\n){6}$`, "Readings": `^\d{3,}\|0\|0\n$`, "Alarms": `\|press-1\|overheated\n`,
		"Oil temperature": series, "Vibration": series, "Motor speed": series,
	}
	for title, query := range queries {
		if want[title] == "" {
			t.Fatalf("this test does not know the panel %s", title)
		}
		last := new(buffer)
		eventually(t, "panel "+title, last, func() bool {
			rows := strings.Join(pgtest.Query(t, grafana, query), "\n") + "\n"
			fmt.Fprintf(last, "%.60q ", rows)
			return regexp.MustCompile(want[title]).MatchString(rows)
		})
	}
	stop()
	if rows := pgtest.Query(t, grafana, "SELECT count(*) FROM readings WHERE NOT readings IS NOT NULL"); rows[0] != "0" {
		t.Errorf("%s readings lack the value of a column", rows[0])
	}
	eventually(t, "ten readings of a press", new(buffer), func() bool {
		return len(pgtest.Query(t, grafana, "SELECT 1 FROM readings WHERE press = 'press-1' AND seq = 10")) == 1
	})
	pgtest.Query(t, superuser, `DELETE FROM readings WHERE press = 'press-1' AND seq IN (3, 4);
		INSERT INTO readings SELECT * FROM readings WHERE press = 'press-1' AND seq = 7`)
	if rows := pgtest.Query(t, grafana, queries["Readings"]); !strings.HasSuffix(rows[0], "|2|1") {
		t.Errorf("with two readings lost and one doubled, the dashboard shows %s", rows[0])
	}
}

// TestComposeVolumesHaveLongNames: Compose reads a:/data as a path on the drive A of Windows, on every system.
func TestComposeVolumesHaveLongNames(t *testing.T) {
	for _, file := range []string{deployDir + "/compose.yaml", factoryDir + "/compose.yaml"} {
		if volume := regexp.MustCompile(`[ "\[]\pL:/\w+`).Find(read(t, file)); volume != nil {
			t.Errorf("%s has the volume %s: want a name of two letters or more", file, volume[1:])
		}
	}
}
