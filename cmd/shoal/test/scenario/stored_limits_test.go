package scenario_test

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// limitedCluster has the users ann, who is in the group apps, and eve, who publishes. Only a password file has bob.
type limitedCluster struct {
	*credentials
	nodes []*usersNode
}

func startLimited(t *testing.T, nodes int, config string, flags ...string) *limitedCluster {
	c := &limitedCluster{credentials: newCredentials(t)}
	c.nodes = c.start(nodes, "authentication: [{cluster: {}}, "+chainParts["password file"]+"]\n"+config, flags...)
	c.add(c.nodes[0], "ann", `"groups": ["others", "apps"]`)
	c.add(c.nodes[0], "eve")
	return c
}

// file returns the path of definitions with this text.
func (c *limitedCluster) file(text string) string {
	servertest.WriteFiles(c.t, c.dir, map[string]string{"plant.yaml": "name: plant\n" + text})
	return filepath.Join(c.dir, "plant.yaml")
}

// store applies a section limits at the first node.
func (c *limitedCluster) store(limits string, flags ...string) {
	c.t.Helper()
	c.nodes[0].says(strings.Join(append([]string{"apply --prune", c.file("limits: " + limits)}, flags...), " "))
}

// client connects at the last node.
func (c *limitedCluster) client(want packet.Code, user, id string, options ...mqtttest.Option) *mqtttest.Client {
	c.t.Helper()
	login := map[bool]string{false: "cluster", true: "password file"}[user == "bob"]
	return c.expect(want, c.nodes[len(c.nodes)-1], mainEntrance, login, user, id, options...)
}

// leave gives a user an offline session of its name, which gets what publish sends.
func (c *limitedCluster) leave(user string) {
	reader := c.client(packet.CodeSuccess, user, user, persistent(user)...)
	reader.Subscribe("t", packet.QoS1)
	reader.Disconnect()
}

func (c *limitedCluster) publish(count int) {
	writer := c.client(packet.CodeSuccess, "eve", "eve")
	for range count {
		writer.Publish("t", "1", packet.QoS1)
	}
	writer.Disconnect()
}

func (c *limitedCluster) expectQueue(client string, queued, limit uint64) {
	c.t.Helper()
	var s report.SessionDetails
	if c.nodes[0].api.ask(200, "GET", "/api/v1/session?client="+client, "", &s); s.Queued != queued || s.MaxQueued != limit {
		c.t.Fatalf("%s has %d of at most %d messages, want %d of %d", client, s.Queued, s.MaxQueued, queued, limit)
	}
}

