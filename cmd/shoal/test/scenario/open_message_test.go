package scenario_test

import (
	"fmt"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// pastRound is more messages than there are Packet Identifiers.
const pastRound = 66_000

// picky is an application that reads numbered messages, and never finishes some of them.
type picky struct {
	t    *testing.T
	name string
	conn *mqtttest.Client
	// fails are the messages that it leaves open. With atPubrel it does so after PUBREC, as paho does.
	fails    []int
	atPubrel bool

	next     int            // the message that it expects
	open     map[uint16]int // by Packet Identifier
	repeated int            // open messages that came again
}

func newPicky(t *testing.T, name string, fails ...int) *picky {
	return &picky{t: t, name: name, fails: fails, open: map[uint16]int{}}
}

func (a *picky) connect(p *node, v packet.Version, options ...mqtttest.Option) *picky {
	a.conn = p.Dial(v)
	a.conn.Connect(append(options, mqtttest.ID(a.name), mqtttest.KeepAlive(0))...)
	return a
}

// read reads until it has all messages below end. It does not stop the test, so any goroutine may call it.
func (a *picky) read(end int) {
	for a.next < end {
		p, err := a.conn.Receive(20 * time.Second)
		if err == nil {
			err = a.handle(p)
		}
		if err != nil {
			a.t.Errorf("%s, before message %d: %v", a.name, a.next, err)
			return
		}
	}
}

func (a *picky) handle(p packet.Packet) error {
	m, ok := p.(*packet.Publish)
	if !ok {
		id := p.(*packet.Ack).PacketID
		if _, isOpen := a.open[id]; isOpen {
			return nil
		}
		return a.conn.Send(&packet.Ack{Type: packet.TypePubcomp, PacketID: id})
	}
	n, _ := strconv.Atoi(string(m.Payload[:8]))
	switch holder, isOpen := a.open[m.PacketID]; {
	case isOpen && holder == n && m.Dup:
		a.repeated++
		return nil
	case isOpen:
		return fmt.Errorf("message %d has the identifier of %d", n, holder)
	case n > a.next, n < a.next && (!m.Dup || slices.Contains(a.fails, n)):
		return fmt.Errorf("got message %d with the identifier %d", n, m.PacketID)
	}
	if a.next = max(a.next, n+1); slices.Contains(a.fails, n) {
		if a.open[m.PacketID] = n; !a.atPubrel {
			return nil
		}
	}
	return a.conn.Send(&packet.Ack{Type: []packet.Type{1: packet.TypePuback, 2: packet.TypePubrec}[m.QoS], PacketID: m.PacketID})
}

// publishQoS2 sends the numbered messages from <= n < to.
func publishQoS2(p *node, topic string, from, to int) {
	c := p.Dial(packet.V5)
	c.Connect(mqtttest.KeepAlive(0))
	for from < to {
		var messages, pubrels []packet.Packet
		for ; from < to && len(messages) < 100; from++ {
			id := c.NextID()
			messages = append(messages, &packet.Publish{Topic: []byte(topic), QoS: 2, PacketID: id, Payload: fmt.Appendf(nil, "%08d", from)})
			pubrels = append(pubrels, &packet.Ack{Type: packet.TypePubrel, PacketID: id})
		}
		for _, batch := range [][]packet.Packet{messages, pubrels} {
			c.Write(batch...)
			for range batch {
				c.Next()
			}
		}
	}
	c.Disconnect()
}

// TestOpenMessagesStopNoReader: in each kind of session, later messages go on beyond a round of Packet Identifiers.
func TestOpenMessagesStopNoReader(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		nodes := newCluster(t, 3, "--shards=1").Start().Processes()
		var readers sync.WaitGroup
		var persistent []*picky
		for i, c := range []struct {
			name, filter         string
			qos                  packet.QoS
			persistent, atPubrel bool
		}{
			{name: "clean", filter: "t", qos: 1},
			{name: "clean member", filter: "$share/a/t", qos: 2, atPubrel: true},
			{name: "persistent", filter: "t", qos: 2, persistent: true},
			{name: "persistent member", filter: "$share/b/t", qos: 1, persistent: true},
		} {
			a := newPicky(t, c.name, 0, 7, 8, 300)
			a.atPubrel = c.atPubrel
			if c.persistent {
				persistent = append(persistent, a.connect(nodes[i%3], packet.V311, mqtttest.Resume()))
			} else {
				a.connect(nodes[i%3], packet.V5)
			}
			a.conn.Subscribe(c.filter, c.qos)
			readers.Go(func() { a.read(pastRound) })
		}
		publishQoS2(nodes[0], "t", 0, pastRound)
		if readers.Wait(); t.Failed() {
			return
		}
		for _, a := range persistent {
			a.conn.Close()
			a.connect(nodes[1], packet.V311, mqtttest.Resume())
		}
		publishQoS2(nodes[0], "t", pastRound, pastRound+1)
		for _, a := range persistent {
			if a.read(pastRound + 1); a.repeated != len(a.fails) {
				t.Errorf("%s got %d open messages again", a.name, a.repeated)
			}
		}
	})
}

