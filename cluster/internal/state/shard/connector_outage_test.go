package shard

import (
	"testing"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// offlineBridge returns the owner of a bridge on # that has reported an outage.
func offlineBridge(f *spillFixture, rules ...*shoalpb.BridgeRule) scriptConn {
	f.do(&shoalpb.Command{Connector: &shoalpb.ConnectorCommand{Client: testConnector, Action: shoalpb.ConnectorCommand_ACTION_CREATE, Filters: []string{"#"}, Bridge: true}})
	conn := f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: testConnector, ExpiryS: neverExpires, Window: 1000}}).Open.Conn
	f.do(&shoalpb.Command{Connector: &shoalpb.ConnectorCommand{
		Client: testConnector, Conn: conn, Action: shoalpb.ConnectorCommand_ACTION_OUTAGE, Outage: &shoalpb.BridgeOutage{Rules: rules},
	}})
	return scriptConn{client: testConnector, conn: conn}
}

// TestOutageLeavesOutWhatItsRulesDrop: on both ways into the queue, and also after a restart.
func TestOutageLeavesOutWhatItsRulesDrop(t *testing.T) {
	f := &spillFixture{fixture: newFixture(t, New(testConfig())), rows: memRows{}}
	offlineBridge(f, &shoalpb.BridgeRule{Filter: "a/kept"}, &shoalpb.BridgeRule{Filter: "a/#", Prefix: "a/", KeptQos: 3}, &shoalpb.BridgeRule{Filter: "b", KeptQos: 1})
	f.restart()
	for m, isKept := range map[*shoalpb.Message]bool{
		{Topic: "a/kept"}: true, {Topic: "a/x", Qos: 2}: false, {Topic: "a/x", Retain: true}: true, {Topic: "a"}: true,
		{Topic: "b"}: false, {Topic: "b", Qos: 1}: true,
	} {
		before := f.m.Connectors(0)[0]
		f.do(&shoalpb.Command{Append: &shoalpb.Append{Message: m}})
		f.propose(&shoalpb.Proposal{Live: &shoalpb.Live{Client: testConnector, Message: m}})
		after, kept := f.m.Connectors(0)[0], uint64(2*boolToInt(isKept))
		if after.Session.Queued-before.Session.Queued != kept || after.State.LeftOut-before.State.LeftOut != 2-kept {
			t.Errorf("after %v: %v", m, after)
		}
	}
	f.restart()
}

// TestOfflineBridgePassesAKeptEntry: it can drop more later ones than there are Packet Identifiers.
func TestOfflineBridgePassesAKeptEntry(t *testing.T) {
	f := &spillFixture{fixture: newFixture(t, New(testConfig())), rows: memRows{}}
	c := offlineBridge(f)
	f.do(f.next("kept"))
	for round := range 67 {
		for range 1000 {
			f.do(f.next("stale"))
		}
		list, _ := f.rows.entries(t, f.m, c, 1, 1000, f.m.Clock())
		ack := &shoalpb.Ack{Client: c.client, Conn: c.conn}
		for _, d := range list {
			ack.Seqs = append(ack.Seqs, d.Seq)
		}
		if f.do(&shoalpb.Command{Ack: ack}); len(list) != 1000 {
			t.Fatalf("round %d has %d entries", round, len(list))
		}
	}
}
