package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// fullDiskBytes is the size of each node's disk.
const fullDiskBytes = 400 << 20

// TestDiskFilledByQueues: the reserved messages of a session that is away fill all disks. Then
// publishers are refused, and nobody else: the nodes are ready, also when they are
// started again, and the subscriber comes and takes what is there. With that there is
// space again, without an operator.
//
//test:long
func TestDiskFilledByQueues(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c, config := newCluster(t, 3, 1), filepath.Join(t.TempDir(), "shoal.yaml")
	must(t, os.WriteFile(config, []byte("limits: {client: {reserved-messages: 5000, when-stopped: refuse}}\n"), 0o600))
	for _, n := range c.nodes {
		n.onDisk(fullDiskBytes)
		// Half as much again must be free before messages are accepted again. The log may keep 145 MB.
		n.flags = append(n.flags, "--min-free-bytes=130MiB", "--config="+config)
	}
	c.serve()

	connect := func(client string, v packet.Version) *person {
		p := newPerson([]string{c.nodes[2].mqtt}, 0, packet.Connect{ClientID: client, HasSessionExpiry: v == packet.V5, SessionExpiry: 3600})
		p.version = v
		must(t, p.online())
		t.Cleanup(p.offline)
		return p
	}
	sub := connect("sub", packet.V5)
	must(t, sub.subscribe(nil, packet.Subscription{Filter: "q", QoS: 1}))
	sub.offline()
	pub := connect("pub", packet.V5)
	accepted := publishUntilRefused(t, pub)
	t.Logf("%d messages of 256 KiB fill the disk", len(accepted))
	if len(accepted) < 100 {
		t.Fatal("too few")
	}
	old := connect("old", packet.V311)
	must(t, old.conn.Send(numbered(0), &packet.Pingreq{}))
	p, err := old.conn.Receive(patience)
	if _, ok := p.(*packet.Pingresp); !ok { // and no end of the connection
		t.Fatalf("MQTT 3.1.1 without space: got %s, %v", mqtttest.Describe(p), err)
	}
	old.offline()
	c.awaitReady()

	c.kill(c.nodes...)
	c.serve()
	sub = connect("sub", packet.V5)
	if !sub.present {
		t.Fatal("the session is gone")
	}
	for _, n := range accepted {
		p, err := sub.nextPublish()
		must(t, err)
		if want := numbered(n).Payload; !bytes.Equal(p.Payload, want) {
			t.Fatalf("message %d is %.20q", n, p.Payload)
		}
	}
	drained := time.Now()
	pub = connect("pub", packet.V5)
	eventually(t, "there is space", func() error {
		must(t, pub.conn.Send(numbered(0)))
		if !isAccepted(t, pub) {
			return errors.New("refused")
		}
		return nil
	})
	t.Logf("accepts messages %v after the last one was taken", time.Since(drained).Round(100*time.Millisecond))
	// Free pages that take less than an eighth of the disk's free space are left alone.
	const left = fullDiskBytes / 8
	for _, n := range c.nodes {
		eventually(t, n.name+" has given its pages back", func() error {
			if has := taken(t, filepath.Join(n.dir, "state-1.db")); has > left {
				return fmt.Errorf("its state takes %d bytes", has)
			}
			return nil
		})
	}
}

// numbered is a message of 256 KiB, which does not compress.
func numbered(n int) *packet.Publish {
	noise := make([]byte, 256<<10)
	_, _ = rand.NewChaCha8([32]byte{byte(n), byte(n >> 8)}).Read(noise)
	return &packet.Publish{Topic: []byte("q"), QoS: 1, PacketID: uint16(n) + 1, Payload: append(fmt.Appendf(nil, "%d ", n), noise...)}
}

// publishUntilRefused publishes as fast as it can, with 32 messages in flight, and
// returns the numbers of those that were accepted.
func publishUntilRefused(t *testing.T, p *person) (accepted []int) {
	t.Helper()
	refused := false
	for sent, answered := 0, 0; !refused || answered < sent; answered++ {
		for ; !refused && sent < answered+32; sent++ {
			must(t, p.conn.Send(numbered(sent)))
		}
		if isAccepted(t, p) {
			accepted = append(accepted, answered)
		} else {
			refused = true
		}
	}
	return accepted
}

// isAccepted tells whether the next PUBACK says so: otherwise there was no space.
func isAccepted(t *testing.T, p *person) bool {
	t.Helper()
	x, err := p.conn.Receive(patience)
	must(t, err)
	a, ok := x.(*packet.Ack)
	if !ok || a.Code.Failed() && a.Code != packet.CodeQuotaExceeded {
		t.Fatalf("got %s", mqtttest.Describe(x))
	}
	return !a.Code.Failed()
}

// taken is what a file takes of its disk.
func taken(t *testing.T, file string) int64 {
	t.Helper()
	var s unix.Stat_t
	must(t, unix.Stat(file, &s))
	return s.Blocks * 512
}
