package e2e

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/mqtttest"
	"github.com/shoalmq/shoal/broker/packet"
)

// TestSubackThenPublishElsewhere: what is published on any node after SUBACK
// on another arrives.
func TestSubackThenPublishElsewhere(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := newCluster(t, 3, 6).serve()
	rounds := subackRounds{t: t, nodes: c.addrs()}
	begin := time.Now()
	rounds.run(2000)
	t.Logf("2000 rounds without faults in %v", time.Since(begin).Round(time.Millisecond))
}

// TestSubackThenPublishElsewhereWithKills: also while nodes die.
//
//test:long
func TestSubackThenPublishElsewhereWithKills(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	rng := rand.New(rand.NewPCG(chaosConfig(t, 0, 0).seed, 5))
	c := newCluster(t, 3, 6).serve()
	rounds := subackRounds{t: t, nodes: c.addrs(), pace: 50 * time.Millisecond}
	var done atomic.Bool
	var running sync.WaitGroup
	running.Go(func() {
		rounds.run(600)
		done.Store(true)
	})
	kills := 0
	for ; !done.Load(); kills++ {
		c.killOne(rng)
		c.awaitReady()
	}
	running.Wait()
	t.Logf("600 rounds with %d kills; %d without a verdict", kills, rounds.void.Load())
	if kills == 0 {
		t.Error("no node was killed")
	}
}

// subackRounds runs rounds of SUBACK here, PUBLISH there.
type subackRounds struct {
	t     *testing.T
	nodes []string
	pace  time.Duration // between the rounds of a worker
	left  atomic.Int64
	// void counts rounds that show nothing, because the connection of a
	// transient subscriber died.
	void atomic.Int64
}

// subackWorkers are half durable, half transient.
const subackWorkers = 10

func (r *subackRounds) run(rounds int) {
	r.left.Store(int64(rounds))
	var workers sync.WaitGroup
	for i := range subackWorkers {
		w := newSubackWorker(r, i)
		workers.Go(func() {
			defer w.subscriber.offline()
			defer w.publisher.offline()
			for n := 0; r.left.Add(-1) >= 0 && !r.t.Failed(); n++ {
				w.round(n)
				time.Sleep(r.pace)
			}
		})
	}
	workers.Wait()
}

// subackWorker is a subscriber and a publisher on different nodes, as long as
// there are two.
type subackWorker struct {
	*subackRounds
	name                  string
	durable               bool
	home                  int // the subscriber's node; the publisher's is the next one
	subscriber, publisher *person
}

func newSubackWorker(r *subackRounds, i int) *subackWorker {
	w := &subackWorker{subackRounds: r, name: fmt.Sprintf("suback-%d", i), durable: i%2 == 0, home: i % len(r.nodes)}
	w.subscriber = newPerson(r.nodes, w.home, packet.Connect{ClientID: w.name, CleanStart: !w.durable, HasSessionExpiry: w.durable, SessionExpiry: 3600})
	w.publisher = newPerson(r.nodes, w.home+1, packet.Connect{ClientID: w.name + "-publisher", CleanStart: true})
	for _, p := range []*person{w.subscriber, w.publisher} {
		p.version = []packet.Version{packet.V5, packet.V311}[i/2%2]
	}
	return w
}

// errVoid: a transient subscriber's connection died in the round.
var errVoid = errors.New("the connection died")

// round subscribes, publishes, and waits for the message. Every filter serves
// two rounds, with an UNSUBSCRIBE between: routes also go and come back.
func (w *subackWorker) round(n int) {
	w.subscriber.at, w.publisher.at = w.home, w.home+1 // for new connections
	topic := fmt.Sprintf("%s/%d", w.name, n/2)
	filter := topic
	if n/2%2 == 1 {
		filter = topic + "/#"
	}
	payload := fmt.Sprintf("round %d", n)
	err := w.subscribe(filter)
	if err == nil {
		err = w.publisher.publish(packet.Publish{Topic: []byte(topic), Payload: []byte(payload), QoS: packet.QoS1}, nil)
	}
	if err == nil {
		err = w.await(payload)
	}
	if err == nil && n%2 == 0 {
		err = w.unsubscribe(filter)
	}
	switch {
	case errors.Is(err, errVoid):
		w.void.Add(1)
		w.left.Add(1)
	case err != nil:
		w.t.Errorf("%s (durable: %t, MQTT %s), round %d, topic %s: %v", w.name, w.durable, w.subscriber.version, n, topic, err)
	}
}

// ask sends a packet of the subscriber, nil for none, and waits for its answer; a durable
// one does so again on a new connection.
func (w *subackWorker) ask(p packet.Packet, answered func(packet.Packet) bool) error {
	s := w.subscriber
	for died := false; ; died = true {
		if err := s.online(); err != nil {
			return err
		}
		if died && !w.durable {
			return errVoid
		}
		if p != nil {
			s.conn.Send(p) // if it fails, so does until
		}
		err := s.until(nil, answered)
		if err == nil || errors.Is(err, mqtttest.ErrTimeout) {
			return err
		}
		s.offline()
	}
}

func (w *subackWorker) subscribe(filter string) error {
	id := w.subscriber.next()
	err := w.ask(subscribe(id, filter, packet.QoS1),
		func(p packet.Packet) bool {
			ack, ok := p.(*packet.Suback)
			return ok && ack.PacketID == id && ack.Codes[0] == packet.CodeGrantedQoS1
		})
	if err != nil {
		return fmt.Errorf("no SUBACK: %w", err)
	}
	return nil
}

func (w *subackWorker) unsubscribe(filter string) error {
	id := w.subscriber.next()
	err := w.ask(&packet.Unsubscribe{PacketID: id, Filters: []string{filter}}, func(p packet.Packet) bool {
		ack, ok := p.(*packet.Unsuback)
		return ok && ack.PacketID == id
	})
	if err != nil {
		return fmt.Errorf("no UNSUBACK: %w", err)
	}
	return nil
}

// await waits for a message that was acknowledged.
func (w *subackWorker) await(payload string) error {
	err := w.ask(nil, func(p packet.Packet) bool {
		m, ok := p.(*packet.Publish)
		return ok && string(m.Payload) == payload
	})
	if err != nil {
		return fmt.Errorf("missed: %w", err)
	}
	return nil
}
