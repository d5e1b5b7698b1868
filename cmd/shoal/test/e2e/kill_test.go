package e2e

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
)

// TestAcknowledgedSurvivesKills is the main promise, brief enough for make test. Three nodes die by kill -9 in turn, under
// load. Two go on serving, the last acknowledges nothing, and after a restart no message of QoS 1 or 2 is lost.
//
// The load alone would find an early acknowledgement only if a kill came between it and the commit. Without a
// majority that moment lasts.
func TestAcknowledgedSurvivesKills(t *testing.T) {
	r, c := chaosConfig(t, 0, 0), newCluster(t, 3, 1).serve()
	reader := newPerson(c.addrs(), 0, packet.Connect{ClientID: "reader", HasSessionExpiry: true, SessionExpiry: 3600})
	probes := packet.Subscription{Filter: "probe", QoS: packet.QoS2}
	eventually(t, "the reader's subscription", func() error {
		defer reader.leave()
		must(t, reader.online())
		return reader.subscribe(nil, probes)
	})
	l := startLoad(t, c, r.load())
	awaitAcked(l, 300)

	// The leader dies last, so that it can still write to its own log.
	last := c.leader("shard-1")
	others := slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return n == last })
	others[0].kill()
	awaitAcked(l, l.ackedNow()+300) // more than the windows of all publishers

	probe := func(qos packet.QoS) packet.Publish {
		return packet.Publish{Topic: []byte("probe"), QoS: qos}
	}
	writers := map[packet.QoS]*person{}
	for _, qos := range []packet.QoS{packet.QoS1, packet.QoS2} {
		writers[qos] = newPerson([]string{last.mqtt}, 0, packet.Connect{ClientID: fmt.Sprint("writer-", qos), HasSessionExpiry: true, SessionExpiry: 3600})
		must(t, writers[qos].publish(probe(packet.QoS1), nil))
	}
	others[1].kill()
	for qos, w := range writers {
		m := probe(qos)
		m.PacketID = w.next()
		w.conn.AutoAck = false
		w.conn.Send(&m) // if Send fails, there is no answer either
	}
	eventually(t, "the last node misses the majority", func() error {
		if last.ready() == nil {
			return errors.New("it is ready")
		}
		return nil
	})
	last.kill()
	for qos, w := range writers {
		if code, err := w.answer(w.id, nil); err == nil && !code.Failed() {
			t.Errorf("one node of three has acknowledged a message of QoS %d for a persistent session", qos)
		}
		w.offline()
	}

	c.serve()
	var over atomic.Bool
	defer over.Store(true)
	go reader.listen(&over, probes, func(*packet.Publish) {}, func() {}) // finish waits until all queues are empty
	l.finish()
	c.awaitEqual()
}
