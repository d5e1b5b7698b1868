package shard

import (
	"fmt"
	"testing"

	"github.com/shoalmq/shoal/broker/test/heaptest"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestExchangesAreSharedOut: a user whose clients never send PUBREL gets no more than its share of
// memory, and others may still publish.
func TestExchangesAreSharedOut(t *testing.T) {
	if heaptest.RanInChild(t) {
		return
	}
	config := testConfig()
	config.limits.Queued = 100_000
	f := newFixture(t, New(config))
	f.m.setFormat(logformat.FormatTaken)
	receive := func(client string, conn uint64, id int) *shoalpb.Answer {
		return f.do(&shoalpb.Command{Received: &shoalpb.Received{
			Client: client, Conn: conn, Id: uint32(id), Hash: uint64(id), Message: &shoalpb.Message{Topic: "t", Qos: 2},
		}})
	}
	before, begun := heaptest.Live(), 0
	for i := range 50 {
		client := fmt.Sprint("a", i)
		conn := f.openOf(1, client, 0).Open.Conn
		begun += untilFull(t, maxExchanges, func(id int) *shoalpb.Answer { return receive(client, conn, id+1) })
	}
	if took := heaptest.Live() - before; took > 4<<20 {
		t.Errorf("%d exchanges of one user take %d bytes, %d each; the limit is %d", begun, took, took/begun, 4<<20)
	}
	conn := f.openOf(2, "b", 0).Open.Conn
	for id := range 10 {
		if a := receive("b", conn, id+1); a != nil {
			t.Fatalf("another user may not publish: %v", a)
		}
	}
}
