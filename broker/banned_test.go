package broker_test

import (
	"net/netip"
	"testing"

	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// TestOperatorBan: a ban disconnects the clients to which it applies, and refuses them when they come
// back. Others notice nothing.
func TestOperatorBan(t *testing.T) {
	n := start(t)
	banned, old, other := n.connect(packet.V5, "banned"), n.connect(packet.V311, "old"), n.connect(packet.V5, "other")
	n.broker.SetOperatorBans([]admission.OperatorBan{{Client: "banned"}, {Client: "old"}})
	banned.ExpectDisconnect(packet.CodeAdministrativeAction)
	old.ExpectClosed()
	if ack := n.dial(packet.V5).TryConnect(mqtttest.ID("banned")); ack.Code != packet.CodeBanned {
		t.Errorf("the banned client gets %v", ack.Code)
	}
	if ack := n.dial(packet.V311).TryConnect(mqtttest.ID("old")); ack.Code != packet.CodeNotAuthorized {
		t.Errorf("the banned client with MQTT 3.1.1 gets %v", ack.Code)
	}
	await(t, "only the other client", func() bool {
		h := n.broker.Heaviest(9)
		return len(h) == 1 && h[0].Client == "other"
	})
	other.Ping()
	n.broker.SetOperatorBans([]admission.OperatorBan{{Network: netip.MustParsePrefix("127.0.0.0/8")}})
	other.ExpectDisconnect(packet.CodeAdministrativeAction)
	n.broker.SetOperatorBans(nil)
	n.connect(packet.V5, "banned")
}
