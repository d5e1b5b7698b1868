package scenario_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// expectWills checks the topics that a subscriber has got, and that only these are retained.
func expectWills(t *testing.T, app *mqtttest.Client, want ...string) {
	t.Helper()
	for _, what := range []string{"delivered", "retained"} {
		var got []string
		time.Sleep(time.Second)
		for _, p := range app.Ping() {
			got = append(got, string(p.(*packet.Publish).Topic))
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("%s: %v, want %v", what, got, want)
		}
		app.Subscribe("will/#", packet.QoS1)
	}
}

// TestRulesJudgeWillWhenItIsDue: each way to end a connection, under rules that have changed since CONNECT. The allowed
// Will needs all that the rules ask about its client.
func TestRulesJudgeWillWhenItIsDue(t *testing.T) {
	const rules = "rules:\n- {allow: subscribe, topics: ['#']}\n- {allow: publish, topics: ['will/%s'], users: ann, clients: 'c-*', listeners: mqtt, addresses: 0.0.0.0/0}\n"
	for _, login := range []string{"password file", "token", "cluster"} {
		t.Run(login, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				k := newCredentials(t)
				servertest.WriteFiles(t, k.dir, map[string]string{"rules.yaml": fmt.Sprintf(rules, "#")})
				nodes := k.start(3, "acl-rules: DIR/rules.yaml\nauthentication: ["+chainParts[login]+"]")
				n := nodes[0]
				if login == "cluster" {
					k.add(n, "ann")
				}
				connect := func(at *usersNode, name string, delay uint32) *mqtttest.Client {
					return k.expect(packet.CodeSuccess, at, mainEntrance, login, "ann", "c-"+name, mqtttest.Expiry(3600), retainedWill("will/"+name, delay))
				}
				app := k.expect(packet.CodeSuccess, n, mainEntrance, login, "ann", "app", mqtttest.Expiry(3600))
				app.AutoAck = true
				app.Subscribe("will/#", packet.QoS1)
				allowed, lost := connect(n, "allowed", 0), connect(n, "lost", 0)
				connect(n, "kicked", 0)
				connect(n, "taken", 0)
				connect(nodes[2], "crashed", 0)
				connect(n, "delayed", 30).Close()

				servertest.WriteFiles(t, k.dir, map[string]string{"rules.yaml": fmt.Sprintf(rules, "allowed")})
				time.Sleep(15 * time.Second)
				allowed.Close()
				lost.Close()
				n.says("client kick c-kicked")
				k.expect(packet.CodeSuccess, nodes[1], mainEntrance, login, "ann", "c-taken")
				nodes[2].d.Machine.Kill()
				time.Sleep(45 * time.Second)
				expectWills(t, app, "will/allowed")
			})
		})
	}
}

// TestClusterRulesJudgeWill: a user's own rules and its groups count as they are when the Will is due, also for a backup.
func TestClusterRulesJudgeWill(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		k := newCredentials(t)
		const config = "authentication: [{cluster: {}}]"
		n := k.start(1, config)[0]
		n.post("rules", `{"yaml": "default: deny\nrules: [{allow: subscribe, topics: ['#']}]"}`)
		n.post("rules/add", `{"group": "plant", "rule": {"allow": ["publish"], "topics": ["will/#"]}}`)
		for _, name := range []string{"stays", "leaves", "denied"} {
			k.add(n, name, `"groups": ["plant"]`)
			k.expect(packet.CodeSuccess, n, mainEntrance, "cluster", name, name, mqtttest.Expiry(3600), retainedWill("will/"+name, 60)).Close()
		}
		n.post("user/change", `{"name": "leaves", "groups": []}`)
		n.post("rules/add", `{"user": "denied", "rule": {"deny": ["publish"], "topics": ["will/#"]}}`)
		n.refuses("", "rule add --group plant deny publish will/stays", "would deny nothing")
		backup := filepath.Join(k.dir, "backup")
		n.says("backup " + backup)
		restored := k.start(1, config)[0]
		restored.says("restore " + backup)
		time.Sleep(2 * time.Minute)
		for _, at := range []*usersNode{n, restored} {
			at.says("retained list", "will/stays", "!will/leaves", "!will/denied")
		}
	})
}

