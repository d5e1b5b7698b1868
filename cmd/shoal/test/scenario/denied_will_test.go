package scenario_test

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// TestBridgeWithDeniedWill: an ACL file allows a site's data, but not the default Will of its Mosquitto bridge. The data
// arrives, the Will does not, and the operator is told.
func TestBridgeWithDeniedWill(t *testing.T) {
	const state = "$SYS/broker/connection/site.up/state"
	worldtest.Run(t, func(t *testing.T) {
		dir := t.TempDir()
		servertest.WriteFiles(t, dir, map[string]string{"acl": "topic site/#\ntopic read $SYS/#\n"})
		p := startNode(t, "--acl-file="+filepath.Join(dir, "acl"), "--denied-will=drop")
		office, bridge := p.Dial(packet.V5), p.Dial(packet.V311)
		office.Connect(mqtttest.ID("office"))
		office.Subscribe("site/#", 0)
		office.Subscribe(state, 0)
		bridge.Connect(mqtttest.ID("site.up"), mqtttest.Resume(), func(p *packet.Connect) {
			p.Will = &packet.Will{Topic: state, Payload: []byte("0"), QoS: 1, Retain: true}
		})
		bridge.Publish("site/a", "1", 1)
		office.ExpectPublish("site/a", "1")
		time.Sleep(15 * time.Second)
		if lines := p.Log.With("WARN", "site.up", state, "without a Will"); len(lines) != 1 {
			t.Errorf("want one warning, got %q", lines)
		}
		for _, command := range []string{"health", "client show site.up"} {
			if out, _ := shoal(p, strings.Fields(command)...); !strings.Contains(out, state) || !strings.Contains(out, "its Will may not") {
				t.Errorf("shoal %s:\n%s", command, out)
			}
		}
		bridge.Publish(state, "1", 0) // as a real bridge does
		time.Sleep(15 * time.Second)
		if out, _ := shoal(p, "health"); !strings.Contains(out, "not authorized") || !strings.Contains(out, "was dropped too") {
			t.Errorf("a denied publish hides the Will:\n%s", out)
		}
		bridge.Close()
		time.Sleep(5 * time.Second)
		office.ExpectNothing()
	})
}
