package link

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/messaging/outbound"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// slowly is a MQTT side with many subscribers: it takes some time for each message.
type slowly struct {
	clustertest.IdleLocal
	mu  sync.Mutex
	got []string
}

func (s *slowly) Deliver(m *shoalpb.Message, _ []*shoalpb.Pick) []*shoalpb.Pick {
	time.Sleep(100 * time.Microsecond)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.got = append(s.got, string(m.Payload))
	return nil
}

// TestFastClientBehindWill: a client publishes faster with QoS 0 than its subscribers can be told, and has begun while the
// Will of its former connection was on its way. Once that has come, the client waits for its own messages, as always.
// None is lost, they stay in order, and other connections that wait for former owners can go on.
func TestFastClientBehindWill(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newWired(t)
		x.route(&shoalpb.Target{Node: "a", Boot: 1}, "t", 0)
		x.Tasks.Run(x.resumer.run)
		here := &slowly{}
		var local outbound.Local = here
		x.N.Local.Store(&local)
		_, fast := x.linked("fast")
		_, other := x.linked("other")
		fast.waitForOwners(true)
		other.waitForOwners(false)
		sent, stop := 0, atomic.Bool{}
		over := make(chan struct{})
		go func() {
			defer close(over)
			for ; !stop.Load(); sent++ {
				m := &shoalpb.Message{Topic: "t", Payload: fmt.Append(nil, sent)}
				if !fast.Hold(m) {
					x.links.PublishQoS0(m)
				}
				if sent == 10 {
					fast.ownersDrained()
				}
				time.Sleep(time.Microsecond)
			}
		}()
		clustertest.Eventually(t, "the Will has come, and the client goes on", func() bool {
			here.mu.Lock()
			defer here.mu.Unlock()
			return len(here.got) > 100
		})
		var published atomic.Bool
		other.Publish(&shoalpb.Message{Topic: "other", Qos: 1}, func(err error) { published.Store(err == nil) })
		other.ownersDrained()
		clustertest.Eventually(t, "the other one publishes", published.Load)
		stop.Store(true)
		<-over
		clustertest.Eventually(t, "all have come", func() bool {
			here.mu.Lock()
			defer here.mu.Unlock()
			return len(here.got)+x.dropped("volatile_full") == sent
		})
		if n := x.dropped("volatile_full"); n != 0 {
			t.Errorf("%d of %d messages are lost", n, sent)
		}
		if fast.direct.Load() == 0 {
			t.Error("later messages of QoS 1 would not wait for those that were held")
		}
		for i, got := range here.got {
			if got != fmt.Sprint(i) {
				t.Fatalf("message %d is %s", i, got)
			}
		}
	})
}
