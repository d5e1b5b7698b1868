package scenario_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/devices"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// askDevices tries all operations for devices.
func (d *described) askDevices(other *node) {
	c := other.Dial(packet.V5)
	c.Connect(mqtttest.ID("retired"))
	d.ask(409, "DELETE", "/api/v1/devices?client=retired", "", nil)
	c.Disconnect()
	d.ask(200, "GET", "/api/v1/devices?limit=1", "", nil)
	d.ask(200, "DELETE", "/api/v1/devices?client=retired", "", nil)
	d.ask(404, "DELETE", "/api/v1/devices?client=retired", "", nil)
	d.ask(400, "DELETE", "/api/v1/devices", "", nil)
	for _, bad := range []string{"silent_for=10", "silent_for=-1m", "denied=maybe", "cursor=1:a"} {
		d.ask(400, "GET", "/api/v1/devices?"+bad, "", nil)
	}
}

// expectDevices checks the names and states that shoal client list gives, and returns the devices by name.
func expectDevices(t *testing.T, p *node, want string, flags ...string) map[string]devices.Device {
	t.Helper()
	out, err := shoal(p, append([]string{"client", "list", "--output=json"}, flags...)...)
	var page devices.Page
	if err := cmp.Or(err, json.Unmarshal([]byte(out), &page)); err != nil {
		t.Fatalf("%s at %s: %v\n%s", flags, p.Machine, err, out)
	}
	var got []string
	byName := map[string]devices.Device{}
	for _, d := range page.Items {
		name := cmp.Or(d.Client, d.User)
		got, byName[name] = append(got, name+":"+d.State), d
	}
	if strings.Join(got, " ") != want {
		t.Fatalf("%s at %s lists %q, want %q", flags, p.Machine, got, want)
	}
	return byName
}

// addSensors adds users that may publish below their names, and returns a way to connect them.
func addSensors(t *testing.T, p *node, names ...string) func(*node, string, ...mqtttest.Option) *mqtttest.Client {
	api, secrets := &usersNode{t: t, d: p, api: describe(t, p)}, map[string]string{}
	for _, name := range names {
		secrets[name] = api.post("users", fmt.Sprintf(`{"name": %q}`, name))
	}
	api.post("rules/add", `{"rule": {"allow": ["publish", "subscribe"], "topics": ["line/%u/#"]}}`)
	return func(at *node, name string, options ...mqtttest.Option) *mqtttest.Client {
		c := at.Dial(packet.V311)
		c.Connect(append(options, mqtttest.ID(name), func(p *packet.Connect) {
			p.HasUsername, p.Username, p.HasPassword, p.Password = true, name, true, []byte(secrets[name])
		})...)
		return c
	}
}