// TestPasswordFileJudgesWill: the delayed Will of a user who has been taken out of the file is discarded.
func TestPasswordFileJudgesWill(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		k := newCredentials(t)
		n := k.start(1, "password-file: DIR/passwords")[0]
		for _, name := range []string{"ann", "bob"} {
			k.expect(packet.CodeSuccess, n, mainEntrance, "password file", name, name, mqtttest.Expiry(3600), retainedWill("will/"+name, 60)).Close()
		}
		servertest.WriteFiles(t, k.dir, map[string]string{"passwords": servertest.UsersFile("ann")})
		time.Sleep(2 * time.Minute)
		n.says("retained list", "will/ann", "!will/bob")
		if log := n.d.Log.String(); !strings.Contains(log, "client=bob topic=will/bob") {
			t.Errorf("the log does not name the Will:\n%s", log)
		}
	})
}

// TestOlderFilesRevokeNoWill: while new files are copied from node to node, a client that only one of them admits has its Will.
func TestOlderFilesRevokeNoWill(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c, dirs := newCluster(t, 3, "--shards=3"), map[*servertest.Machine]string{}
		write := func(m *servertest.Machine, users ...string) {
			rules := fmt.Sprintf("rules: [{allow: [publish, subscribe], topics: ['#'], users: [%s]}]", strings.Join(users, ","))
			servertest.WriteFiles(t, dirs[m], map[string]string{"passwords": servertest.UsersFile(users...), "rules.yaml": rules})
		}
		for _, m := range c.Machines() {
			dirs[m] = t.TempDir()
			write(m, "ann")
			m.Flags = []string{"--password-file=" + filepath.Join(dirs[m], "passwords"), "--acl-rules=" + filepath.Join(dirs[m], "rules.yaml")}
		}
		nodes := startAll(c)
		app := connectDevice(nodes[0], packet.V5, "ann")
		app.Subscribe("will/#", packet.QoS1)
		write(c.Machine(2), "ann", "bob")
		time.Sleep(time.Minute)
		var want []string
		for i := range 10 {
			want = append(want, fmt.Sprint("will/", i))
			device := nodes[2].Dial(packet.V5)
			device.Connect(mqtttest.ID(fmt.Sprint("c", i)), servertest.LoginAs("bob"), retainedWill(want[i], 0))
			device.Close()
		}
		expectWills(t, app, want...)
	})
}

// TestBackEndJudgesWill: the service's latest answer decides, also if the client's node dies. An outage changes nothing, and
// closes no connection that has only a Will.
func TestBackEndJudgesWill(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		b, nodes := startWithBackEnd(t, 3)
		app := connectDevice(nodes[0], packet.V5, "root", mqtttest.Expiry(3600))
		app.Subscribe("will/#", packet.QoS1)
		devices := map[string]*mqtttest.Client{}
		for name, at := range map[string]int{"again": 0, "allowed": 0, "lost": 0, "kicked": 0, "unknown": 0, "crashed": 2} {
			devices[name] = connectDevice(nodes[at], packet.V5, name, retainedWill("will/"+name, 0))
			if name != "allowed" {
				b.set("publish will/"+name, "deny")
			}
		}
		b.set("publish will/unknown", 404)
		time.Sleep(2 * backEndCache)
		b.set("publish will/again", nil)
		time.Sleep(2 * backEndCache)
		b.stack.Kill()
		time.Sleep(2 * backEndGrace)
		for _, name := range []string{"again", "allowed", "lost", "unknown"} {
			devices[name].Ping()
			devices[name].Close()
		}
		expectOutput(t, nodes[0], "", "client", "kick", "kicked")
		nodes[2].Machine.Kill()
		time.Sleep(45 * time.Second)
		expectWills(t, app, "will/again", "will/allowed")
	})
}
