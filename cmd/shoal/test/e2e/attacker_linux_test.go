package e2e

import (
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
)

const (
	// attackCommand has the test program attack a node.
	attackCommand = "attack"
	// attackerAddress is where attackers come from; those who behave have other addresses.
	attackerAddress = "127.0.0.66"
	// attackPatience: an attack may keep a node busy for minutes.
	attackPatience = 20 * time.Minute
)

func init() { commands[attackCommand] = attackNode }

// attackNode is the process of an attacker. args are the attack and the node's address.
func attackNode(args []string) int {
	log.SetFlags(0)
	i, err := strconv.Atoi(args[0])
	if err != nil {
		log.Fatal(err)
	}
	attacks[i].do(&foe{addr: args[1]})
	return 0
}

// foe is who attacks. What it got it prints.
type foe struct{ addr string }

func (f *foe) size(small, full int) int {
	if isLong() {
		return full
	}
	return small
}

// each calls do n times, up to 600 at a time.
func (f *foe) each(n int, do func()) {
	var left atomic.Int64
	left.Store(int64(n))
	var tasks sync.WaitGroup
	for range min(n, 600) {
		tasks.Go(func() {
			for left.Add(-1) >= 0 {
				do()
			}
		})
	}
	tasks.Wait()
}

// foeConn is a connection of a hostile client. What it does fails when the node has had
// enough.
type foeConn struct{ *wire }

func (f *foe) dial() (*foeConn, error) {
	nc, err := dialFrom(attackerAddress, f.addr)
	if err != nil {
		return nil, err
	}
	return &foeConn{&wire{Conn: nc, version: packet.V5, in: make([]byte, 4<<10)}}, nil
}

// connect returns a client that has been let in.
func (f *foe) connect(p packet.Connect) (*foeConn, error) {
	a, err := f.dial()
	if err != nil {
		return nil, err
	}
	p.ClientID, p.CleanStart = fmt.Sprint("attacker-", a.LocalAddr()), true
	if err = a.send(&p); err != nil {
		return nil, err
	}
	ack, err := await[*packet.Connack](a)
	if err == nil && ack.Code.Failed() {
		err = fmt.Errorf("CONNACK: %s", ack.Code)
	}
	if err != nil {
		a.Close()
	}
	return a, err
}

// client is connect for who looks like others yet, and must be let in.
func (f *foe) client(p packet.Connect) *foeConn {
	a, err := f.connect(p)
	if err != nil {
		log.Fatal(err)
	}
	return a
}

// send waits for as long as the node does not read.
func (a *foeConn) send(p packet.Packet) error {
	a.out = p.Append(a.out[:0], a.version)
	_, err := a.Write(a.out)
	return err
}

// await takes packets until a P comes.
func await[P packet.Packet](a *foeConn) (p P, err error) {
	for {
		got, err := a.next(time.Now().Add(attackPatience))
		if err != nil {
			return p, err
		}
		if p, ok := got.(P); ok {
			return p, nil
		}
		if d, ok := got.(*packet.Disconnect); ok {
			return p, fmt.Errorf("DISCONNECT: %s", d.Code)
		}
	}
}

// publish sends n messages and returns when the node has them.
func (a *foeConn) publish(n int, message func(i int) *packet.Publish) error {
	go func() {
		for i := range n {
			if a.send(message(i)) != nil {
				return
			}
		}
		a.send(&packet.Pingreq{})
	}()
	_, err := await[*packet.Pingresp](a)
	return err
}

// subscribe sends filters, some in each packet, and tells how many were granted.
func (a *foeConn) subscribe(each int, filters ...string) (granted int, err error) {
	for part := range slices.Chunk(filters, each) {
		p := packet.Subscribe{PacketID: 1}
		for _, filter := range part {
			p.Subscriptions = append(p.Subscriptions, packet.Subscription{Filter: filter})
		}
		if err := a.send(&p); err != nil {
			return granted, err
		}
		ack, err := await[*packet.Suback](a)
		if err != nil {
			return granted, err
		}
		for _, code := range ack.Codes {
			if !code.Failed() {
				granted++
			}
		}
	}
	return granted, nil
}

// match subscribes to 2^levels filters that match all topics to which it publishes.
func (f *foe) match(levels, topics int) {
	filters := make([]string, 1<<levels)
	for i := range filters {
		for l := range levels {
			filters[i] += []string{"l/", "+/"}[i>>l&1]
		}
		filters[i] += "+"
	}
	a := f.client(packet.Connect{})
	granted, err := a.subscribe(500, filters...)
	if err == nil {
		err = a.publish(topics, func(i int) *packet.Publish {
			return &packet.Publish{Topic: fmt.Append(nil, strings.Repeat("l/", levels), i)}
		})
	}
	fmt.Printf("%d of %d filters, %d topics, %v", granted, len(filters), topics, err)
}

