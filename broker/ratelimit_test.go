package broker_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/packet"
)

// limitsStore gives every user the same stored limits.
type limitsStore struct {
	revision atomic.Uint64
	stored   atomic.Pointer[admission.Stored]
}

func (s *limitsStore) Revision() uint64                      { return s.revision.Load() }
func (s *limitsStore) Of(*access.Identity) *admission.Stored { return s.stored.Load() }

// TestPauseFollowsNewRate: what is left of a debt is paid at a higher rate, and a lower rate does not lengthen the pause.
func TestPauseFollowsNewRate(t *testing.T) {
	type change func(n *node, s *limitsStore, l *admission.UserLimits)
	ways := map[string]change{
		"reload": func(n *node, _ *limitsStore, l *admission.UserLimits) {
			n.broker.SetLimits(admission.Config{Users: map[string]*admission.UserLimits{"u": l}})
		},
		"reload for all": func(n *node, _ *limitsStore, l *admission.UserLimits) {
			n.broker.SetLimits(admission.Config{Client: admission.Limits{PublishRate: l.PublishRate + l.Each.PublishRate}})
		},
		"stored": func(n *node, s *limitsStore, l *admission.UserLimits) {
			s.stored.Store(&admission.Stored{Limits: l, Text: fmt.Sprint(*l)})
			s.revision.Add(1)
			n.broker.FollowStoredLimits()
		},
	}
	scopes := map[string]func(rate float64) *admission.UserLimits{
		"user": func(rate float64) *admission.UserLimits { return &admission.UserLimits{PublishRate: rate} },
		"client": func(rate float64) *admission.UserLimits {
			return &admission.UserLimits{Each: admission.Limits{PublishRate: rate}}
		},
	}
	const first = 1.0 / 64 // the first message leaves a debt for 63 s
	for way, set := range ways {
		for scope, limits := range scopes {
			for rate, want := range map[float64]time.Duration{0: 0, 8 * first: 4125 * time.Millisecond, first: 40 * time.Second, first / 2: 40 * time.Second} {
				store := new(limitsStore)
				inFakeTime(t, func(t *testing.T, n *node) {
					set(n, store, limits(first))
					c := n.connect(packet.V5, "c", as("u"))
					c.Publish("a", "1", packet.QoS1)
					time.Sleep(23 * time.Second)
					set(n, store, limits(rate))
					began := time.Now()
					for _, d := range append(n.broker.Delays("c", nil), n.broker.UserDelays()...) {
						if d.Ago != 0 {
							t.Errorf("%s, %s: the pause is shown as over: %+v", way, scope, d)
						}
					}
					go c.Write(&packet.Pingreq{})
					if _, err := c.Receive(time.Hour); err != nil || time.Since(began) != want {
						t.Errorf("%s, %s: with the rate %v the client is read after %v, want %v: %v", way, scope, rate, time.Since(began), want, err)
					}
					time.Sleep(time.Second)
					for _, d := range append(n.broker.Delays("c", nil), n.broker.UserDelays()...) {
						if d.Ago != time.Second {
							t.Errorf("%s, %s: a second after the pause it is shown as %+v", way, scope, d)
						}
					}
				}, func(c *broker.Config) { c.Authenticator, c.Store = anyone{}, store })
			}
		}
	}
}

// TestRaisedRateDisconnectsNobody: a debt under the former rate is no excess of a much higher one.
func TestRaisedRateDisconnectsNobody(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		n.broker.SetLimits(admission.Config{Client: admission.Limits{PublishRate: 1}})
		c := n.connect(packet.V5, "c")
		var burst []packet.Packet
		for id := range uint16(6) {
			burst = append(burst, &packet.Publish{Topic: []byte("a"), QoS: packet.QoS1, PacketID: id + 1})
		}
		go c.Write(burst...)
		time.Sleep(time.Millisecond)
		n.broker.SetLimits(admission.Config{Client: admission.Limits{PublishRate: 5000, Disconnect: true}})
		for range 6 {
			if p, isAck := c.Next().(*packet.Ack); !isAck || p.Code.Failed() {
				t.Fatal("a message is not acknowledged")
			}
		}
	})
}
