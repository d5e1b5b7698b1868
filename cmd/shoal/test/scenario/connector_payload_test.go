package scenario_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/mapping"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	tt "github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/sparkplug/sparkplugtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/server"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// mappedTarget is a funcTarget with fields.
type mappedTarget struct {
	funcTarget
	mapping *mapping.Mapping
}

func (t mappedTarget) Mapping() *mapping.Mapping { return t.mapping }

// TestConnectorFieldsAndTopics: a message of any QoS and from any node names its user, excluded topics are not
// written, and a mistyped path is a problem.
func TestConnectorFieldsAndTopics(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		mapping := new(mapping.Mapping)
		fields, err := mapping.Fields(map[string]string{"by": "user", "on": "topic", "temp": "json.tmep"})
		tt.Must(t, err)
		var mu sync.Mutex
		rows := map[string]int{}
		write := func(_ context.Context, batch []target.Message) error {
			mu.Lock()
			defer mu.Unlock()
			for _, m := range batch {
				reader := mapping.NewReader(tt.Source, &m)
				row, _ := reader.Object(fields)
				rows[string(row)]++
			}
			return nil
		}
		nodes := startAll(servertest.NewCluster(t, servertest.Options{
			Founders: 3, Flags: []string{"--shards=1", "--password-file=" + tt.File(t, servertest.UsersFile("ann"))},
			Prepare: func(_ *node, _ *config.Config, env *server.Env) {
				env.Connectors = []connector.Definition{{
					Name: "c", Topics: []string{"t/#"}, Excluded: []string{"+/image"}, Queue: &shoalpb.QueueLimits{Messages: 100},
					Kind: connector.Writing{Target: mappedTarget{write, mapping}},
				}}
			},
		}))
		for i, n := range nodes {
			c := n.Dial(packet.V5)
			c.Connect(servertest.LoginAs("ann"), mqtttest.ID(fmt.Sprint("press", i)), mqtttest.Expiry(60), func(p *packet.Connect) {
				p.Will = &packet.Will{Topic: "t/a", Payload: []byte("{}"), QoS: 1}
			})
			for qos := range packet.QoS(3) {
				c.Publish("t/image", "{}", qos)
				c.Publish("t/a", `{"temp": 1}`, qos)
			}
			c.Close()
		}
		servertest.Eventually(t, "the rows and the problem", func() error {
			health, _ := shoal(nodes[0], "health")
			mu.Lock()
			defer mu.Unlock()
			if len(rows) != 1 || rows[`{"by":"ann","on":"t/a","temp":null}`] != 12 || !strings.Contains(health, "no message has had the field json.tmep") {
				return fmt.Errorf("%v\n%s", rows, health)
			}
			return nil
		})
		if out, _ := shoal(nodes[1], "explain", "--connector=c", "--topic=t/image"); !strings.Contains(out, `exclude-topics have "+/image"`) {
			t.Error(out)
		}
	})
}

// TestConnectorRowsFollowMemoryLimit: a message whose rows need more than a 32nd of it is set aside.
func TestConnectorRowsFollowMemoryLimit(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		mapping, err := mapping.NewMapping(mapping.Options{Each: "sparkplug"})
		tt.Must(t, err)
		write := func(_ context.Context, batch []target.Message) error {
			if reader := mapping.NewReader(tt.Source, &batch[0]); !reader.Next() {
				return target.Rejections{{Seq: batch[0].Seq, Reason: reader.Err().Error()}}
			}
			return nil
		}
		file := tempFile(t, `connectors: [{name: c, topics: ["spBv1.0/#"], http: {url: "http://127.0.0.1/", each: sparkplug}}]`)
		p := startAll(servertest.NewCluster(t, servertest.Options{
			Founders: 1, Flags: []string{"--shards=1", "--memory-limit=256MiB", "--config=" + file},
			Prepare: func(_ *node, _ *config.Config, env *server.Env) {
				env.NewKind = func(*config.Connector) (string, connector.Kind, error) {
					return "http", connector.Writing{Target: mappedTarget{write, mapping}}, nil
				}
			},
		}))[0]
		c := p.Dial(packet.V5)
		c.Connect(mqtttest.ID("edge"))
		c.Publish(sparkplugtest.DeviceData, strings.Repeat("\x12\x08\x0a\x06\x00\x00\x00\x00\x00\x00", 90_000), 1) // 11 MiB as JSON
		time.Sleep(time.Second)
		expectOutput(t, p, "more than 8 MiB of memory", "connector", "set-aside", "c")
	})
}

// TestConnectorTestCommand: samples, with and without a node, and live messages.
func TestConnectorTestCommand(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		// Without their files, the connectors never connect.
		const text = `connectors:
- {name: list, topics: ["t/+"], exclude-topics: [t/no], http: {url-file: none, each: json.values, line: {tags: {tag: item.id, by: client}, fields: {v: item.v, w: item.w}}}}
- {name: metrics, topics: ["spBv1.0/#"], http: {url-file: none, each: sparkplug, format: line}}
- {name: raw, topics: [raw], http: {url-file: none, format: raw}}`
		n := startAll(servertest.NewCluster(t, servertest.Options{Founders: 1, Config: text}))[0]
		expect := func(succeeds bool, want string, args ...string) {
			t.Helper()
			out, err := shoal(n, append([]string{"connector", "test"}, args...)...)
			if (err == nil) != succeeds || !strings.Contains(fmt.Sprint(out, err), want) || strings.Contains(out, "\x1b") {
				t.Errorf("%q: want %q: %v\n%s", args, want, err, out)
			}
		}
		data, birth := tt.File(t, sparkplugtest.Sparkplug("data")), tt.File(t, sparkplugtest.Sparkplug("birth"))
		expect(true, "mqtt,by=sample,tag=press.rpm v=900", "list", "-m", tt.List)
		expect(true, "has no item.w.", "list", "-m", tt.List, "--config", tt.File(t, text), "--http-addr", "127.0.0.1:1")
		expect(true, `\x1b[2J`, "raw", "-m", "\x1b[2J")
		expect(false, "would be set aside: each: the payload is not JSON", "list", "-m", "")
		expect(false, "exclude-topics", "list", "-m", tt.List, "-t", "t/no")
		expect(false, "no connector", "nobody")
		expect(false, "alias 0 has no name", "metrics", "-f", data, "-t", sparkplugtest.DeviceData)
		expect(true, "metric=rpm,node=n value=-900", "metrics", "-f", data, "-t", sparkplugtest.DeviceData, "--birth", birth)
		expect(false, "no message came within 1s", "list", "--timeout=1s")

		c := n.Dial(packet.V5)
		c.Connect(mqtttest.ID("press"))
		for _, m := range [][2]string{{"t/no", "x"}, {"t/yes", tt.List}, {sparkplugtest.DeviceBirth, sparkplugtest.Sparkplug("swapped-birth")}, {sparkplugtest.DeviceData, sparkplugtest.Sparkplug("swapped-data")}} {
			c.Publish(m[0], m[1], 1)
			time.Sleep(time.Millisecond)
		}
		expect(true, "mqtt,by=press,tag=press.temp v=21.5", "list")
		expect(true, "metric=rpm,node=n value=-900", "metrics", "-t", "spBv1.0/+/DDATA/#")
		if _, body := n.Get("/api/v1/topic/messages?topic=" + sparkplugtest.DeviceData); !strings.Contains(body, `\"name\":\"temp\",\"alias\":1,\"value\":21.5`) {
			t.Errorf("the console would get %s", body)
		}
	})
}
