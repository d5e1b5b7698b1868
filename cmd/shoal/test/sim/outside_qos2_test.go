package sim_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// exchange is a message of QoS 2 between two clients of its own, which stop after some of its steps.
type exchange struct {
	name     string
	version  packet.Version
	pub, sub *mqtttest.Client
	done     int    // steps
	id       uint16 // of the subscriber's copy
}

// The steps of an exchange, as the clients see them.
const (
	sendPublish = iota
	getPubrec
	sendPubrel
	getPubcomp
	getPublish
	sendPubrec
	getPubrel
	sendPubcomp
	allSteps
)

func (x *exchange) connect(s site, pubNode, subNode int) {
	x.pub, x.sub = s.Process(pubNode).Dial(x.version), s.Process(subNode).Dial(x.version)
	x.pub.Connect(mqtttest.ID("pub-"+x.name), persistent)
	x.sub.Connect(mqtttest.ID("sub-"+x.name), persistent)
}

func (x *exchange) publish(isRepeat bool) {
	x.pub.Write(&packet.Publish{Topic: []byte(x.name), Payload: []byte("first"), QoS: 2, PacketID: 1, Dup: isRepeat})
}

// advance takes the steps before end.
func (x *exchange) advance(end int) {
	for ; x.done < end; x.done++ {
		switch x.done {
		case sendPublish:
			x.publish(false)
		case getPubrec:
			x.pub.ExpectAck(packet.TypePubrec, 1, packet.CodeSuccess)
		case sendPubrel:
			x.pub.Write(&packet.Ack{Type: packet.TypePubrel, PacketID: 1})
		case getPubcomp:
			mqtttest.Expect[*packet.Ack](x.pub) // its code says whether an earlier PUBREL had arrived
		case getPublish:
			x.id = x.sub.ExpectPublish(x.name, "first").PacketID
		case sendPubrec:
			x.sub.Write(&packet.Ack{Type: packet.TypePubrec, PacketID: x.id})
		case getPubrel:
			x.sub.ExpectAck(packet.TypePubrel, x.id, packet.CodeSuccess)
		case sendPubcomp:
			x.sub.Write(&packet.Ack{Type: packet.TypePubcomp, PacketID: x.id})
		}
	}
}

// resume finishes the exchange on new connections, and publishes a second message with the same Packet Identifier.
func (x *exchange) resume(s site) {
	switch x.done {
	case getPubrec:
		x.publish(true)
	case getPubcomp:
		x.done = sendPubrel
	}
	x.advance(sendPubrec)
	if x.sub.AutoAck = true; x.done == sendPubrec {
		x.advance(getPubrel)
	}
	x.pub.Publish(x.name, "second", 2)
	got := s.arrivals(x.sub, 100*time.Millisecond)
	if len(got) > 1 && x.done <= getPubrel && got[0].PacketID == x.id { // until PUBREL, the client knows it as a repeat
		got = got[1:]
	}
	if len(got) != 1 || string(got[0].Payload) != "second" {
		s.t.Errorf("%s: %d messages arrive, want only the second one", x.name, len(got))
	}
}

// TestQoS2Steps: whatever dies between two steps of a message of QoS 2, it arrives once and in order when both
// clients resume elsewhere.
func TestQoS2Steps(t *testing.T) {
	onSite(t, 3, "--shards=2", func(s site) {
		for _, victims := range [][]int{{0}, {1}, {2}, {0, 1}, {0, 1, 2}} {
			// The last packet is still on its way, is being committed, or has been answered.
			ages := []time.Duration{50 * time.Millisecond, 3 * time.Millisecond, 0}
			var all []*exchange
			var lastSteps sync.WaitGroup
			death := time.Now().Add(5 * time.Second)
			for i := range allSteps * len(ages) {
				step, age := i/len(ages), ages[i%len(ages)]
				x := &exchange{name: fmt.Sprint(victims, step, age), version: []packet.Version{packet.V311, packet.V5}[(i+len(victims))%2]}
				all = append(all, x)
				x.connect(s, 0, 1)
				x.sub.Subscribe(x.name, 2)
				x.advance(step)
				lastSteps.Go(func() {
					time.Sleep(time.Until(death) - age)
					x.advance(step + 1)
				})
			}
			lastSteps.Wait()
			for _, i := range victims {
				s.Machine(i).Kill()
			}
			s.Start().AwaitLeaders()
			for _, x := range all {
				x.connect(s, 1, 2)
				x.resume(s)
			}
		}
	})
}