// TestStoredLimitsHoldForOfflineSessions: the very next message finds them, and the configured ones return when they go. Nothing
// is pushed out of a queue without --force.
func TestStoredLimitsHoldForOfflineSessions(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := startLimited(t, 3, "max-queued-messages: 10")
		c.leave("ann")
		c.leave("bob")
		c.publish(10)
		c.store("{groups: {apps: {client: {max-queued-messages: 30}}}, users: {bob: {client: {max-queued-messages: 12}}}}")
		c.publish(15)
		c.expectQueue("ann", 25, 30)
		c.expectQueue("bob", 12, 12)

		const bob = ", users: {bob: {client: {max-queued-messages: 12}}}}"
		for text, want := range map[string]string{
			"limits: {groups: {apps: {client: {max-queued-messages: 20}}}" + bob:                                                        "group-limits apps 5",
			"limits: {groups: {apps: {client: {max-queued-bytes: 1, max-queued-messages: 30}}}" + bob:                                   "group-limits apps 25",
			"limits: {groups: {apps: {client: {max-queued-messages: 30}}, others: {publish-rate: 5}}" + bob:                             "group-limits others 15",
			"limits: {groups: {apps: {client: {max-queued-messages: 30}}}, users: {ann: {}, bob: {client: {max-queued-messages: 12}}}}": "user-limits ann 15",
			"limits: {groups: {apps: {client: {max-queued-messages: 30}}}" + bob + "\nusers: [{name: ann, groups: [others]}]":           "user ann 15",
			"limits: {groups: {apps: {client: {max-queued-messages: 30}}}}":                                                             "", // bob's is full already
			"limits: {groups: {apps: {client: {max-queued-messages: 25}}}" + bob:                                                        "group-limits apps 0",
			"limits: {groups: {apps: {client: {max-queued-messages: 26}}}" + bob:                                                        "",
			"limits: {groups: {apps: {client: {max-queued-messages: 5, queue-overflow: reject}}}" + bob:                                 "",
			"limits: {groups: {apps: {client: {max-queued-messages: 5, queue-overflow: drop-new}}}" + bob:                               "",
			"limits: {groups: {apps: {client: {max-queued-messages: 5, queue-overflow: block}}}" + bob:                                  "",
		} {
			if got := c.losses(text); got != want {
				t.Errorf("%s\nwould delete %q, want %q", text, got, want)
			}
		}
		c.nodes[0].refuses("", "apply --prune "+c.file("limits: {}"), "(15 messages above the limit: each new one pushes out an old one; needs --force)")
		c.expectQueue("ann", 25, 30)

		c.store("{groups: {apps: {client: {max-queued-messages: 25, queue-overflow: block}}}" + bob)
		c.nodes[0].refuses("", "apply "+c.file("limits: {groups: {apps: {client: {max-queued-messages: 25}}}"+bob), "(a queue is at the limit: each new message")

		c.nodes[0].says("apply --prune --force "+c.file("limits: {}"), "(15 messages above the limit: each new one pushes out an old one)")
		c.expectQueue("ann", 25, 10)
		c.publish(3)
		c.expectQueue("ann", 25, 10)
		c.store("{groups: {more: {client: {max-queued-messages: 40}}}}")
		c.nodes[1].post("user/change", `{"name": "ann", "groups": ["more"]}`)
		c.publish(3)
		c.expectQueue("ann", 28, 40)
	})
}

// TestApplyCountsTheConfiguredLimitsOfGroups: a queue gets them at its next connect, and would then push out messages.
func TestApplyCountsTheConfiguredLimitsOfGroups(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := startLimited(t, 1, `max-queued-messages: 12
limits:
  groups:
    apps: {client: {max-queued-messages: 50}}
    larger: {client: {max-queued-messages: 60}}
    small: {client: {max-queued-messages: 5}}
    waits: {client: {max-queued-messages: 5, queue-overflow: block}}`)
		c.leave("ann")
		c.publish(20)
		const stored, note = "\nlimits: {users: {ann: {client: {max-queued-messages: 30}}}}", "only at their next connect"
		in := func(group string) string { return "users: [{name: ann, groups: [" + group + "]}]" }
		for text, want := range map[string]string{in("small"): "user ann 15", in(""): "user ann 8", in("larger"): "", in("waits"): "", in("small") + stored: ""} {
			if got := c.losses(text); got != want {
				t.Errorf("%s\nwould delete %q, want %q", text, got, want)
			}
		}
		c.nodes[0].refuses("", "apply "+c.file(in("small")), "needs --force")
		c.nodes[0].says("apply "+c.file(in("larger")), note)
		c.expectQueue("ann", 20, 50)

		c.nodes[0].says("apply "+c.file(in("small")+stored), "!"+note)
		if got := c.losses(in("small")); got != "user-limits ann 15" { // although the session still has the 50 of apps
			t.Errorf("without its stored limit, it would delete %q", got)
		}
	})
}

