package scenario_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/explain"
)

// expectExplained returns the whole answer as text.
func (d *described) expectExplained(query string, want explain.Reason, inVerdict string) string {
	d.t.Helper()
	var x explain.Explanation
	d.ask(200, "GET", "/api/v1/explain?"+query, "", &x)
	if x.Reason != want || !strings.Contains(x.Verdict, inVerdict) || x.Todo == "" {
		d.t.Errorf("%s: %+v; want %s with %q", query, x, want, inVerdict)
	}
	return fmt.Sprint(x)
}

// TestExplainDevices: a client or a topic alone is enough to ask, and a stranger's password is never the cause.
func TestExplainDevices(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		n := startUsersNode(t, t.TempDir(), "")
		secrets := map[string]string{}
		for _, name := range strings.Fields("app boxed good mute dead away denied mistyped retired") {
			secrets[name] = n.post("users", `{"name": "`+name+`"}`)
		}
		login := func(name string, options ...mqtttest.Option) *mqtttest.Client {
			return n.login(packet.CodeSuccess, name, secrets[name], name, options...)
		}
		n.post("rules/add", `{"user": "denied", "rule": {"deny": ["publish"], "topics": ["#"]}}`)
		login("app").Subscribe("line/#", 0)
		away, good := login("away", mqtttest.Expiry(3600)), login("good")
		away.Subscribe("orders", 1)
		away.Disconnect()
		login("mute")
		login("dead").Close()
		login("retired").Disconnect()
		login("denied").Publish("line/denied", "1", 0)
		time.Sleep(2 * time.Second)
		for _, topic := range []string{"line/good", "orders", "unread"} {
			good.Publish(topic, "1", 1)
		}
		n.post("user/change", `{"name": "retired", "disabled": true}`)
		n.login(packet.CodeBadUserNameOrPassword, "mistyped", "wrong", "mistyped")
		n.login(packet.CodeBadUserNameOrPassword, "stranger", "wrong", "stranger")
		time.Sleep(2 * time.Second)
		for _, c := range []struct {
			query string
			want  explain.Reason
			fact  string
		}{
			{"client=app&topic=line/boxed", explain.NotPublished, `"boxed", whose name is in the topic, has no connection on record`},
			{"client=app&topic=line/7", explain.NotPublished, "No client has published"},
			{"topic=line/dead", explain.NotPublished, "was last seen"},
			{"topic=line/mute", explain.NotPublished, "is connected"},
			{"topic=line/denied", explain.PublisherDenied, "user denied, rule 1"},
			{"topic=line/mistyped", explain.PublisherRefused, "password"},
			{"topic=line/good", explain.Published, `include "app"`},
			{"topic=line/Good", explain.OtherCase, `"line/good"`},
			{"topic=unread", explain.NoSubscription, `by "good"`},
			{"client=boxed", explain.NeverConnected, ""},
			{"client=good", explain.Connected, "last published"},
			{"client=mute", explain.Connected, "No accepted message"},
			{"client=dead", explain.SessionEnded, "without DISCONNECT"},
			{"client=away", explain.Offline, "has 1 message"},
			{"client=denied", explain.PublisherDenied, "user denied, rule 1"},
			{"client=mistyped", explain.BadCredentials, "password"},
			{"client=retired", explain.ConnectDenied, "disabled"},
		} {
			if all := n.api.expectExplained(c.query, c.want, c.fact); strings.Contains(all, "stranger") || strings.Contains(all, "password") && c.fact != "password" {
				t.Errorf("%s blames another client: %s", c.query, all)
			}
		}
		n.post("rules/add", `{"user": "away", "rule": {"deny": ["subscribe"], "topics": ["#"]}}`)
		n.api.expectExplained("client=away&topic=orders", explain.ReceiveDenied, "user away, rule 1")
		login("away", mqtttest.Resume(), mqtttest.Expiry(3600))
		time.Sleep(2 * time.Second)
		n.api.expectExplained("client=away", explain.QueueHeld, `"orders"`)
		expectOutput(t, n.d, `"good" is connected`, "explain", "--client=good")
		expectOutput(t, n.d, "No subscription matches", "explain", "--topic=unread")
	})
}
