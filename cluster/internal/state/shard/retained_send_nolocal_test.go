package shard

import (
	"testing"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestRetainedSendNoLocal: a client's own message reaches it through another subscription. It is not the retained message of
// the one with No Local, for which a retained send runs ([MQTT-3.3.1-12]).
func TestRetainedSendNoLocal(t *testing.T) {
	f := newFixture(t, New(testConfig()))
	conn := f.open("s")
	f.subscribe("s", conn, "a", 1)
	f.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{
		Client: "s", Conn: conn, Subscriptions: []*shoalpb.Subscription{{Filter: "#", Qos: 1, NoLocal: true}}, Replay: []uint32{AllRegisters},
	}})
	v := &valueFixture{fixture: f, conn: conn}
	v.live("a", "own", "s")
	v.expect("own")
	v.page(f.index, AllRegisters, 0, value("a", "new", "q"))
	v.expect("own new*")
}
