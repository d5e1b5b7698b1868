package e2e

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"sync"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
)

func persistent(client string) packet.Connect {
	return packet.Connect{ClientID: client, HasSessionExpiry: true, SessionExpiry: 3600}
}

// fleet lets publishers on all nodes send count messages each, as fast as they are acknowledged. The payload has the numbers of the
// publisher and of the message. wait returns when all are acknowledged.
func fleet(t *testing.T, c *cluster, publishers, count int) (wait func()) {
	var all sync.WaitGroup
	for i := range publishers {
		home := c.addrs()[i%len(c.nodes)] // only this one: tests count the publishers of each node
		p := newPerson([]string{home}, 0, packet.Connect{ClientID: fmt.Sprint("device-", i), CleanStart: true})
		must(t, p.online())
		all.Go(func() {
			defer p.leave()
			if err := p.publishMany(count, 100, func(k int) packet.Publish {
				return packet.Publish{Topic: fmt.Append(nil, "fleet/", i), Payload: binary.BigEndian.AppendUint64(nil, uint64(i)<<32|uint64(k))}
			}); err != nil {
				t.Errorf("device %d: %v", i, err)
			}
		})
	}
	return all.Wait
}

// readFleet receives all messages of a fleet in order, and acknowledges them after each batch.
func readFleet(t *testing.T, reader *person, publishers, count, batch int) {
	t.Helper()
	reader.conn.AutoAck = false
	next := make([]uint32, publishers)
	var acks []packet.Packet
	for range publishers * count {
		m, err := reader.nextPublish()
		must(t, err)
		from, number := binary.BigEndian.Uint32(m.Payload), binary.BigEndian.Uint32(m.Payload[4:])
		if number != next[from] {
			t.Fatalf("message %d of device %d comes in place of %d", number, from, next[from])
		}
		next[from]++
		if acks = append(acks, &packet.Ack{Type: packet.TypePuback, PacketID: m.PacketID}); len(acks) == batch {
			must(t, reader.conn.Send(acks...))
			acks = nil
		}
	}
}

// TestOneReaderTakesAFleet: a reader that acknowledges after each 1,000 messages gets all that a fleet sends, and so does one that
// gets large messages of QoS 0 in a burst.
func TestOneReaderTakesAFleet(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := newCluster(t, 3, 6).serve()
	for _, connect := range []packet.Connect{persistent("application"), {ClientID: "application", CleanStart: true}} {
		reader := newPerson(c.addrs()[1:2], 0, connect)
		must(t, reader.online())
		must(t, reader.subscribe(nil, packet.Subscription{Filter: "fleet/#", QoS: 1}))
		timed := c.nodes[1].metric("shoal_end_to_end_seconds_count")
		wait := fleet(t, c, 20, 1000)
		readFleet(t, reader, 20, 1000, 1000)
		wait()
		if timed = c.nodes[1].metric("shoal_end_to_end_seconds_count") - timed; timed < 20 {
			t.Errorf("the whole way of %v messages was measured", timed)
		}

		camera := newPerson(c.addrs(), 0, packet.Connect{ClientID: "camera", CleanStart: true})
		must(t, camera.online())
		for range 10 {
			large := &packet.Publish{Topic: []byte("fleet/camera"), Payload: make([]byte, 600_000)}
			must(t, camera.conn.Send(large, large, large))
			for range 3 {
				_, err := reader.nextPublish()
				must(t, err)
			}
		}
		camera.leave()
		reader.leave()
	}
}

// TestFullQueueBlocks: with queue-overflow: block, the publishers on all nodes wait for a subscriber that is away. It then
// gets everything.
func TestFullQueueBlocks(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := newCluster(t, 3, 1)
	for _, n := range c.nodes {
		n.flags = append(n.flags, "--queue-overflow=block", "--max-queued-messages=500")
	}
	c.serve()
	reader := newPerson(c.addrs(), 0, persistent("application"))
	must(t, reader.online())
	must(t, reader.subscribe(nil, packet.Subscription{Filter: "fleet/#", QoS: 1}))
	reader.leave()
	const publishers, count = 3, 5000
	wait := fleet(t, c, publishers, count)
	for _, n := range c.nodes {
		eventually(t, "a publisher waits at node "+n.name, func() error {
			if n.metric("shoal_publishers_slowed") != 1 {
				return errors.New("none does")
			}
			return nil
		})
	}
	for want, args := range map[string][]string{
		`(?m)^application .* its queue is full$`: {"top", "--interval", "100ms"},
		`waited\s+for\s+client\s+"application"`:  {"explain", "--client=another", "--topic=fleet/1"},
	} {
		cmd := exec.Command(program, append(args, "--http-addr="+c.nodes[0].http)...)
		cmd.Env = environment()
		if out, err := cmd.CombinedOutput(); !regexp.MustCompile(want).Match(out) {
			t.Errorf("shoal %s lacks %s: %v\n%s", args[0], want, err, out)
		}
	}
	must(t, reader.online())
	readFleet(t, reader, publishers, count, 1)
	wait()
}
