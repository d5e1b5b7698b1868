//test:package serial

package delivery

import (
	"reflect"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/broker/internal/payloads"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestLargePayloadWaitsOnce: wherever a large message waits, all Senders share its payload, although each was given a
// copy. The payload is released however the wait ends. The events are those of TestScripts.
func TestLargePayloadWaitsOnce(t *testing.T) {
	const size = 64 << 10
	for name, c := range map[string]struct{ begin, end string }{
		"queued":           {"connect window=1; offer a qos=1; offer b qos=1 LARGE", "puback 1"},
		"dropped":          {"connect window=1 queue=1 policy=drop_oldest; offer a qos=1; offer b qos=1 LARGE", "offer c qos=1"},
		"expired":          {"connect window=1; offer a qos=1; offer b qos=1 expiry=1s LARGE", "sleep 2s; puback 1"},
		"delayed":          {"connect window=1; offer a qos=1; offer b qos=1; offer c LARGE", "puback 1"},
		"shared, QoS 1":    {"connect; offer a qos=1 share=s LARGE", "puback 1"},
		"shared, QoS 2":    {"connect; offer a qos=2 share=s LARGE", "pubrec 1"},
		"withdrawn":        {"connect window=1; offer a qos=1; offer b qos=1 share=s LARGE", "leave s"},
		"entry":            {"connect durable window=1; entry a seq=1 qos=1; entry b seq=2 qos=1 LARGE; entry b seq=2 qos=1 LARGE", "puback 1"},
		"before SUBACK":    {"connect durable; set subscribing; entry a seq=1 qos=1 retain LARGE", "suback"},
		"entry of QoS 0":   {"connect durable; set gated; entry a seq=1 retain LARGE", "clear gated; resume"},
		"postponed":        {"connect durable output=100000; set stalled; entry x size=20000; entry x size=30000; entry x size=30000; entry a retain ordered LARGE", "written"},
		"page":             {"connect; subscribe a; suback; probed a; set gated; page a=1 LARGE", "clear gated; resume"},
		"page, cancelled":  {"connect; subscribe a; suback; probed a; set gated; page a=1 LARGE", "unsubscribe a"},
		"page, then queue": {"connect window=1; offer x qos=1; subscribe a qos=1; suback; probed a; page a=1 LARGE", "puback 1"},
	} {
		t.Run(name, func(t *testing.T) {
			var counted atomic.Int64
			table := payloads.NewTable(&counted)
			play := func(p *player, events string) {
				for event := range strings.SplitSeq(strings.ReplaceAll(events, "LARGE", "size=65000"), "; ") {
					if _, err := p.step(event); err != nil {
						t.Fatalf("%s: %v", event, err)
					}
					p.env.Payloads = table
				}
			}
			players := []*player{{}, {}}
			for _, p := range players {
				play(p, c.begin)
			}
			for _, p := range players {
				queue, sends := p.sender.Bytes()
				ofQueue, ofSends := p.sender.Portions()
				if all := int(counted.Load()); all < 65000 || all > size || queue+sends > size/10 || ofQueue+ofSends != all/2 {
					t.Fatalf("the table has %d bytes; a Sender has %d of these, and %d of its own", counted.Load(), ofQueue+ofSends, queue+sends)
				}
			}
			play(players[0], c.end)
			if play(players[1], "close"); counted.Load() != 0 {
				t.Errorf("%d bytes are left", counted.Load())
			}
		})
	}
}

// TestSharedPayloadKeepsMessage: a new field of messages must not get lost when they are large.
func TestSharedPayloadKeepsMessage(t *testing.T) {
	ms := uint64(1)
	m := &shoalpb.Message{
		Topic: "t", Payload: make([]byte, payloads.LargeBytes), Properties: []byte{1}, Qos: 1, Retain: true, ExpiryMs: &ms, Publisher: "p",
		User: "u", Payer: 1, PublishedUs: 2, ReceivedUs: 3, History: &shoalpb.HistoryOrigin{Name: "h"},
	}
	for field, v := range reflect.ValueOf(m).Elem().Fields() {
		if field.IsExported() && v.IsZero() {
			t.Errorf("this test does not set %s", field.Name)
		}
	}
	if !proto.Equal(withSharedPayload(m, payloads.NewTable(new(atomic.Int64)).NewHolder().Hold(m.Payload)), m) {
		t.Error("the message has changed")
	}
}
