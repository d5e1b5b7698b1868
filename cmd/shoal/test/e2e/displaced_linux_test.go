package e2e

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
)

// TestVolumeOverDataDirectory: a volume is mounted over the directory of a running node. The node exits with the code
// after which systemd does not start it, and has written nothing to the volume. Without the volume, it has all
// that it has acknowledged.
func TestVolumeOverDataDirectory(t *testing.T) {
	skipIfShort(t)
	if os.Getuid() != 0 {
		unavailable(t, "mount namespaces need root")
	}
	c := newCluster(t, 1, 1)
	n, volume := c.nodes[0], t.TempDir()
	n.under = []string{"unshare", "--mount"} // the mount ends with the process
	c.serve()
	reader := newPerson([]string{n.mqtt}, 0, packet.Connect{ClientID: "reader", HasSessionExpiry: true, SessionExpiry: forEver})
	must(t, reader.online())
	must(t, reader.subscribe(nil, packet.Subscription{Filter: "t", QoS: 1}))
	reader.leave()
	writer := newPerson([]string{n.mqtt}, 0, packet.Connect{ClientID: "writer", CleanStart: true})
	must(t, writer.online())
	acked := 0
	publish := func() error {
		return writer.publishMany(1, 1, func(int) packet.Publish { return packet.Publish{Topic: []byte("t"), Payload: fmt.Append(nil, acked)} })
	}
	for ; acked < 10; acked++ {
		must(t, publish())
	}

	command(t, "", "nsenter", "--mount", "--target", fmt.Sprint(n.pid()), "mount", "--bind", volume, n.dir)
	mounted := time.Now()
	for ; publish() == nil; acked++ {
		if time.Sleep(10 * time.Millisecond); time.Since(mounted) > patience {
			t.Fatalf("the node goes on: %d messages are acknowledged", acked)
		}
	}
	t.Logf("the acknowledgements ended after %v", time.Since(mounted).Round(10*time.Millisecond))
	writer.offline()
	if exit, ok := errors.AsType[*exec.ExitError](n.wait()); !ok || exit.ExitCode() != 2 {
		t.Errorf("the node ends with %v, want exit code 2", exit)
	}
	if log := n.tail(4 << 10); !strings.Contains(log, n.dir+" was replaced, or another volume was mounted over it") || !strings.Contains(log, "unmount") {
		t.Errorf("the log ends with:\n%s", log)
	}
	if written, err := os.ReadDir(volume); err != nil || len(written) > 0 {
		t.Errorf("the volume has %v, %v", written, err)
	}

	c.serve()
	must(t, reader.online())
	for i := range acked {
		if m, err := reader.nextPublish(); err != nil || string(m.Payload) != fmt.Sprint(i) {
			t.Fatalf("message %d of %d: %v, %v", i, acked, m, err)
		}
	}
	reader.leave()
}
