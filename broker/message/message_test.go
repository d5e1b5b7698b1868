//test:package serial

package message

import (
	"bytes"
	"math"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/shoalmq/shoal/broker/packet"
	shoalpb "github.com/shoalmq/shoal/proto"
)

var versions = []packet.Version{packet.V31, packet.V311, packet.V5}

// decode reads a PUBLISH as it came over a connection.
func decode(t interface{ Fatalf(string, ...any) }, wire []byte, v packet.Version) *packet.Publish {
	h, body, n, err := packet.Next(wire, len(wire))
	if err != nil || n != len(wire) {
		t.Fatalf("%x has a packet of %d bytes: %v", wire, n, err)
	}
	p := &packet.Publish{}
	if err := p.Decode(h, body, v); err != nil {
		t.Fatalf("%x: %v", wire, err)
	}
	return p
}

// publish draws a PUBLISH of a client.
func publish(t *rapid.T) *packet.Publish {
	p := &packet.Publish{
		Topic: []byte(rapid.SampledFrom([]string{"t", "a/b", "ü"}).Draw(t, "topic")), Payload: rapid.SliceOf(rapid.Byte()).Draw(t, "payload"),
		QoS: packet.QoS(rapid.IntRange(0, 2).Draw(t, "qos")), Retain: rapid.Bool().Draw(t, "retain"),
		HasExpiry: rapid.Bool().Draw(t, "expires"),
	}
	if p.QoS > 0 {
		p.PacketID = 7
	}
	if p.HasExpiry {
		p.MessageExpiry = rapid.Uint32().Draw(t, "expiry")
	}
	if rapid.Bool().Draw(t, "properties") {
		m := packet.MessageProperties{ContentType: "text", HasContentType: true, UserProperties: []packet.UserProperty{{Key: "a", Value: "1"}, {Key: "a", Value: "2"}}}
		p.Forward = m.AppendForward(nil)
	}
	return p
}

// TestFromPublisherToSubscriber: a subscriber gets what was published, whatever the versions of
// the two. Only MQTT 5 has properties. The message does not change when the publisher's
// connection uses its buffer again.
func TestFromPublisherToSubscriber(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		sent := publish(t)
		from, to := rapid.SampledFrom(versions).Draw(t, "from"), rapid.SampledFrom(versions).Draw(t, "to")
		retain := rapid.Bool().Draw(t, "retain for the subscriber")
		wire := sent.Append(nil, from)
		m := new(Slab).Own(decode(t, wire, from), string(sent.Topic), "ann")
		clear(wire)
		if m.Publisher != "ann" || m.Qos != uint32(sent.QoS) || m.Retain != sent.Retain {
			t.Fatalf("%+v became %v", sent, m)
		}
		f := NewFanout(m)
		defer f.Free()
		got := decode(t, f.Encode(to, retain, nil, nil), to)
		if !bytes.Equal(got.Topic, sent.Topic) || !bytes.Equal(got.Payload, sent.Payload) || got.QoS != 0 || got.Retain != retain {
			t.Fatalf("%+v became %+v", sent, got)
		}
		want := &packet.Publish{}
		if from == packet.V5 && to == packet.V5 {
			want = sent
		}
		if want.HasExpiry { // 0 would mean that the message has expired, and such a message is not sent
			want.MessageExpiry = max(want.MessageExpiry, 1)
		}
		if !bytes.Equal(got.Forward, want.Forward) || got.HasExpiry != want.HasExpiry || got.MessageExpiry != want.MessageExpiry {
			t.Fatalf("from %v to %v: %+v became %+v", from, to, sent, got)
		}
	})
}

// TestFanout: subscribers share encodings, and each gets its own RETAIN, version and
// Subscription Identifiers, also when the Fanout was used for another message before.
func TestFanout(t *testing.T) {
	large := strings.Repeat("x", maxPooledBytes)
	for _, payload := range []string{"first", large, "", "last"} {
		m := &shoalpb.Message{Topic: "t", Payload: []byte(payload)}
		f := NewFanout(m)
		for range 2 {
			for _, v := range versions {
				for _, retain := range []bool{false, true} {
					for _, ids := range [][]uint32{nil, {1}, {2, 268435455}} {
						want := packet.Publish{Topic: []byte("t"), Payload: m.Payload, Retain: retain, SubscriptionIDs: ids}
						if v != packet.V5 {
							want.SubscriptionIDs = nil
						}
						if got := f.Encode(v, retain, ids, nil); !bytes.Equal(got, want.Append(nil, v)) {
							t.Fatalf("%.9q for %v, %t, %v: %.40x", payload, v, retain, ids, got)
						}
					}
				}
			}
		}
		f.Free()
	}
	f := NewFanout(&shoalpb.Message{Topic: strings.Repeat("t", packet.MaxStringBytes+1)})
	defer f.Free()
	if got := f.Encode(packet.V311, false, nil, nil); len(got) != 0 {
		t.Errorf("a topic that is too long was written in %d bytes", len(got))
	}
}

// TestExpirySeconds: a message that is still valid never tells its subscriber that it has
// expired.
func TestExpirySeconds(t *testing.T) {
	for left, want := range map[time.Duration]uint32{
		-time.Second: 1, 0: 1, 1: 1, time.Second: 1, time.Second + 1: 2, 90 * time.Second: 90, math.MaxUint32 * time.Second: math.MaxUint32,
	} {
		if got := ExpirySeconds(left); got != want {
			t.Errorf("%v is %d s, want %d", left, got, want)
		}
	}
	for _, seconds := range []uint32{0, 1, 3600, math.MaxUint32} {
		if ms := *ExpiryMillis(seconds); ms != uint64(seconds)*1000 {
			t.Errorf("%d s are %d ms", seconds, ms)
		}
	}
}

// TestClone: a copy has everything that subscribers get, and shares no memory with a
// buffer that is used again.
func TestClone(t *testing.T) {
	left := uint64(7)
	m := &shoalpb.Message{Topic: "t", Payload: []byte("payload"), Properties: []byte("properties"), Qos: 1, Retain: true, Publisher: "p", ExpiryMs: &left, Payer: 3}
	c := shoalpb.Clone(m)
	if !proto.Equal(c, m) {
		t.Errorf("%v became %v", m, c)
	}
	clear(m.Payload)
	clear(m.Properties)
	if got := string(c.Payload) + string(c.Properties); strings.Contains(got, "\x00") {
		t.Errorf("the copy changed to %q", got)
	}
}
