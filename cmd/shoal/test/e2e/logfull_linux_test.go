package e2e

import (
	"errors"
	"fmt"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/shoalmq/shoal/broker/packet"
)

// TestDiskFilledByLog: much is published to queues that keep little of it. The raft log keeps 64 MiB of each
// shard for replicas that are behind. On a small disk it gives that space back, so that messages are accepted
// again.
//
//test:long
func TestDiskFilledByLog(t *testing.T) {
	skipIfShort(t)
	c := newCluster(t, 1, 6)
	n := c.nodes[0]
	must(t, unix.Mkdir(n.dir, 0o755))
	if err := unix.Mount("none", n.dir, "tmpfs", 0, "size=1g"); err != nil {
		unavailable(t, "a file system of its own needs the right to mount: %v", err)
	}
	dir := n.dir
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	n.dir = filepath.Join(n.dir, "data")
	n.flags = append(n.flags, "--max-queued-messages=10")
	c.serve()
	const queues = 18 // in all shards
	for i := range queues {
		p := newPerson([]string{n.mqtt}, 0, packet.Connect{ClientID: fmt.Sprint("sub", i), HasSessionExpiry: true, SessionExpiry: 3600})
		must(t, p.online())
		must(t, p.subscribe(nil, packet.Subscription{Filter: fmt.Sprint("q", i), QoS: 1}))
		p.offline()
	}
	pub := newPerson([]string{n.mqtt}, 0, packet.Connect{ClientID: "pub"})
	must(t, pub.online())
	t.Cleanup(pub.offline)
	send := func(i int) {
		m := numbered(i)
		m.Topic = fmt.Append(nil, "q", i%queues)
		must(t, pub.conn.Send(m))
	}
	refused := 0
	for sent := 0; sent < 3200 && refused == 0; sent += 32 {
		for i := range 32 {
			send(sent + i)
		}
		for range 32 {
			if !isAccepted(t, pub) {
				refused++
			}
		}
	}
	t.Logf("%d refused; the log takes %d MiB", refused, taken(t, filepath.Join(n.dir, "log.seg"))>>20)
	eventually(t, "there is space", func() error {
		for i := range queues {
			if send(i); !isAccepted(t, pub) {
				return errors.New("refused")
			}
		}
		return nil
	})
}
