package scenario_test

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// TestFileThatStillAdmitsIsNamed: the commands about a user name the password file that also has it.
func TestFileThatStillAdmitsIsNamed(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		k := newCredentials(t)
		n, file := k.start(1, "password-file: DIR/passwords\nauthentication: [{cluster: {}}]")[0], "password file "+filepath.Join(k.dir, "passwords")
		n.says("user import "+filepath.Join(k.dir, "passwords"), file+" also has")
		for _, line := range []string{"user passwd ann", "user show ann", "rule add --user ann deny publish t"} {
			n.says(line, file+` also has user "ann"`)
		}
		n.says("rule check ann publish t", "yes: ", file, "do not apply")
		n.says("user remove ann", file+` still admits user "ann"`)
		n.says("rule check ann connect", "yes: ", file)
		k.expect(packet.CodeSuccess, n, mainEntrance, "password file", "ann", "ann")
		n.says("user add eve", "!note")
		n.says("user remove eve", "!note")
		n.says("rule check eve connect", "no: ", `no user "eve"`)
	})
}

// TestRuleCheckOfReplays: rule check says what a client gets that subscribes to a history.
func TestRuleCheckOfReplays(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		k := newCredentials(t)
		n := k.start(1, "authentication: [{cluster: {}}]")[0]
		n.says("history add plant --topic plant/#")
		rights := map[string]string{"ann": "$history/plant/# plant/a/#", "bob": "$history/#", "eve": "#"}
		for name, filters := range rights {
			k.add(n, name)
			n.says("rule add --user " + name + " allow subscribe " + filters)
		}
		for filter, allowed := range map[string]string{
			"$history/plant/-2h/#":               "ann",
			"$history/plant/earliest/plant/a/t":  "ann",
			"$history/plant/earliest/plant/b/t":  "",
			"$history/plant/soon/#":              "",
			"$history/plant":                     "",
			"$stream/plant":                      "ann bob",
			"$stream/plant/plant/+/t":            "ann",
			"$share/g/$history/plant/earliest/#": "",
			"$history/other/-2h/#":               "bob",
			"$stream/other":                      "",
		} {
			for name := range rights {
				want := strings.Contains(allowed, name)
				c, _ := k.connect(n, mainEntrance, "cluster", name, name)
				if code := c.SubscribeAll(packet.Subscription{Filter: filter, QoS: packet.QoS1})[0]; code.Failed() == want {
					t.Errorf("%s subscribes to %s: %s", name, filter, code)
				}
				c.Close()
				n.says("rule check "+name+" subscribe "+filter, map[bool]string{true: "yes: ", false: "no: "}[want])
			}
		}
		n.says("rule check eve subscribe $stream/plant", "needs the right to subscribe to $history/plant.")
		n.says("rule check bob subscribe $history/plant/-2h/plant/#", "needs the right to subscribe to plant/#.")
	})
}

// TestBypassedRulesAreNamed: the command, the log and the list of problems say where rules do not hold.
func TestBypassedRulesAreNamed(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		k := newCredentials(t)
		servertest.WriteFiles(t, k.dir, map[string]string{"acl": "pattern readwrite own/%u\n"})
		start := func() *usersNode {
			n := k.start(1, `authentication: [{cluster: {}}]
listeners:
- {name: ruled, addr: '127.0.0.1:2001', acl-file: DIR/acl}
- {name: legacy, addr: '127.0.0.1:2002', password-file: DIR/passwords}
`)[0]
			k.add(n, "eve")
			return n
		}
		unprotected := filepath.Join(k.dir, "acl") + " no longer protects"
		for _, c := range []struct{ open, gap, shut string }{
			{"rule default allow", unprotected + " the topics", "rule default auto"},
			{"rule default deny", "Listener legacy has no access rules", "rule default allow"},
			{"rule add allow publish #", unprotected + " its topics", "rule remove 1"},
		} {
			n := start()
			eve := k.expect(packet.CodeSuccess, n, entrance{port: 2001}, "cluster", "eve", "eve")
			n.says(c.open, c.gap)
			time.Sleep(2 * time.Second)
			n.says("health", c.gap)
			if lines := n.d.Log.With("access rules are bypassed", c.gap); len(lines) != 1 {
				t.Errorf("%s logs %q", c.open, lines)
			}
			if isPublished(eve, "vault", false) != strings.Contains(c.gap, unprotected) {
				t.Errorf("%s: the broker does not do what the note says", c.open)
			}
			n.says("rule check bob publish t", "yes: Allowed: listener legacy has no rules", "listener ruled: no.")
			n.says(c.shut, "!"+c.gap)
			time.Sleep(2 * time.Second)
			n.says("health", "!"+c.gap)
		}
		start().says("rule add --user eve allow publish t", "first rule", "listeners: [mqtt]", "!default to allow")
	})
}

