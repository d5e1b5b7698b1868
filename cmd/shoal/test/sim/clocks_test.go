package sim

import (
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// resumes connects a client whose session expires after an hour, and reports whether it had one.
func (s scene) resumes(client string) bool {
	hello := &packet.Connect{Version: packet.V5, ClientID: client, HasSessionExpiry: true, SessionExpiry: 3600}
	c := s.connect(s.running, pick(s.r, s.ready()...), mqttPort, hello, time.Minute)
	if c == nil {
		s.t.Fatalf("%s cannot connect", client)
	}
	defer c.Disconnect()
	return c.Connack.SessionPresent
}

// TestClockIsSetWithoutMajority: all clocks are set a day ahead while no group has a leader that could note it. Then all
// machines lose power. One node has seen the step, so a session with an hour's expiry stays.
func TestClockIsSetWithoutMajority(t *testing.T) {
	scenario(t, usual(3, 1), func(s scene) {
		all := s.machines()
		s.resumes("device")
		time.Sleep(2 * time.Second) // until the shard knows that the device has left
		s.kill(all[1:]...)
		time.Sleep(5 * time.Second)
		s.setClocks(24*time.Hour, all...)
		time.Sleep(2 * time.Second)
		s.powerOff(all...)
		for _, m := range all {
			s.start(m)
		}
		if s.awaitHealed() && !s.resumes("device") {
			s.Violate(servertest.SessionKept, "device", "the session is gone after the restart")
		}
	})
}
