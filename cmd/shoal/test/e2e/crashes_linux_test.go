package e2e

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
)

// retryPause is how long the clients of these measurements wait before each attempt to reconnect.
const retryPause = 100 * time.Millisecond

// roamer is a client of MQTT 3.1.1 with a persistent session, which tries the nodes in turn.
type roamer struct {
	name  string
	nodes []string
	at    int
	w     *wire
}

// reconnect returns when the client has a new connection.
func (r *roamer) reconnect() {
	for isFirst := r.w == nil; ; isFirst = false {
		if r.w != nil {
			r.w.Close()
		}
		if !isFirst {
			time.Sleep(retryPause)
			r.at++
		}
		if r.w, _ = connectWire(r.nodes[r.at%len(r.nodes)], packet.V311, r.name, false); r.w != nil {
			return
		}
	}
}

// exchange repeats a packet until it is answered.
func (r *roamer) exchange(p packet.Packet) {
	for _, err := ask[*packet.Ack](r.w, p, patience); err != nil; _, err = ask[*packet.Ack](r.w, p, patience) {
		if m, ok := p.(*packet.Publish); ok {
			m.Dup = true
		}
		r.reconnect()
	}
}

// sendReadings publishes a reading at each interval until over is true, and calls done when each is acknowledged.
// A payload has the reading's number and the time at which it was due.
func (r *roamer) sendReadings(qos packet.QoS, every time.Duration, over *atomic.Bool, done func(late time.Duration)) (sent int) {
	defer func() { r.w.Close() }()
	for due := time.Now().Add(rand.N(every)); !over.Load(); due = due.Add(every) {
		time.Sleep(time.Until(due))
		sent++
		id := uint16(sent%60000 + 1)
		r.exchange(&packet.Publish{Topic: []byte("readings/" + r.name), QoS: qos, PacketID: id, Payload: fmt.Appendf(nil, "%d %d", sent, due.UnixNano())})
		if qos == packet.QoS2 {
			r.exchange(&packet.Ack{Type: packet.TypePubrel, PacketID: id})
		}
		done(time.Since(due))
	}
	return sent
}

// receive passes on each message as an application gets it, until over is true.
func (r *roamer) receive(over *atomic.Bool, got func(*packet.Publish)) {
	defer func() { r.w.Close() }()
	unreleased := map[uint16]bool{}
	for !over.Load() {
		p, err := r.w.take()
		if p == nil && err == nil {
			if err = r.w.flush(); err == nil {
				err = r.w.fill(time.Now().Add(time.Second))
			}
		}
		switch p := p.(type) {
		case *packet.Publish:
			answer := packet.TypePuback
			if p.QoS == packet.QoS1 || !unreleased[p.PacketID] {
				got(p)
			}
			if p.QoS == packet.QoS2 {
				unreleased[p.PacketID], answer = true, packet.TypePubrec
			}
			r.w.append(&packet.Ack{Type: answer, PacketID: p.PacketID})
		case *packet.Ack:
			delete(unreleased, p.PacketID)
			r.w.append(&packet.Ack{Type: packet.TypePubcomp, PacketID: p.PacketID})
		}
		if err != nil && !os.IsTimeout(err) {
			r.reconnect()
		}
	}
}

// BenchmarkMeasureCrashes kills a random node of three every ten seconds, SHOAL_FAILOVERS times (100). 1,000 devices each send
// a reading a second to one application, half of them at QoS 2.
func BenchmarkMeasureCrashes(b *testing.B) {
	const devices, period = 1000, 10 * time.Second
	kills := 100
	if s := os.Getenv("SHOAL_FAILOVERS"); s != "" {
		kills, _ = strconv.Atoi(s)
	}
	c := newCluster(b, 3, 6).serve()
	c.awaitLeaders()
	application := &roamer{name: "application", nodes: c.addrs()}
	application.reconnect()
	_, err := ask[*packet.Suback](application.w, &packet.Subscribe{PacketID: 1, Subscriptions: []packet.Subscription{{Filter: "readings/#", QoS: 2}}}, patience)
	must(b, err)

	var sendersDone, readerDone atomic.Bool
	var sent, arrived, round atomic.Int64
	var senders, reader sync.WaitGroup
	var delays []time.Duration
	worst, last, repeated := make([]time.Duration, kills+1), map[string]int{}, 0
	reader.Go(func() {
		application.receive(&readerDone, func(m *packet.Publish) {
			var number int
			var due int64
			fmt.Sscan(string(m.Payload), &number, &due)
			switch before := last[string(m.Topic)]; {
			case number == before+1:
				late := time.Since(time.Unix(0, due))
				last[string(m.Topic)], delays, worst[round.Load()] = number, append(delays, late), max(worst[round.Load()], late)
				arrived.Add(1)
			case number <= before && m.QoS == packet.QoS1:
				repeated++
			default:
				b.Errorf("%s at QoS %d: reading %d follows %d", m.Topic, m.QoS, number, before)
			}
		})
	})
	all := make([]*roamer, devices)
	for i := range all {
		all[i] = &roamer{name: fmt.Sprint("device-", i), nodes: c.addrs(), at: i}
		all[i].reconnect()
	}
	for i, d := range all {
		senders.Go(func() {
			sent.Add(int64(d.sendReadings(packet.QoS(1+i%2), time.Second, &sendersDone, func(time.Duration) {})))
		})
	}
	rng := rand.New(rand.NewPCG(1, 105))
	for next := time.Now().Add(period); round.Load() < int64(kills); next = next.Add(period) {
		time.Sleep(time.Until(next))
		round.Add(1)
		c.nodes[rng.IntN(3)].kill()
		time.Sleep(2 * time.Second) // as RestartSec of the systemd unit
		c.serve()
	}
	sendersDone.Store(true)
	senders.Wait()
	eventually(b, "all readings", func() error {
		if arrived.Load() != sent.Load() {
			return fmt.Errorf("%d of %d", arrived.Load(), sent.Load())
		}
		return nil
	})
	readerDone.Store(true)
	reader.Wait()
	b.Logf("the latest reading before the first crash, and after each: %v", worst)
	fmt.Printf("%d crashes: all %d readings have arrived in order, %d repeats at QoS 1. Delay: %s, most %v. The latest after a crash: %s\n",
		kills, sent.Load(), repeated, middleAndMost(delays), slices.Max(delays).Round(time.Millisecond), middleAndMost(worst[1:]))
}