// TestOpenMessagesBeforeATail: they keep their identifiers through a restart and a backup, and the rest of the queue comes.
func TestOpenMessagesBeforeATail(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		const unread, count = 3000, pastRound + 6000
		c := newCluster(t, 1, "--shards=1")
		c.Tails = cluster.TailSizes{HeadMessages: 1024, PartBytes: 64 << 10}
		p := c.Start().Process(0)
		leaveSubscribed(p, "app", "t")
		m := newMeter(p, "t", 8)
		m.publish(count - unread)
		a := newPicky(t, "app", 0, 1, 200, 2500)
		a.connect(p, packet.V311, mqtttest.Resume()).read(pastRound)
		time.Sleep(time.Second)
		if a.conn.Close(); t.Failed() {
			return
		}
		m.publish(unread) // a window that has grown may have emptied the tail
		if page := expectQueue(t, p, 0, 2, "--limit=2"); page.OnDisk == 0 {
			t.Fatalf("the queue has no tail: %+v", page)
		}
		file, err := shoal(p, "backup", "-")
		must(err)
		for _, p := range []*node{restart(t, p), restoreTiny(t, tempFile(t, file))} {
			again := *a
			if again.connect(p, packet.V311, mqtttest.Resume()).read(count); again.repeated != len(a.fails) {
				t.Errorf("%d open messages came again", again.repeated)
			}
		}
	})
}

// TestSkipOldest: the command gives up one message in each of its states, and the application gets the others.
func TestSkipOldest(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		nodes := newCluster(t, 3, "--shards=1").Start().Processes()
		turn := 0
		skip := func(client string, left int) {
			t.Helper()
			p := nodes[turn%3]
			expectFailure(t, p, "would delete 1 message of "+client+", queued at 20", "queue", "skip", client, "--oldest")
			expectOutput(t, p, fmt.Sprintf("; %d left", left), "queue", "skip", client, "--oldest", "--force")
			turn++
		}
		connect := func(client string) *mqtttest.Client {
			c := nodes[1].Dial(packet.V5)
			c.Connect(mqtttest.ID(client), mqtttest.Resume(), mqtttest.Expiry(1000), mqtttest.ReceiveMaximum(1))
			return c
		}
		start := func(client string, qos packet.QoS) (*mqtttest.Client, uint16) {
			c := connect(client)
			c.Subscribe(client, qos)
			publishQoS2(nodes[0], client, 0, 2)
			return c, c.ExpectPublish(client, "00000000").PacketID
		}

		leaveSubscribed(nodes[0], "unsent", "unsent")
		expectOutput(t, nodes[0], "nothing to delete: the queue is empty", "queue", "skip", "unsent", "--oldest", "--force")
		publishQoS2(nodes[0], "unsent", 0, 3)
		skip("unsent", 2)
		expectReadings(t, nodes[2], "unsent", 1, 3)

		c, _ := start("qos1", 1)
		skip("qos1", 1)
		c.ExpectDisconnect(packet.CodeAdministrativeAction)
		connect("qos1").ExpectPublish("qos1", "00000001")

		c, id := start("qos2", 2)
		c.Close() // it has crashed
		skip("qos2", 1)
		c = connect("qos2")
		c.ExpectAck(packet.TypePubrel, id, packet.CodeSuccess)
		c.Write(&packet.Ack{Type: packet.TypePubcomp, PacketID: id})
		c.ExpectPublish("qos2", "00000001")

		c, id = start("no-pubcomp", 2)
		c.Write(&packet.Ack{Type: packet.TypePubrec, PacketID: id})
		c.ExpectAck(packet.TypePubrel, id, packet.CodeSuccess)
		skip("no-pubcomp", 1)
		c.ExpectDisconnect(packet.CodeAdministrativeAction)
		connect("no-pubcomp").ExpectPublish("no-pubcomp", "00000001")

		for _, client := range []string{"unsent", "qos1", "qos2", "no-pubcomp"} {
			if s := sessionDetails(nodes[0], client); s.Dropped != 1 {
				t.Errorf("%s has lost %d messages", client, s.Dropped)
			}
		}
		expectFailure(t, nodes[0], "shoal connector skip", "queue", "skip", "--connector=x", "--oldest")
		expectFailure(t, nodes[0], "no persistent session", "queue", "skip", "nobody", "--oldest", "--force")
	})
}
