package shard

import (
	"testing"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestFastClients: a client that acknowledges many messages at once is sent more ahead. It is not
// while older nodes are in the cluster, which would send it fewer, and not if its queue is so short
// that sent messages, which are never dropped, could fill it.
func TestFastClients(t *testing.T) {
	for name, tc := range map[string]struct {
		format uint32
		limits *shoalpb.QueueLimits
		want   uint64
	}{
		"fast":             {want: 64 + 4*64},
		"an older node":    {format: logformat.FirstFormat, want: 64 + 64},
		"a short queue":    {limits: &shoalpb.QueueLimits{Messages: 4*queue.MaxSendable - 1}, want: 64 + 64},
		"a long queue":     {limits: &shoalpb.QueueLimits{Messages: 4 * queue.MaxSendable}, want: 64 + 4*64},
		"a queue of bytes": {limits: &shoalpb.QueueLimits{Bytes: 4*queue.MaxSendableBytes - 1}, want: 64 + 64},
	} {
		f := newFixture(t, New(testConfig()))
		f.format = tc.format
		conn := f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: "c", ExpiryS: 60, Window: 32, Limits: tc.limits}}).Open.Conn
		f.subscribe("c", conn, "t", 1)
		for n := range 1000 {
			f.append("t", n)
		}
		ack := &shoalpb.Ack{Client: "c", Conn: conn}
		for seq := uint64(1); seq <= 64; seq++ {
			ack.Seqs = append(ack.Seqs, seq)
		}
		f.do(&shoalpb.Command{Ack: ack})
		if got := f.m.sessions.byClient["c"].queue.SentHi(); got != tc.want {
			t.Errorf("%s: up to %d may be sent, want %d", name, got, tc.want)
		}
	}
}
