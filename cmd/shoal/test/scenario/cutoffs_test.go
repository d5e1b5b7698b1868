package scenario_test

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

func TestChangesNameTheSessionsCutOff(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		f := startFactory(t, 3, "--shards=2")
		f.subscribeAndLeave("app", "line/#", 1)
		publishNumbered(f.connect("sensor"), "line/sensor/t", 100, 1)
		const app = ` 1 persistent session: "app-1" (user "app", subscription "line/#", 100 queued)`
		const wholly, partly = "change cuts off" + app, "partly cuts off" + app
		for _, step := range [][2]string{
			{firstRule, wholly},
			{"rule add --group line allow publish other", ""},
			{"rule default allow", ""},
			{"rule default deny", wholly},
			{"rule add --group apps allow subscribe line/a/#", ""},
			{"rule add --group apps allow subscribe line/b/#", ""},
			{"rule add --user app deny subscribe other/#", ""},
			{"rule add --user app deny subscribe +/+/secret", partly},
			{"rule remove --group apps 2", partly},
			{"user set app --group line", wholly},
			{"user set app --group apps", ""},
			{"client forget app-1", ""}, // as for a session from an older release
			{"user import --replace " + tempFile(t, "username,password,groups\napp,a-long-password,line\n"), wholly},
		} {
			if out := f.run(step[0]); !strings.Contains(out, step[1]) || step[1] == "" && strings.Contains(out, "persistent session") {
				t.Errorf("%s prints\n%swant %q", step[0], out, step[1])
			}
		}
	})
}

func TestReloadedFileLogsTheSessionsCutOff(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		const others = "user other\ntopic line/#\n"
		rules := tempFile(t, others+"user app\ntopic read line/#\n")
		p := startNode(t, passwordFlag(t, "app", "other"), "--acl-file="+rules)
		for _, user := range []string{"app", "other"} {
			c := p.Dial(packet.V311)
			c.Connect(servertest.LoginAs(user), mqtttest.ID(user+"-1"), mqtttest.Resume())
			c.Subscribe("line/#", 1)
			c.Disconnect()
		}
		must(os.WriteFile(rules, []byte(others), 0o600))
		p.Reload()
		time.Sleep(10 * time.Second)
		if log := p.Log.String(); strings.Count(log, `cuts off 1 persistent session: \"app-1\"`) != 1 {
			t.Errorf("want one warning for app-1:\n%s", log)
		}
	})
}
