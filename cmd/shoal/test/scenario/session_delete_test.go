package scenario_test

import (
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// TestDeleteBesideAnEagerClient: a client that reconnects without a pause is disconnected once, and then has a new session.
func TestDeleteBesideAnEagerClient(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := newCluster(t, 3).Start().Process(0)
		connect := func() (*mqtttest.Client, *packet.Connack) {
			c := p.Dial(packet.V5)
			return c, c.Connect(mqtttest.ID("eager"), mqtttest.Resume(), mqtttest.Expiry(1000), mqtttest.KeepAlive(0))
		}
		c, _ := connect()
		c.Subscribe("t", 1)
		deleted := followInBackground(p, []string{"session", "delete", "eager"})
		c.ExpectDisconnect(packet.CodeAdministrativeAction)
		c, answer := connect()
		if out, err := deleted(); err != nil || answer.SessionPresent {
			t.Fatalf("%s %v; the session is present: %t", out, err, answer.SessionPresent)
		}
		time.Sleep(time.Second)
		c.ExpectNothing()
		if s := sessionDetails(p, "eager"); s.Subscriptions != 0 || s.Connection == nil {
			t.Errorf("%+v", s)
		}
	})
}
