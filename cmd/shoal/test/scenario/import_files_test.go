package scenario_test

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/clitest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/nodecmd"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// TestImportNamesItsColumns uses a file in /dev/shm, where there is one: its secrets are written beside it.
func TestImportNamesItsColumns(t *testing.T) {
	dir, err := os.MkdirTemp("/dev/shm", "shoal-import")
	if err != nil {
		dir = t.TempDir()
	}
	defer os.RemoveAll(dir)
	worldtest.Run(t, func(t *testing.T) {
		n := startUsersNode(t, t.TempDir(), "")
		servertest.WriteFiles(t, dir, map[string]string{"fleet.csv": "Role;Device\npumps;p1\n"})
		out, err := clitest.Run(n.d.Context(), nodecmd.User(), nil, "import", dir+"/fleet.csv", fmt.Sprint("--http-addr=127.0.0.1:", servertest.HTTPPort))
		if err != nil || !strings.Contains(out, `columns: "Role" as groups, "Device" as user`) {
			t.Error(out, err)
		}
		if _, err := os.Stat(dir + "/fleet.secrets.csv"); err != nil {
			t.Error(err)
		}
	})
}

// TestVerneMQRulesAfterTheManualsStep: the lines before the first user hold for all clients, and the others do not.
func TestVerneMQRulesAfterTheManualsStep(t *testing.T) {
	skipIfShort(t)
	page, err := os.ReadFile("../../../../docs/reference/migration.md")
	step := regexp.MustCompile(`awk '(.*)' vmq.acl`).FindSubmatch(page)
	if step == nil {
		t.Fatal("the manual lacks the step", err)
	}
	awk := exec.Command("awk", string(step[1]))
	awk.Stdin = strings.NewReader("# every user\r\ntopic read news\r\ntopic chat/#\r\n\r\nuser ann\r\ntopic ann/#\r\npattern write own/%u\r\n")
	converted, err := awk.Output()
	if err != nil {
		t.Fatal(err)
	}
	worldtest.Run(t, func(t *testing.T) {
		dir := t.TempDir()
		servertest.WriteFiles(t, dir, map[string]string{"acl": string(converted)})
		n := startUsersNode(t, dir, "acl-file: "+dir+"/acl\n")
		for user, allowed := range map[string]string{"ann": "chat/1 ann/1", "bob": "chat/1 own/bob"} {
			c := n.login(packet.CodeSuccess, user, n.post("users", `{"name": "`+user+`"}`), user)
			for _, topic := range []string{"news", "chat/1", "ann/1", "own/bob"} {
				c.Write(&packet.Publish{Topic: []byte(topic), QoS: 1, PacketID: c.NextID()})
				if code := mqtttest.Expect[*packet.Ack](c).Code; code.Failed() == strings.Contains(allowed, topic) {
					t.Errorf("%s publishes to %s: %v", user, topic, code)
				}
			}
			expectOutput(t, n.d, "yes", "rule", "check", user, "subscribe", "news")
		}
	})
}