// TestStoredLimitsComeBeforeTheNextMessage changes them without the API, whose look at the sessions would update these too.
func TestStoredLimitsComeBeforeTheNextMessage(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := startLimited(t, 1, "max-queued-messages: 1")
		c.leave("ann")
		writer := c.client(packet.CodeSuccess, "eve", "eve")
		for limit := 1; limit <= 5; limit++ {
			must(c.nodes[0].d.Node().ChangeUsers(t.Context(), func(*directory.Users) ([]*shoalpb.UserChange, error) {
				return []*shoalpb.UserChange{{Limits: &shoalpb.StoredLimits{Group: "apps", Definition: fmt.Sprintf("client: {max-queued-messages: %d}", limit)}}}, nil
			}))
			writer.Publish("t", "1", packet.QoS1)
		}
		c.expectQueue("ann", 5, 5)
	})
}

// losses returns the changes of a plan that would delete messages, and how many.
func (c *limitedCluster) losses(text string) string {
	c.t.Helper()
	out, _ := shoal(c.nodes[0].d, "apply", "--prune", "--dry-run", "-o", "json", c.file(text))
	var p types.Plan
	if err := json.Unmarshal([]byte(out), &p); err != nil {
		c.t.Fatalf("%v\n%s", err, out)
	}
	var list []string
	for _, change := range p.Changes {
		if change.DeletesMessages {
			list = append(list, fmt.Sprint(change.Kind, " ", change.Name, " ", change.Messages))
		}
	}
	return strings.Join(list, ", ")
}

// TestStoredLimitsHoldForConnectedClients: at another node, from the next packet on, and without a new connection.
func TestStoredLimitsHoldForConnectedClients(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := startLimited(t, 3, "temporary-refusal: connack")
		one, two := c.client(packet.CodeSuccess, "ann", "1"), c.client(packet.CodeSuccess, "ann", "2", persistent("2")...)
		takes := func() time.Duration {
			began := time.Now()
			for range 15 {
				one.Publish("t", "1", packet.QoS1)
			}
			return time.Since(began).Round(time.Second)
		}
		c.store("{groups: {apps: {publish-rate: 2, max-connections: 2, client: {max-payload-bytes: 3, max-queued-messages: 7}}}}")
		if code := c.tryThird(); code != packet.CodeQuotaExceeded {
			t.Errorf("a third connection gets %v", code)
		}
		post(two, "t", "1234", packet.QoS1, false)
		two.ExpectAck(packet.TypePuback, 1, packet.CodeQuotaExceeded)
		c.expectQueue("2", 0, 7)
		if took := takes(); took < 6*time.Second {
			t.Errorf("15 messages take %v at two a second", took)
		}
		c.store("{}")
		time.Sleep(time.Second) // the end of its last pause
		two.Publish("t", "1234", packet.QoS1)
		if took := takes(); took > 0 || c.tryThird() != packet.CodeSuccess {
			t.Errorf("without limits, 15 messages take %v, or a third connection is refused", took)
		}
	})
}

func (c *limitedCluster) tryThird() packet.Code {
	_, code := c.connect(c.nodes[2], mainEntrance, "cluster", "ann", "3")
	return code
}

// TestStoredLimitsOfTheGroupOfAToken: its offline queue follows that group, although no user of the cluster names it.
func TestStoredLimitsOfTheGroupOfAToken(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := &limitedCluster{credentials: newCredentials(t)}
		c.nodes = c.start(1, "max-queued-messages: 10\nauthentication: [{jwt: {algorithms: [HS256], secret-file: DIR/token-key, groups-claim: sub}}]")
		c.store("{groups: {ann: {publish-rate: 100}}}")
		c.expect(packet.CodeSuccess, c.nodes[0], mainEntrance, "token", "ann", "ann", persistent("ann")...).Disconnect()
		time.Sleep(time.Minute) // several searches of the leader
		c.store("{groups: {ann: {client: {max-queued-messages: 30}}}}")
		c.expectQueue("ann", 0, 30)
		c.store("{}")
		c.expectQueue("ann", 0, 10)
	})
}

