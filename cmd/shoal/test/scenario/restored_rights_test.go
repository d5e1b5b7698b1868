package scenario_test

import (
	"path/filepath"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// TestRestoredSleeperStopsNobody: a device with a wide filter sleeps through a restore. From the first message on, its queue
// takes what the rules of the new cluster allow, and nothing else.
func TestRestoredSleeperStopsNobody(t *testing.T) {
	const acl = "user backend\ntopic write #\nuser device\ntopic read commands/device\n"
	for name, c := range map[string]struct{ before, after, allowed string }{
		"the same rules": {acl, acl, "commands/device"},
		"more rights":    {acl, acl + "topic read commands/all\n", "commands/all"},
		"fewer rights":   {acl + "topic read commands/other\n", acl, "commands/device"},
	} {
		t.Run(name, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				file, device := filepath.Join(t.TempDir(), "backup"), append(persistent("device"), servertest.LoginAs("device"))
				p := startWithUsers(t, c.before, littleDisk)
				listenTo(p, "commands/#", 1, device...).Disconnect()
				expectOutput(t, p, "", "backup", file)
				p = startWithUsers(t, c.after, littleDisk)
				expectOutput(t, p, "", "restore", file)
				newGateway(p, packet.V311, "commands/other", servertest.LoginAs("backend")).expectAll(t, 5000)
				acked := newGateway(p, packet.V311, c.allowed, servertest.LoginAs("backend")).expectAll(t, 50)
				expectArrived(t, comeBack(p, device...), acked)
			})
		})
	}
}