// BenchmarkMeasureCrash measures the longest waits of 200 devices that send ten readings a second, when one of three nodes is
// killed or frozen. Each node fails twice. A clean dashboard at QoS 1 is on that node, with 20 clients that have a retained
// Will and no Client Identifier.
func BenchmarkMeasureCrash(b *testing.B) {
	for _, fault := range []string{"killed", "frozen"} {
		b.Run(fault, func(b *testing.B) {
			c := newCluster(b, 3, 6).serve()
			for i := range 6 {
				c.awaitLeaders()
				n := c.nodes[i%3]
				if i == 5 {
					n = c.leader("directory")
				}
				c.measureFault(n, fault == "frozen", fmt.Sprint(i))
				c.serve()
				c.awaitEqual()
			}
		})
	}
}

func (c *cluster) measureFault(n *node, freezes bool, run string) {
	t, leads := c.t, n == c.leader("directory")
	others := slices.DeleteFunc(c.addrs(), func(a string) bool { return a == n.mqtt })
	var over atomic.Bool
	var tasks sync.WaitGroup
	dashboard := newPerson([]string{n.mqtt}, 0, packet.Connect{ClientID: "dashboard", CleanStart: true})
	must(t, dashboard.online())
	must(t, dashboard.subscribe(nil, packet.Subscription{Filter: "readings/#", QoS: 1}))
	defer dashboard.offline()
	go dashboard.until(nil, func(packet.Packet) bool { return false })
	var unnamed []*person
	for i := range 20 {
		unnamed = append(unnamed, statusDevice([]string{n.mqtt}, fmt.Sprintf("status/%s/%d", run, i)))
		must(t, unnamed[i].online())
	}
	waits := make([]time.Duration, 200)
	for i := range waits {
		d := &roamer{name: fmt.Sprint("device-", i), nodes: append([]string{n.mqtt}, others...), at: i}
		d.reconnect()
		tasks.Go(func() {
			d.sendReadings(1, 100*time.Millisecond, &over, func(late time.Duration) { waits[i] = max(waits[i], late) })
		})
	}
	subscriber := newPerson(others, 0, packet.Connect{ClientID: "subscriber", CleanStart: true})
	must(t, subscriber.online())
	defer subscriber.leave()
	time.Sleep(2 * time.Second)

	failed := time.Now()
	if freezes {
		n.freeze()
	} else {
		n.kill()
	}
	must(t, subscriber.subscribe(nil, packet.Subscription{Filter: "new/" + run, QoS: 1}))
	suback := time.Since(failed)
	time.Sleep(time.Until(failed.Add(time.Second)))
	for _, p := range unnamed {
		p.offline()
		p.nodes = others
		must(t, p.publish(packet.Publish{Topic: []byte(p.connect.Will.Topic), Payload: []byte("online"), QoS: 1, Retain: true}, nil))
		defer p.leave()
	}
	time.Sleep(2 * time.Second)
	if freezes {
		n.kill() // its devices have no keep-alive
	}
	over.Store(true)
	tasks.Wait()
	time.Sleep(time.Second)
	offline := 0
	must(t, subscriber.subscribe(nil, packet.Subscription{Filter: "status/" + run + "/#", QoS: 1}))
	for range unnamed {
		m, err := subscriber.nextPublish()
		if must(t, err); string(m.Payload) != "online" {
			offline++
		}
	}
	var moved, stayed time.Duration
	for i, wait := range waits {
		if i%3 == 0 {
			moved = max(moved, wait)
		} else {
			stayed = max(stayed, wait)
		}
	}
	fmt.Printf("node %s (leads the directory: %v): a client that stays waits %v for PUBACK and %v for SUBACK", n.name, leads,
		stayed.Round(time.Millisecond), suback.Round(time.Millisecond))
	if !freezes {
		fmt.Printf(", one that moves %v; %d of %d stay offline", moved.Round(time.Millisecond), offline, len(unnamed))
	}
	fmt.Println()
}
