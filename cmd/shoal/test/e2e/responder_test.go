package e2e

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// pahoResponder answers requests from its callback, and ends when all answers are acknowledged. It takes a port, a protocol
// level and the number of requests.
const pahoResponder = `
import os, sys, time, paho.mqtt.client as mqtt
api = [mqtt.CallbackAPIVersion.VERSION2] if hasattr(mqtt, "CallbackAPIVersion") else []
port, level, total = map(int, sys.argv[1:])
c = mqtt.Client(*api, client_id="responder", protocol=level)
asked = answered = behind = 0
def end(code, text):
    print(text, flush=True)
    os._exit(code)
def on_message(c, _, m):
    global asked, behind
    time.sleep(0.005)
    c.publish("answers", m.payload, 1)
    asked += 1
    behind = max(behind, asked - answered)
def on_publish(*_):
    global answered
    answered += 1
    if answered == total:
        end(0, f"at most {behind} answers were unacknowledged")
c.on_connect = lambda *_: c.subscribe("requests", 1)
c.on_disconnect = lambda *_: end(1, f"connection lost after {asked} requests and {answered} answers")
c.on_message, c.on_publish = on_message, on_publish
c.connect("127.0.0.1", port, keepalive=5)
c.loop_forever()`

// TestPahoAnswersFromItsCallback: Paho for Python answers all requests of a burst on one connection.
// TestRepliesKeepPace in package server has the timing.
//
//test:long
func TestPahoAnswersFromItsCallback(t *testing.T) {
	skipIfShort(t)
	needPython(t)
	const total = 3000
	for _, level := range []string{"4", "5"} {
		t.Run("level "+level, func(t *testing.T) {
			c := newCluster(t, 3, 2).serve()
			store := mqtttest.DialTest(t, c.nodes[2].mqtt, packet.V5)
			store.Connect(mqtttest.ID("store"), mqtttest.Expiry(3600))
			store.Subscribe("answers", 1)
			_, port, _ := strings.Cut(c.nodes[0].mqtt, ":")
			var out strings.Builder
			responder := exec.CommandContext(t.Context(), python, "-c", pahoResponder, port, level, fmt.Sprint(total))
			responder.Stdout, responder.Stderr = &out, &out
			must(t, responder.Start())
			eventually(t, "the responder's subscription", func() error {
				if _, list, err := c.nodes[0].ask("/api/v1/subscriptions?client=responder"); !strings.Contains(list, "requests") {
					return fmt.Errorf("%s (%v)", list, err)
				}
				return nil
			})
			asker := newPerson(c.addrs(), 0, packet.Connect{ClientID: "asker", CleanStart: true})
			must(t, asker.online())
			must(t, asker.publishMany(total, 100, func(i int) packet.Publish {
				return packet.Publish{Topic: []byte("requests"), Payload: fmt.Append(nil, i), QoS: 1}
			}))
			if err := responder.Wait(); err != nil {
				t.Fatalf("%v: %s", err, &out)
			}
			t.Log(out.String())
			store.AutoAck = true
			for i := range total {
				store.ExpectPublish("answers", fmt.Sprint(i))
			}
		})
	}
}
