package e2e

import (
	"context"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
)

// TestShortOfMemory: clients that subscribe and do not read, and publishers for
// each of them, would take ten times the memory that a node may use. It sheds,
// closes the slowest, goes on serving who reads, and has enough again. Then it accepts new clients again.
//
//test:long
func TestShortOfMemory(t *testing.T) {
	skipIfShort(t)
	const limit = 96 << 20
	c := newCluster(t, 3, 3)
	a := c.byName("a")
	a.flags = append(a.flags, fmt.Sprintf("--memory-limit=%d", limit))
	c.serve()
	var over atomic.Bool
	var clients sync.WaitGroup
	heard, ready := make(chan string, 100), make(chan struct{})
	good := newPerson([]string{a.mqtt}, 0, packet.Connect{ClientID: "good", HasSessionExpiry: true, SessionExpiry: 3600})
	defer func() {
		over.Store(true)
		clients.Wait()
	}()
	clients.Go(func() {
		defer good.leave()
		got := func(m *packet.Publish) { heard <- string(m.Payload) }
		if err := good.listen(&over, packet.Subscription{Filter: "good", QoS: packet.QoS1}, got, sync.OnceFunc(func() { close(ready) })); err != nil {
			t.Error(err)
		}
	})
	<-ready
	flooding, end := context.WithCancel(t.Context())
	defer end()
	var published atomic.Int64
	// flood publishes to a client that does not read, as fast as the node takes it, until a connection ends.
	flood := func(i int) error {
		topic := fmt.Sprintf("slow/%d", i)
		slow, err := connectWire(a.mqtt, packet.V5, fmt.Sprintf("slow-%d", i), true)
		if err != nil {
			return err
		}
		defer slow.Close()
		if err := subscribeWire(slow, topic, packet.QoS1); err != nil {
			return err
		}
		w, err := connectWire(a.mqtt, packet.V5, fmt.Sprintf("flood-%d", i), true)
		if err != nil {
			return err
		}
		defer w.Close()
		go io.Copy(io.Discard, w.Conn)
		defer context.AfterFunc(flooding, func() { w.Close() })()
		body := make([]byte, 64<<10)
		for id := uint16(1); ; id++ {
			copy(body, fmt.Sprint(i, id)) // equal payloads would be in memory only once
			p := packet.Publish{Topic: []byte(topic), QoS: packet.QoS1, PacketID: id, Payload: body}
			if _, err := w.Write(p.Append(nil, packet.V5)); err != nil { // it has no deadline: the node may pause it
				if flooding.Err() != nil {
					<-t.Context().Done() // the slow client stays
				}
				return err
			}
			published.Add(1)
		}
	}
	for i := range 60 {
		go func() {
			for ; flooding.Err() == nil; time.Sleep(backoffLeast) { // a busy node may lose its lease, and all clients with it
				flood(i)
			}
		}()
	}
	rss := rssBytes(t, a.pid())
	eventually(t, "the slowest are closed", func() error {
		c.failIfEnded()
		rss = max(rss, rssBytes(t, a.pid()))
		if n := a.metric("shoal_memory_clients_closed_total"); n < 5 {
			return fmt.Errorf("%v closed, level %v, %v of %v bytes", n, a.metric("shoal_memory_level"), a.metric("shoal_memory_used_bytes"), limit)
		}
		return nil
	})
	if a.metric("shoal_memory_publishers_paused_total") == 0 {
		t.Error("no publisher was paused")
	}
	pub := newPerson([]string{a.mqtt}, 0, packet.Connect{ClientID: "late", CleanStart: true})
	must(t, pub.online()) // as soon as the node takes a client
	defer pub.leave()
	for range 5 {
		must(t, pub.publish(packet.Publish{Topic: []byte("good"), QoS: packet.QoS1, Payload: []byte("hello")}, nil))
		select {
		case <-heard:
		case <-time.After(patience):
			t.Fatal("the good client gets nothing")
		}
	}
	t.Logf("%d MiB published, resident at most %d MiB, limit %d MiB, %v closed", published.Load()*64>>10, rss>>20, limit>>20, a.metric("shoal_memory_clients_closed_total"))
	if rss > 3*limit { // the maps of data files count too
		t.Errorf("resident %d MiB", rss>>20)
	}
	end()
	eventually(t, "there is enough memory again", func() error {
		c.failIfEnded()
		if l := a.metric("shoal_memory_level"); l > 0 {
			return fmt.Errorf("level %v", l)
		}
		return nil
	})
}
