package shard

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/test/heaptest"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/outbox"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// BenchmarkHeld measures what the state of a shard takes in memory, after a checkpoint:
// each kind of it beside what it needs.
func BenchmarkHeld(b *testing.B) {
	const sessions, each = 10_000, 20
	client := func(i int) string { return fmt.Sprintf("device-%06d", i) }
	for b.Loop() {
		m := New(testConfig())
		f := newFixture(b, m)
		conns := make([]uint64, sessions)
		last := heaptest.Live()
		measure := func(what string, n int) {
			f.propose(&shoalpb.Proposal{OutboxAnswered: &shoalpb.OutboxAnswered{Target: outbox.Directory, UpTo: 1 << 40}})
			save(b, m, memRows{})
			now := heaptest.Live()
			b.ReportMetric(float64(now-last)/float64(n), "bytes/"+what)
			last = now
		}
		for i := range conns {
			conns[i] = f.open(client(i))
		}
		measure("session", sessions)
		for i, conn := range conns {
			for j := range each {
				f.subscribe(client(i), conn, fmt.Sprintf("site/%d/%d/+/state", i, j), 1)
			}
		}
		measure("subscription", sessions*each)
		for i, conn := range conns {
			f.subscribe(client(i), conn, strings.Clone("site/all"), 1)
		}
		measure("subscription-of-same-filter", sessions)
		for i := range sessions * each {
			f.do(&shoalpb.Command{Append: &shoalpb.Append{Message: &shoalpb.Message{Topic: fmt.Sprintf("site/%d/%d/1/state", i%sessions, i/sessions), Payload: make([]byte, 64), Qos: 1}}})
		}
		measure("queued-message-of-64", sessions*each)
		runtime.KeepAlive(m)
	}
}
