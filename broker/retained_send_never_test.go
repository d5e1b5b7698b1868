package broker_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/brokertest"
)

// TestRetainedSendPassesWhatTheClientNeverGets: somebody publishes again and again to a topic that a client may not read, or
// messages that are too large for it. The client still gets its retained messages of the topics behind that one.
func TestRetainedSendPassesWhatTheClientNeverGets(t *testing.T) {
	t.Parallel()
	for _, test := range []struct{ name, topic, payload string }{
		{"too large", "t/000", strings.Repeat("x", 500)},
		{"not authorized", "t/-", "x"},
	} {
		t.Run(test.name, func(t *testing.T) {
			n, r := ruled(t)
			r.deny("", "", "t/-")
			n.cluster.SetRetained(retained(test.topic, test.payload, 0))
			for i := range 5 {
				n.cluster.SetRetained(retained(fmt.Sprintf("t/1%02d", i), "old", 0))
			}
			sub, pub := n.connect(packet.V5, "s", func(p *packet.Connect) { p.MaximumPacketSize = 200 }), n.connect(packet.V5, "p")
			n.cluster.Hold(brokertest.Retained)
			sub.Subscribe("t/+", 0)
			pages := 0
			for ; pages < 20 && n.cluster.Held(brokertest.Retained) > 0; pages++ {
				n.retain(pub, test.topic, test.payload, 0) // while the page is on its way
				n.cluster.ReleaseOne(brokertest.Retained, 0)
			}
			if pages > 3 {
				t.Errorf("the same page was read %d times, and the client has nothing yet", pages)
			}
		})
	}
}
