package broker

import (
	"testing"

	"github.com/shoalmq/shoal/broker/admission"
	shoalpb "github.com/shoalmq/shoal/proto"
)

func TestDeprecatedLimitsOfConfig(t *testing.T) {
	queue := &shoalpb.QueueLimits{}
	c := Config{MaxPacketBytes: 1, MaxInFlight: 2, ReceiveMaximum: 3, MaxKeepAlive: 4, MaxSessionExpiry: 5, MaxQueue: 6, MaxQueueBytes: 7, Queue: queue}
	c.Client.MaxInFlight = 8
	c.applyDeprecated()
	want := admission.Limits{MaxPacketBytes: 1, MaxInFlight: 8, ReceiveMaximum: 3, MaxKeepAlive: 4, MaxSessionExpiry: 5, MaxQueuedMessages: 6, MaxQueuedBytes: 7, Queue: queue}
	if c.Client != want {
		t.Errorf("limits %+v, want %+v", c.Client, want)
	}
}