// TestStoredLimitsAreShownAndBackedUp: each names its source, and a restored session still knows its configured ones.
func TestStoredLimitsAreShownAndBackedUp(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		const config = "max-queued-messages: 10\nlimits: {users: {ann: {publish-rate: 7, max-connections: 4}}}"
		c := startLimited(t, 1, config)
		c.store("{groups: {apps: {publish-rate: 9, client: {max-queued-messages: 30}}}}")
		c.leave("ann")
		backup := filepath.Join(c.dir, "backup")
		expectOutput(t, c.nodes[0].d, "", "backup", backup)
		c.nodes = c.start(1, "authentication: [{cluster: {}}]\n"+config)
		expectOutput(t, c.nodes[0].d, "restored", "restore", backup)

		var ann types.User
		c.nodes[0].api.ask(200, "GET", "/api/v1/user?name=ann", "", &ann)
		if want := []types.UserLimit{
			{Key: "publish-rate", Value: "9", Source: "cluster", Group: "apps", ManagedBy: "plant"},
			{Key: "client.max-queued-messages", Value: "30", Source: "cluster", Group: "apps", ManagedBy: "plant"},
			{Key: "max-connections", Value: "4", Source: "file"},
		}; !slices.Equal(ann.Limits, want) {
			t.Errorf("%+v, want %+v", ann.Limits, want)
		}
		c.nodes[0].says("user show ann", "publish-rate: 9 (of group apps, stored by apply plant)", "max-connections: 4 (its own, in the node's configuration)")
		c.nodes[0].says("export", "limits:\n  groups:\n    apps: {publish-rate: 9, client: {max-queued-messages: 30}}\n")
		c.expectQueue("ann", 0, 30)
		c.store("{}")
		c.expectQueue("ann", 0, 10)
	})
}

// TestMistakesInStoredLimits: each names its line, and nothing is stored.
func TestMistakesInStoredLimits(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := startLimited(t, 1, "")
		for text, want := range map[string]string{
			"limits:\n  users:\n    ann:\n      publish-rte: 1":                    `plant.yaml:5: unknown key "publish-rte"`,
			"limits:\n  groups:\n    a:\n      client: {queue-overflow: never}":    "plant.yaml:5: limits: groups: a: client: queue-overflow",
			"limits:\n  client: {publish-rate: 1}":                                 "plant.yaml:3: limits: \"client\": a cluster stores only",
			"limits:\n  users:\n    ' ann': {max-sessions: 1}":                     "plant.yaml:4:",
			"limits:\n  users:\n    ann:\n      publish-rate: 0":                   "plant.yaml:5: limits: users: ann: publish-rate: 0 would neither forbid",
			"limits:\n  users:\n    ann:\n      client: {max-payload-bytes: 0}":    "plant.yaml:5: limits: users: ann: client: max-payload-bytes: 0 would",
			"limits:\n  users:\n    ann:\n      client: {no-topic-aliases: false}": "no-topic-aliases: false would not override",
			"limits:\n  users:\n    ann:\n      max-sessions:":                     "plant.yaml:5: limits: users: ann: max-sessions:",
			"limits:\n  users: [ann]":                                              "plant.yaml:3: limits: users: want",
		} {
			c.nodes[0].refuses("", "apply "+c.file(text), want)
		}
		var p types.Plan
		c.nodes[0].api.ask(200, "POST", "/api/v1/definitions/plan", `{"definitions": {"limits": [
			{"user": "a", "group": "a", "yaml": ""}, {"yaml": ""}, {"user": "b", "yaml": "publish-rate: -1"}, {"user": "c", "yaml": "{"}, {"user": "d", "yaml": "{\"max-sessions\": 1}"}]}}`, &p)
		if len(p.Mistakes) != 4 || len(p.Changes) != 1 || !strings.Contains(fmt.Sprint(p.Notes), `user-limits "d": the cluster has no such user`) {
			t.Errorf("%+v", p)
		}
		c.nodes[0].says("export", "!limits")
		c.nodes[0].says("apply "+c.file("x-a: &a {max-sessions: 1}\nlimits: {users: {ann: {<<: *a, client: {}}}}"), "max-sessions 1")
	})
}
