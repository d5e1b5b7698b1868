package scenario_test

import (
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// TestAdvertisedListener: when a node stops, the clients of the listener that advertise-mqtt is
// about are told the address of another node. Those of other listeners could not use it.
func TestAdvertisedListener(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		dir := t.TempDir()
		cert, key := servertest.KeyPair(t, dir)
		c := newCluster(t, 2, "--mqtts-addr=127.0.0.1:8883", "--tls-cert="+cert, "--tls-key="+key)
		for _, m := range c.Machines() {
			m.Flags = []string{"--advertise-mqtt=" + m.Name + ".example.com:8883"}
		}
		nodes := startAll(c)
		plain, secure := nodes[0].Dial(packet.V5), dialOver(t, nodes[0], overTLS, 8883, packet.V5)
		plain.Connect(mqtttest.ID("plain"))
		secure.Connect(mqtttest.ID("secure"))
		done := make(chan struct{})
		go func() { must(c.Machine(0).Stop()); close(done) }()
		if got := mqtttest.Expect[*packet.Disconnect](secure); got.ServerReference != nodes[1].Config.AdvertiseMQTT {
			t.Errorf("over TLS: %+v, want the address %s", got, nodes[1].Config.AdvertiseMQTT)
		}
		if got := mqtttest.Expect[*packet.Disconnect](plain); got.ServerReference != "" {
			t.Errorf("without TLS: %+v, with an address that wants TLS", got)
		}
		<-done
	})
}
