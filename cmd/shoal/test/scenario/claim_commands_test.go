package scenario_test

import (
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// TestCommandsKnowClientsOfAnAbsentNode: such a client keeps its connection, so no command says that it has none. A kick fails
// until it can have its effect.
func TestCommandsKnowClientsOfAnAbsentNode(t *testing.T) {
	t.Run("persistent", func(t *testing.T) { commandsKnowClient(t, 60) })
	t.Run("clean", func(t *testing.T) { commandsKnowClient(t, 0) })
}

func commandsKnowClient(t *testing.T, expiry uint32) {
	runAbsence(t, func(t *testing.T, a *absence) {
		c := connectReader(a.away, packet.V5, mqtttest.ID("press"), mqtttest.Expiry(expiry))
		a.leave(nil)
		expectOutput(t, a.other, `"node": "n1"`, "session", "show", "press", "--output=json")
		expectOutput(t, a.other, "press", "client", "list")
		expectFailure(t, a.other, "ask node n1 to end a connection", "client", "kick", "press")
		a.comeBack()
		expectOutput(t, a.other, "", "client", "kick", "press")
		c.ExpectDisconnect(packet.CodeAdministrativeAction)
	})
}
