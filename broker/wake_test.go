package broker_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// slowRights keeps a processor busy for each PUBLISH of the client "slow", until it is
// over.
type slowRights struct {
	handled atomic.Int64
	over    atomic.Bool
}

func (r *slowRights) Permissions(c *access.Client) (access.Permissions, error) {
	if c.ID != "slow" {
		return nil, nil
	}
	return r, nil
}

func (r *slowRights) Publish(string, packet.QoS, bool) bool {
	for end := time.Now().Add(5 * time.Millisecond); !r.over.Load() && time.Now().Before(end); {
	}
	r.handled.Add(1)
	return true
}

func (r *slowRights) Subscribe(string, packet.QoS, bool) bool  { return true }
func (r *slowRights) Receive(string) bool                      { return true }
func (r *slowRights) ReceiveRules(string) []access.ReceiveRule { return nil }
func (r *slowRights) ExplainReceive(string) access.Decision    { return access.Decision{Allowed: true} }
func (r *slowRights) ExplainSubscribe(string, bool) access.Decision {
	return access.Decision{Allowed: true}
}

// TestSlowPublisherDelaysNobody: others are answered while a reader works through many
// packets that take long.
func TestSlowPublisherDelaysNobody(t *testing.T) {
	rights := &slowRights{}
	n := start(t, func(c *broker.Config) { c.Authorizer = rights })
	slow := n.connect(packet.V311, "slow")
	const all = 5000 // in one chunk
	var b []byte
	for range all {
		b = (&packet.Publish{Topic: []byte("t")}).Append(b, packet.V311)
	}
	slow.WriteRaw(b...)
	await(t, "the first is handled", func() bool { return rights.handled.Load() > 0 })
	n.dial(packet.V311).Connect(mqtttest.ID("late"))
	handled := rights.handled.Load()
	rights.over.Store(true)
	if handled == all {
		t.Error("CONNACK waited for all that another client had published")
	}
}