// crowd has clients subscribe to all of a site, and one publish to its topics. They take
// packets of up to packetBytes, if that is not 0.
func (f *foe) crowd(clients, topics int, packetBytes uint32) {
	const quiet = 2 * time.Second
	var bytes atomic.Int64
	var published atomic.Bool
	var readers sync.WaitGroup
	f.each(clients, func() {
		c := f.client(packet.Connect{MaximumPacketSize: packetBytes})
		if n, err := c.subscribe(1, "site/#"); n != 1 {
			log.Fatalf("subscribe: %v", err)
		}
		readers.Go(func() {
			for {
				last := published.Load()
				c.SetReadDeadline(time.Now().Add(quiet))
				n, err := c.Read(c.in)
				bytes.Add(int64(n))
				if err != nil && (last || !errors.Is(err, os.ErrDeadlineExceeded)) {
					return
				}
			}
		})
	})
	message := func(i int) *packet.Publish {
		return &packet.Publish{Topic: fmt.Appendf(nil, "site/%05d", i), Payload: make([]byte, max(16, packetBytes))}
	}
	if err := f.client(packet.Connect{}).publish(topics, message); err != nil {
		log.Fatalf("publish: %v", err)
	}
	published.Store(true)
	readers.Wait()
	fmt.Printf("%d of %d messages came", int(bytes.Load())/len(message(0).Append(nil, packet.V5)), clients*topics)
}

func retainedTopic(i int) string { return fmt.Sprint("kept/", i) }

// retain publishes n retained messages, each to a topic of its own.
func (f *foe) retain(n, size int) {
	a := f.client(packet.Connect{})
	window := make(chan struct{}, 16)
	go func() {
		payload := make([]byte, size)
		for i := range n {
			window <- struct{}{}
			if err := a.send(&packet.Publish{Topic: []byte(retainedTopic(i)), Retain: true, QoS: 1, PacketID: uint16(i%100 + 1), Payload: payload}); err != nil {
				log.Fatal(err)
			}
		}
	}()
	kept := 0
	for range n {
		ack, err := await[*packet.Ack](a)
		if err != nil {
			log.Fatal(err)
		}
		if !ack.Code.Failed() {
			kept++
		}
		<-window
	}
	fmt.Printf("%d of %d were kept", kept, n)
}

// flood publishes retained messages as fast as the node reads them.
func (f *foe) flood(lasts time.Duration) {
	a := f.client(packet.Connect{})
	go io.Copy(io.Discard, a.Conn)
	n := 0
	for end := time.Now().Add(lasts); time.Now().Before(end); n++ {
		if a.send(&packet.Publish{Topic: []byte(retainedTopic(n)), Retain: true, Payload: make([]byte, 10_000)}) != nil {
			break
		}
	}
	fmt.Printf("%d messages of 10 kB were read", n)
}

// longFilters subscribes to filters of 60 kB.
func (f *foe) longFilters(n int, expiry uint32) {
	filters := make([]string, n)
	for i := range filters {
		filters[i] = fmt.Sprint(i, "/", strings.Repeat("f", 60_000))
	}
	granted, err := f.client(packet.Connect{HasSessionExpiry: true, SessionExpiry: expiry}).subscribe(1, filters...)
	fmt.Printf("%d of %d filters, %v", granted, n, err)
}

// aliases has clients give names to as many long topics as they are let.
func (f *foe) aliases(clients, each, size int) {
	var taken, closed atomic.Int64
	f.each(clients, func() {
		a := f.client(packet.Connect{})
		for i := range each {
			topic := fmt.Append(nil, strings.Repeat("t", size), i)
			err := a.publish(1, func(int) *packet.Publish {
				return &packet.Publish{Topic: topic, HasAlias: true, TopicAlias: uint16(i + 1)}
			})
			if err != nil {
				closed.Add(1)
				return
			}
			taken.Add(1)
		}
	})
	fmt.Printf("%d aliases, %d clients closed", taken.Load(), closed.Load())
}

// wills connects clients whose session and Will are to stay for ever.
func (f *foe) wills(n, size int) {
	var taken atomic.Int64
	f.each(n, func() {
		a, err := f.connect(packet.Connect{
			HasSessionExpiry: true, SessionExpiry: 0xFFFFFFFF,
			Will: &packet.Will{Topic: "will", Payload: make([]byte, size), DelaySeconds: 0xFFFFFFFF},
		})
		if err == nil {
			taken.Add(1)
			a.Close()
		}
	})
	fmt.Printf("%d of %d were let in", taken.Load(), n)
}

// unfinished sends most of large CONNECTs.
func (f *foe) unfinished(n, size int) {
	var sent atomic.Int64
	f.each(n, func() {
		if a, err := f.dial(); err == nil {
			a.Write(append(header(0x10, size), "\x00\x04MQTT\x05\x02\x00\x00"...))
			n, _ := a.Write(make([]byte, size-100))
			sent.Add(int64(n))
			io.Copy(io.Discard, a)
		}
	})
	fmt.Printf("all closed, %d MB sent", sent.Load()/1e6)
}

// connections are closed at once, or wait until the node does that.
func (f *foe) connections(n int) {
	var made, closed atomic.Int64
	f.each(n, func() {
		a, err := f.dial()
		switch {
		case err != nil:
		case made.Add(1)%2 == 0:
			a.Conn.(*net.TCPConn).SetLinger(0) // its port is free at once
			a.Close()
		default:
			a.SetReadDeadline(time.Now().Add(time.Duration(f.size(1, 30)) * time.Second))
			io.Copy(io.Discard, a)
			a.Close()
			closed.Add(1)
		}
	})
	fmt.Printf("%d connections, %d closed by the node", made.Load(), closed.Load())
}
