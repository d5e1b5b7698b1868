package scenario_test

import (
	"errors"
	"io"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// TestTemporaryRefusalHasNoConnack: MQTT.js never tries again after a CONNACK with an error, so by default only a lasting
// refusal gets one.
func TestTemporaryRefusalHasNoConnack(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := servertest.NewCluster(t, servertest.Options{
			Founders: 1, Flags: []string{"--shards=1"}, Without: []string{"temporary-refusal", "allow-anonymous"},
			Config: "authentication: [{http: {url: 'http://" + backEndHost.Addr(80) + "/login'}}]",
		}).Start().Process(0)
		hello := packet.Connect{ClientID: "c", CleanStart: true}
		servertest.LoginAs("ann")(&hello)
		if ack, err := p.Dial(packet.V311).Conn.Connect(hello, mqtttest.Timeout); !errors.Is(err, io.EOF) {
			t.Errorf("while the login service is down: %v, %v", ack, err)
		}
	})
}