func TestFiveBrokenDevices(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, "--config="+tempFile(t, "authentication: [{cluster: {}}]\n"))
		n := startAll(c)
		c.AwaitLeaders()
		connect := addSensors(t, n[0], "clean", "denied", "good", "never", "persistent", "silent")
		for name, c := range map[string]*mqtttest.Client{"clean": connect(n[0], "clean"), "persistent": connect(n[1], "persistent", mqtttest.Resume())} {
			c.Publish("line/"+name, "1", packet.QoS1)
			c.Close()
		}
		good, denied := connect(n[0], "good"), connect(n[1], "denied")
		silent := connect(n[2], "silent", mqtttest.KeepAlive(45), func(p *packet.Connect) { p.Will = &packet.Will{Topic: "line/silent/gone"} })
		silent.Subscribe("line/silent", packet.QoS0)
		silent.Publish("line/silent", "1", packet.QoS0)
		(&usersNode{t: t, d: n[2]}).login(packet.CodeBadUserNameOrPassword, "never", "mistyped", "never")
		expectDevices(t, n[0], "", "--silent-for=10s")
		for range 3 {
			time.Sleep(4 * time.Second)
			good.Publish("line/good", "1", packet.QoS1)
			denied.Publish("lime/denied", "1", packet.QoS1)
			silent.Ping()
		}
		for _, p := range n {
			found := expectDevices(t, p, "clean:offline denied:connected never:never_connected persistent:offline silent:connected", "--silent-for=10s")
			if d := found["silent"]; d.LastSeen.AgoSeconds > 1 || d.LastPublish.AgoSeconds < 11 || d.Published != 1 || d.Delivered != 1 ||
				d.KeepAliveSeconds != 45 || d.WillTopic != "line/silent/gone" || d.Node != "c" {
				t.Errorf("silent: %+v", d)
			}
			if d := found["denied"]; d.Denied != 3 || d.Published != 0 || d.LastPublish != nil {
				t.Errorf("denied: %+v", d)
			}
			if found["never"].Refused != 1 || !found["persistent"].Durable || found["clean"].Durable || found["clean"].Published != 1 {
				t.Errorf("%+v", found)
			}
		}
		expectDevices(t, n[2], "clean:offline never:never_connected persistent:offline", "--offline")
		expectDevices(t, n[2], "denied:connected", "--denied")
		expectDevices(t, n[2], "clean:offline good:connected", "--all", "--node=a")
		expectDevices(t, n[2], "denied: good: silent:")
		expectOutput(t, n[2], "--cursor c:persistent", "client", "list", "--offline", "--limit=1")
		expectDevices(t, n[0], "persistent:offline", "--offline", "--limit=1", "--cursor=c:persistent")

		expectOutput(t, n[2], "1 forgotten", "client", "forget", "persistent")
		expectOutput(t, n[2], "1 forgotten", "client", "forget", "--user=never")
		expectDevices(t, n[1], "clean:offline", "--offline")
	})
}

// A client of MQTT 3.1.1 gets PUBACK for a denied message, so only the broker can tell.
func TestDeniedPublishesAreLoggedAndCounted(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startUsersNode(t, t.TempDir(), "").d
		connect := addSensors(t, p, "sensor")
		for range 2 {
			c := connect(p, "sensor")
			for i := range 30 {
				c.Publish("wrong/\u202etopic", "1", packet.QoS(i%3))
			}
			c.Disconnect()
		}
		if lines := p.Log.With("WARN", "publish denied", "sensor", "wrong/"); len(lines) != 1 {
			t.Errorf("want one warning, got %q", lines)
		}
		out, err := shoal(p, "client", "show", "sensor")
		if err != nil || !regexp.MustCompile(`denied publishes +60, the last \ds ago to "wrong/\\u202etopic": not authorized`).MatchString(out) {
			t.Errorf("%v\n%s", err, out)
		}
	})
}

func TestLastSeenSurvives(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3)
		n := startAll(c)
		sent := map[string]time.Time{}
		publish := func(p *node, id string) *mqtttest.Client {
			client := p.Dial(packet.V5)
			client.Connect(mqtttest.ID(id))
			sent[id] = time.Now()
			client.Publish("t", "1", packet.QoS1)
			return client
		}
		expect := func(p *node, want string) {
			t.Helper()
			servertest.Eventually(t, "all nodes that are up answer", func() error {
				_, err := shoal(p, "client", "list", "--all")
				return err
			})
			for id, d := range expectDevices(t, p, want, "--all") {
				if d.LastPublish == nil || d.LastPublish.Time.Sub(sent[id]).Abs() > time.Second || d.LastSeen.Time.Before(d.LastPublish.Time) {
					t.Fatalf("%s published at %s: %+v", id, sent[id], d)
				}
			}
		}
		publish(n[0], "retired").Disconnect()
		expectOutput(t, n[1], "1 forgotten", "client", "forget", "retired")
		publish(n[0], "a")
		publish(n[1], "b")
		time.Sleep(35 * time.Second)
		for _, m := range c.Machines() {
			m.PowerOff()
		}
		time.Sleep(time.Hour)
		for _, m := range c.Machines()[1:] {
			_, err := m.Start()
			must(err)
		}
		c.AwaitReady()
		expect(c.Process(2), "a:offline b:offline")

		n = startAll(c)
		publish(n[0], "c")
		must(c.Machine(0).Stop())
		expect(n[1], "a:offline b:offline c:offline")
	})
}
