package e2e

import (
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
)

// TestDeleteBesideAnEagerClient: a client that reconnects without a pause is disconnected once. Virtual time does not reach this race.
func TestDeleteBesideAnEagerClient(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	n := newCluster(t, 1, 1).serve().nodes[0]
	for round := range 10 {
		client := fmt.Sprint("eager-", round)
		var dialled, accepted atomic.Int64
		go func() {
			for t.Context().Err() == nil {
				nc, err := net.Dial("tcp", n.mqtt)
				if err != nil {
					return
				}
				dialled.Add(1)
				nc.Write((&packet.Connect{Version: packet.V311, ClientID: client}).Append(nil, packet.V311))
				connack := make([]byte, 4)
				if _, err := io.ReadFull(nc, connack); err == nil && connack[3] == 0 {
					accepted.Add(1)
				}
				io.Copy(io.Discard, nc) // until the node closes it
				nc.Close()
			}
		}()
		awaitCount(t, "the first connection", accepted.Load, 1)
		before := dialled.Load()
		n.shoal("session", "delete", client)
		awaitCount(t, "the next connection", accepted.Load, 2)
		if again := dialled.Load() - before; again != 1 {
			t.Fatalf("%s has connected %d times more, want once", client, again)
		}
	}
}
