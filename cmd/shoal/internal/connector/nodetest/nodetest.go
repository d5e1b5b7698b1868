// Package nodetest gives the tests of connectors a real node in virtual time. They cannot use servertest, which
// imports the packages that they test.
package nodetest

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// Host is where the node runs.
const Host worldtest.Host = 1

// Open starts the node "a" of a cluster of one, within worldtest.Run, and closes it with the test. answer answers
// all questions to it.
func Open(t *testing.T, stack *worldtest.Stack, answer func() ([]byte, error), changes ...func(*cluster.Config)) *cluster.Node {
	t.Helper()
	disk := worldtest.NewDisk(t.TempDir())
	mount := disk.Mount(t.Context())
	config := cluster.Config{
		NodeID: "a", DataDir: disk.Dir(), GossipAddr: Host.Addr(7946), RPCAddr: Host.Addr(7947), BootstrapExpect: 1, Shards: 1,
		Answer: func(string, []byte) ([]byte, error) { return answer() },
		Disk:   &cluster.DiskHooks{BeforeSync: mount.BeforeSync, Free: mount.Free, Size: mount.Size},
		Net: &cluster.NetHooks{
			Listen: stack.Listen, Gossip: stack.Gossip,
			Dial: func(ctx context.Context, to cluster.DialTarget) (net.Conn, error) {
				return stack.Dial(ctx, to.Addr)
			},
		},
	}
	for _, change := range changes {
		change(&config)
	}
	node, err := cluster.Open(config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := node.Close(context.Background()); err != nil {
			t.Errorf("close the node: %v", err)
		}
	})
	return node
}

// Eventually waits up to a minute for ok to return nil.
func Eventually(t *testing.T, what string, ok func() error) {
	t.Helper()
	for end := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		if err := ok(); err == nil {
			return
		} else if time.Now().After(end) {
			t.Fatalf("%s: %v", what, err)
		}
	}
}
