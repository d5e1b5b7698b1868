package scenario_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// wideFilter is a cluster in which the offline user ann has plant/#, and may read plant/a.
type wideFilter struct {
	k     *credentials
	nodes []*usersNode
	plc   *mqtttest.Client
}

const wideFilterRules = "default: deny\nrules:\n- {users: ann, allow: subscribe, topics: [%s]}\n- {users: plc, allow: publish, topics: ['#']}\n"

func startWideFilter(t *testing.T, config string) *wideFilter {
	w := &wideFilter{k: newCredentials(t)}
	w.load(t, "plant/a")
	w.nodes = w.k.start(3, "acl-rules: DIR/rules.yaml\nauthentication: [{cluster: {}}]\n"+config)
	for _, name := range []string{"ann", "plc", "retired"} {
		w.k.add(w.nodes[0], name)
	}
	app := w.connect("ann", mqtttest.Expiry(3600))
	app.Subscribe("plant/#", packet.QoS1)
	app.Disconnect()
	w.plc = w.connect("plc")
	return w
}

func (w *wideFilter) load(t *testing.T, topics string) {
	servertest.WriteFiles(t, w.k.dir, map[string]string{"rules.yaml": fmt.Sprintf(wideFilterRules, topics)})
	if w.nodes != nil {
		time.Sleep(15 * time.Second)
	}
}

func (w *wideFilter) connect(user string, options ...mqtttest.Option) *mqtttest.Client {
	return w.k.expect(packet.CodeSuccess, w.nodes[1], mainEntrance, "cluster", user, user, options...)
}

func (w *wideFilter) publish(topic string, count int) {
	for sent := 0; sent < count; sent += 10 {
		for range 10 {
			w.plc.Write(&packet.Publish{Topic: []byte(topic), QoS: 1, PacketID: w.plc.NextID()})
		}
		for range 10 {
			mqtttest.Expect[*packet.Ack](w.plc)
		}
	}
}

// expect lets ann return, and counts its messages by topic.
func (w *wideFilter) expect(t *testing.T, want map[string]int) {
	t.Helper()
	app, got := w.connect("ann", mqtttest.Resume(), mqtttest.Expiry(3600)), map[string]int{}
	app.AutoAck = true
	for p, err := app.Receive(5 * time.Second); err == nil; p, err = app.Receive(5 * time.Second) {
		got[string(p.(*packet.Publish).Topic)]++
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("the client gets %v, want %v", got, want)
	}
}

// TestNewRuleHoldsForLongQueue: a queue with a tail stores no denied message, so it must know of a rule when the command returns.
func TestNewRuleHoldsForLongQueue(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		const long = 40_000
		w := startWideFilter(t, "")
		w.publish("plant/a", long)
		time.Sleep(2 * time.Second)
		w.load(t, "other") // what comes while the client may read nothing is kept
		w.publish("plant/a", 100)
		w.load(t, "plant/a")
		w.nodes[2].says("rule add --user ann allow subscribe plant/b")
		w.publish("plant/b", 200)
		w.load(t, "plant/a, plant/c")
		w.publish("plant/c", 100)
		w.expect(t, map[string]int{"plant/a": long + 100, "plant/b": 200, "plant/c": 100})
	})
}

// TestChangesLetNoDeniedMessagePushOut: whoever a change concerns, also the client itself.
func TestChangesLetNoDeniedMessagePushOut(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		w := startWideFilter(t, "max-queued-messages: 100")
		w.publish("plant/a", 20)
		for _, change := range []string{
			"rule add --user retired allow subscribe plant/other", "user remove retired", "rule add allow publish news",
			"rule add --user ann allow subscribe plant/b", "",
		} {
			if change == "" {
				w.load(t, "plant/a, plant/c")
			} else {
				w.nodes[0].says(change)
			}
			w.publish("plant/other", 150)
			time.Sleep(3 * time.Second)
			w.publish("plant/other", 150)
		}
		w.publish("plant/b", 30)
		w.expect(t, map[string]int{"plant/a": 20, "plant/b": 30})
	})
}
