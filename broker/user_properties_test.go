package broker_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/brokertest"
	"github.com/shoalmq/shoal/broker/test/heaptest"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// deaf is an Authenticator that decides nothing until the test closes it, also when its time is up.
type deaf chan struct{}

func (d deaf) Authenticate(context.Context, *access.Credentials) (*access.Identity, error) {
	<-d
	return nil, access.ErrBadCredentials
}

// TestUserPropertiesOfConnect: User Properties take many times their bytes when they are decoded.
// A CONNECT that is being decided holds none.
//
//test:norace
func TestUserPropertiesOfConnect(t *testing.T) {
	if heaptest.RanInChild(t) {
		return
	}
	undecided := make(deaf)
	n := start(t, func(c *broker.Config) { c.ConnectTimeout, c.Authenticator = time.Hour, undecided })
	defer close(undecided)
	connect := (&packet.Connect{CleanStart: true, HasUsername: true, UserProperties: make([]packet.UserProperty, 25_000)}).Append(nil, packet.V5)
	const clients = 50
	before := heaptest.Live()
	for range clients {
		n.dial(packet.V5).WriteRaw(connect...)
	}
	await(t, "all CONNECTs", func() bool { return n.metric("shoal_packets_received_total", "connect") == clients })
	held := heaptest.Live() - before
	for end := time.Now().Add(mqtttest.Timeout); held > clients*100<<10 && time.Now().Before(end); held = heaptest.Live() - before {
		time.Sleep(10 * time.Millisecond) // some are still being decoded
	}
	t.Logf("%d connections hold %d KiB; %d KiB are counted", clients, held>>10, int(n.metric("shoal_memory_held_bytes"))>>10)
	if held > clients*100<<10 {
		t.Errorf("each CONNECT of %d KiB holds %d KiB", len(connect)>>10, held/clients>>10)
	}
}

// TestRefusedFiltersWeigh: a SUBSCRIBE or UNSUBSCRIBE that waits for its answer holds its refused
// Topic Filters too, so they count towards what a client may have unanswered.
func TestRefusedFiltersWeigh(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startPiped(t)
		c, _ := n.durable(packet.V5, "c")
		n.cluster.Hold(brokertest.Subscribe)
		subscribe := packet.Subscribe{PacketID: 1, Subscriptions: []packet.Subscription{{Filter: "a"}}}
		for range 100_000 {
			subscribe.Subscriptions = append(subscribe.Subscriptions, packet.Subscription{Filter: "#a"})
		}
		const packets = 20
		go func() {
			for i := range packets {
				subscribe.PacketID = uint16(i + 1)
				if c.Send(&subscribe) != nil {
					return
				}
			}
		}()
		await(t, "the first", func() bool { return n.cluster.Held(brokertest.Subscribe) > 0 })
		synctest.Wait() // for others, which must not come
		if held := n.cluster.Held(brokertest.Subscribe); held > 1 {
			t.Errorf("%d SUBSCRIBEs of 100,000 filters each wait for their answer; %v bytes are counted", held, n.metric("shoal_memory_held_bytes", "incoming"))
		}
		n.cluster.ReleaseAll(brokertest.Subscribe)
		c.Close()
	})
}
