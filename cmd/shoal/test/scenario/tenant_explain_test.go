package scenario_test

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/explain"
)

// explains checks the whole text of an explanation. A text after "!" must be absent.
func (d *described) explains(query string, texts ...string) string {
	d.t.Helper()
	var x explain.Explanation
	d.ask(200, "GET", "/api/v1/explain?"+query, "", &x)
	all := x.Verdict + "\n" + x.Todo + "\n"
	for _, s := range x.Steps {
		all += s.Text + "\n"
	}
	for _, want := range texts {
		if text, isAbsent := strings.CutPrefix(want, "!"); strings.Contains(all, text) == isAbsent {
			d.t.Errorf("explain?%s: want %q in:\n%s", query, want, all)
		}
	}
	return x.Verdict + " " + x.Todo
}

func TestExplainKnowsNoEarlierTenant(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		n := startUsersNode(t, t.TempDir(), "")
		n.says("tenant add acme")
		login := n.addToTenant("old", "acme")
		login(packet.CodeSuccess, "app-old", mqtttest.Expiry(3600)).Subscribe("devices/#", packet.QoS1)
		for range 3 {
			plc := login(packet.CodeSuccess, "plc")
			plc.Publish("state", "old", packet.QoS1)
			plc.Disconnect()
			time.Sleep(time.Second)
		}
		n.api.explains("tenant=acme&client=app&topic=devices/a", `you mean "app-old"`)
		n.api.explains("tenant=acme&client=plc", "3 times")
		n.says("tenant remove acme --force")
		time.Sleep(time.Second)
		n.says("tenant add acme")
		n.api.explains("tenant=acme&client=app&topic=devices/a", "!app-old")
		n.api.explains("tenant=acme&topic=state", `No client has published to "state" since the tenant was added`)
		n.says("client ended plc --tenant acme", "!old")

		n.addToTenant("new", "acme")(packet.CodeSuccess, "plc").Disconnect()
		time.Sleep(time.Second)
		n.api.explains("tenant=acme&client=plc", "Its last connection ended", "!times since")
		n.says("client ended plc --tenant acme", " plc ", " 1 ", "!$tenant")
	})
}

func TestExplainSuggestsCommandsForTheTenant(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		n := startNeighbours(t)
		n.operator.ask(200, "POST", "/api/v1/bans?tenant=acme", `{"client": "dup"}`, nil)
		time.Sleep(time.Second)
		for query, c := range map[string]struct{ command, instead string }{
			"client=dup":        {"`shoal ban remove --tenant acme --client dup`", "\nAsk the operator.\n"},
			"client=nobody":     {"`shoal client list --tenant acme --all`", "case differ. Check that the device runs"},
			"topic=a.%20b%60/c": {"`shoal trace --tenant acme --topic 'a. b`/c'`", "which topic it uses. For more, ask the operator.\n"},
		} {
			n.operator.explains("tenant=acme&"+query, c.command)
			n.acme.explains(query, c.instead, "!shoal ")
		}
		n.operator.ask(200, "POST", "/api/v1/bans", `{"user": "mine-user"}`, nil)
		time.Sleep(time.Second)
		n.operator.explains("tenant=acme&client=app", "`shoal ban remove --user mine-user`")
	})
}

func TestExplainTellsATenantNoPath(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		rules := tempFile(t, "pattern deny secret/#\npattern readwrite #\n")
		n := startUsersNode(t, t.TempDir(), "acl-file: "+rules+"\n")
		n.says("tenant add acme")
		app := n.addToTenant("app", "acme")(packet.CodeSuccess, "app")
		app.Subscribe("#", packet.QoS1)
		retainJSON(app, "secret/x", "1")
		for _, query := range []string{"client=app", "client=app&topic=secret/x"} {
			n.api.explains("tenant=acme&"+query, "rule "+filepath.Base(rules)+":1", "!"+filepath.Dir(rules))
		}
	})
}

func TestExplainTellsNothingOfAStranger(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		n := startUsersNode(t, t.TempDir(), "")
		n.says("tenant add acme")
		n.says("tenant add beta")
		n.addToTenant("u9", "acme")(packet.CodeSuccess, "c9", mqtttest.Expiry(3600)).Disconnect()
		time.Sleep(time.Second)
		const query = "tenant=acme&client=c9"
		n.says("user disable u9")
		n.api.explains(query, "disabled")
		n.says("user remove u9")
		want := n.api.explains(query, `there is no user "u9"`)
		for _, line := range []string{
			"user add u9 --tenant beta", "user set u9 --client-id fixed", "user disable u9", "user remove u9",
			"user add u9", "user disable u9", "ban add --user u9",
		} {
			n.says(line)
			if got := n.api.explains(query); got != want {
				t.Errorf("after %s: %s\nwant %s", line, got, want)
			}
		}
	})
}

func TestExplainOfATenantAllowsForTheOperator(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		n := startUsersNode(t, t.TempDir(), "")
		n.says("tenant add acme")
		worker := n.addToTenant("worker", "acme")(packet.CodeSuccess, "worker", mqtttest.Expiry(3600))
		worker.Subscribe("$share/g/jobs", packet.QoS1)
		worker.Disconnect()
		secret := n.post("users", `{"name": "oprt"}`)
		taker := n.login(packet.CodeSuccess, "oprt", secret, "oprt-taker")
		taker.Subscribe("$share/acme:g/acme/jobs", packet.QoS1)
		time.Sleep(5 * time.Second)
		n.login(packet.CodeSuccess, "oprt", secret, "oprt-source").Publish("acme/jobs", "1", packet.QoS1)
		taker.ExpectPublish("acme/jobs", "1")
		n.api.explains("tenant=acme&client=worker&topic=jobs",
			`shares the subscription "$share/g/jobs" with a client of the operator`, "by the operator or the server", "!probably got it", "!oprt")
		n.refuses("", "explain --tenant acme --connector archive", "leave out --tenant")
	})
}
