package admission

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/packet"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// oneStore gives every user the same limits, as those of the group g.
type oneStore struct{ stored *Stored }

func (*oneStore) Revision() uint64              { return 1 }
func (s *oneStore) Of(*access.Identity) *Stored { return s.stored }

func (s *oneStore) set(l *UserLimits) {
	if s.stored = nil; l != nil {
		s.stored = &Stored{Limits: l, Text: fmt.Sprint(*l), Group: "g"}
	}
}

var ann = &access.Identity{Username: "ann"}

// TestStoredLimitsOverrideKeyByKey: what they leave out stays as it is configured, and comes back when they are gone.
func TestStoredLimitsOverrideKeyByKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, configured := new(oneStore), &shoalpb.QueueLimits{Messages: 5, Bytes: 6}
		a, c := newControl(Config{Store: store, Users: map[string]*UserLimits{
			"ann": {PublishRate: 1, PublishBytesRate: 100, MaxSessions: 3, Each: Limits{MaxTopicBytes: 7, Queue: configured}},
		}})
		l := c.NewListener(&ListenerLimits{Each: Limits{MaxTopicLevels: 2}})
		store.set(&UserLimits{PublishRate: 1000, Each: Limits{MaxTopicLevels: 9, MaxSubscriptions: 4, Queue: &shoalpb.QueueLimits{Messages: 50}}})
		b, _ := a.AdmitClient(l, "c", ann, peer("127.0.0.1"), true)
		if q := b.Queue; b.MaxSessions() != 3 || b.MaxTopicBytes != 7 || b.MaxTopicLevels != 9 || q.Messages != 50 || q.Bytes != 6 || q.Subscriptions != 4 {
			t.Errorf("%+v", b.Limits)
		}
		if rates := b.PublishRates(); !rates[0].IsStored || rates[0].Group != "g" || rates[0].PerSecond != 1000 || rates[1].IsStored || !rates[1].OfUser {
			t.Errorf("%+v", rates)
		}
		store.set(nil)
		b = a.Renew(b, l, "c", ann, Backlog{IsDurable: true})
		if b.Publish(1); b.MaxTopicLevels != 2 || !proto.Equal(b.Queue, configured) || b.Publish(1) != time.Second {
			t.Errorf("%+v", b.Limits)
		}
	})
}

// TestRenew: a connected client is never refused, counts for a new max-connections, and keeps what CONNACK has told it.
func TestRenew(t *testing.T) {
	store := new(oneStore)
	a, c := newControl(Config{Store: store})
	l := c.NewListener(&ListenerLimits{})
	admit := func(client string) (*Bounds, error) { return a.AdmitClient(l, client, ann, peer("127.0.0.1"), true) }
	one, _ := admit("1")
	two, _ := admit("2")
	if one != l.Bounds() || a.Renew(one, l, "1", ann, Backlog{}) != one {
		t.Error("a user without limits has Bounds of its own")
	}
	before := *one.Limits
	store.set(&UserLimits{MaxConnections: 1, Each: Limits{
		MaxPayloadBytes: 5, MaxPacketBytes: 100, ReceiveMaximum: 1, MaxInFlight: 1, NoTopicAliases: true, MaxKeepAlive: time.Second, MaxSessionExpiry: time.Second,
	}})
	one, two = a.Renew(one, l, "1", ann, Backlog{}), a.Renew(two, l, "2", ann, Backlog{})
	if before.MaxPayloadBytes = 5; *one.Limits != before || *two.Limits != before {
		t.Errorf("%+v, want %+v", one.Limits, before)
	}
	a.Leave(l, one, "1")
	if _, err := admit("3"); codeOf(err) != packet.CodeQuotaExceeded {
		t.Errorf("a further client gets %v", err)
	}
	if a.Leave(l, two, "2"); len(a.users.byName) != 0 {
		t.Error("a user without connections is kept")
	}
}

// TestRenewDropsNothingOfACleanSession: no plan has counted its messages.
func TestRenewDropsNothingOfACleanSession(t *testing.T) {
	store := new(oneStore)
	a, c := newControl(Config{Store: store})
	l := c.NewListener(&ListenerLimits{})
	b, _ := a.AdmitClient(l, "c", ann, peer("127.0.0.1"), true)
	for _, step := range []struct{ stored, queued, want int }{{100, 500, 0}, {5000, 6000, 0}, {200, 150, 200}, {100, 150, 200}, {300, 400, 300}, {50, 0, 50}} {
		store.set(&UserLimits{Each: Limits{MaxQueuedMessages: step.stored}})
		b = a.Renew(b, l, "c", ann, Backlog{Messages: step.queued})
		if b.MessagesUnset != (step.want == 0) || step.want > 0 && b.MaxQueuedMessages != step.want {
			t.Errorf("%+v: the limit is %d, unset: %t", step, b.MaxQueuedMessages, b.MessagesUnset)
		}
	}
}