// TestRemovalNamesSessions: the persistent sessions of removed users, and only those, are named or deleted.
func TestRemovalNamesSessions(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		k := newCredentials(t)
		n := k.start(1, "authentication: [{cluster: {}}]")[0]
		for _, name := range []string{"ann", "bob", "d1", "d2", "eve"} {
			k.add(n, name)
			k.expect(packet.CodeSuccess, n, mainEntrance, "cluster", name, name+"-away", mqtttest.Expiry(3600)).Disconnect()
			k.expect(packet.CodeSuccess, n, mainEntrance, "cluster", name, name+"-here", mqtttest.Expiry(3600))
			k.expect(packet.CodeSuccess, n, mainEntrance, "cluster", name, name+"-clean")
		}
		n.says("user remove ann", "1 removed", "sessions stay", `"ann-away", "ann-here"`, "!clean", "!bob")
		n.says("user remove bob --delete-sessions", "deleted", "bob-away", "bob-here")
		var d types.Deleted
		if n.api.ask(200, "DELETE", "/api/v1/users?prefix=d&delete_sessions=true", "", &d); d.SessionCount != 4 || len(d.Sessions) != 4 {
			t.Errorf("two users: %+v", d)
		}
		time.Sleep(10 * time.Second)
		n.says("session delete --user ann", "2 deleted")
		n.says("session list", "eve-away", "eve-here", "!ann-", "!bob-", "!d1-", "!d2-")
	})
}

// TestEmptyNameIsNotEverybody: an unset variable of a script does not widen a request.
func TestEmptyNameIsNotEverybody(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		n := startUsersNode(t, t.TempDir(), "")
		const rule = `"rule": {"deny": ["publish"], "topics": ["t"]}`
		n.post("rules/add", `{`+rule+`}`)
		n.post("rules/add", `{"user": "", "group": "g", `+rule+`}`)
		for _, owner := range []string{`"user": ""`, `"group": ""`, `"user": null`, `"User": "", "group": ""`, `"group": " "`, `"users": "ann"`} {
			for path, rest := range map[string]string{"rules/add": `"position": 1, ` + rule, "rules/remove": `"position": 1`, "rules": `"rules": []`} {
				n.api.ask(400, "POST", "/api/v1/"+path, "{"+owner+", "+rest+"}", nil)
			}
		}
		for _, request := range []string{"GET rules?user=", "GET rules?group=", "DELETE users?prefix=", "DELETE sessions?user=", "DELETE sessions?prefix=a&user="} {
			method, path, _ := strings.Cut(request, " ")
			n.api.ask(400, method, "/api/v1/"+path, "", nil)
		}
		n.says("rule list", "# 1", "!# 2")
	})
}

func TestRuleCheckOfAnonymousClient(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		n := startUsersNode(t, t.TempDir(), "")
		if out, _ := n.run("", "rule", "check", "", "publish", "x"); !strings.Contains(out, "anonymous") {
			t.Errorf("the answer for an empty USER is %q", out)
		}
		if _, err := n.run("", "rule", "check", "", "publish", ""); err == nil || !strings.Contains(err.Error(), "TOPIC is empty") {
			t.Errorf("an empty TOPIC: %v", err)
		}
	})
}
