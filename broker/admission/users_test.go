package admission

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/packet"
)

func newControl(c Config) (*Control, *Config) {
	c = c.WithDefaults()
	return New(&c, slogDiscard()), &c
}

func peer(ip string) *access.Peer {
	return &access.Peer{Remote: &net.TCPAddr{IP: net.ParseIP(ip)}, Listener: "l"}
}

func codeOf(err error) packet.Code {
	if e, ok := err.(*packet.Error); ok {
		return e.Code
	}
	return packet.CodeSuccess
}

// TestUserConnections: a client that takes over its own connection does not count twice, and
// limits come from the user, the listener and the node, in this order.
func TestUserConnections(t *testing.T) {
	a, c := newControl(Config{
		Client: Limits{MaxTopicLevels: 1, MaxTopicBytes: 1, MaxPacketBytes: 1},
		Users:  map[string]*UserLimits{"u": {Quota: Quota{MaxConnections: 2}, Each: Limits{MaxPacketBytes: 3}}},
	})
	l := c.NewListener(&ListenerLimits{Each: Limits{MaxTopicBytes: 2, MaxPacketBytes: 2}})
	enter := func(client, user string) (*Bounds, packet.Code) {
		b, err := a.AdmitClient(l, client, &access.Identity{Username: user}, peer("127.0.0.1"), true)
		return b, codeOf(err)
	}
	one, _ := enter("1", "u")
	if one.MaxTopicLevels != 1 || one.MaxTopicBytes != 2 || one.MaxPacketBytes != 3 {
		t.Errorf("%+v", one.Limits)
	}
	two, _ := enter("2", "u")
	again, code := enter("1", "u")
	if code != 0 || one != two || one != again {
		t.Errorf("%s; the clients share no Bounds", code)
	}
	if _, code := enter("3", "u"); code != packet.CodeQuotaExceeded {
		t.Errorf("the third: %s", code)
	}
	if b, _ := enter("3", "other"); b != l.Bounds() {
		t.Error("a user without limits has not those of the listener")
	}
	a.Leave(l, one, "1")
	if _, code := enter("3", "u"); code != packet.CodeQuotaExceeded {
		t.Errorf("while the first is connected once more: %s", code)
	}
	a.Leave(l, again, "1")
	if _, code := enter("3", "u"); code != 0 {
		t.Errorf("when one has left: %s", code)
	}
	a.Leave(l, two, "2")
	a.Leave(l, two, "3")
	if len(a.users.byName) != 0 {
		t.Error("a user without connections is kept")
	}
	if got := a.Hits()[LimitUserConnections].Load(); got != 2 {
		t.Errorf("%d counted", got)
	}
}

// TestRates: a client is held to its own rate, and to that of its user together with others.
func TestRates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, c := newControl(Config{
			Client: Limits{RequestRate: 1},
			Users:  map[string]*UserLimits{"u": {Quota: Quota{PublishRate: 10}}},
		})
		l := c.NewListener(&ListenerLimits{})
		one, _ := a.AdmitClient(l, "1", &access.Identity{Username: "u"}, peer("127.0.0.1"), true)
		two, _ := a.AdmitClient(l, "2", &access.Identity{Username: "u"}, peer("127.0.0.1"), true)
		if one.Request() != 0 || two.Request() != 0 || one.Request() != time.Second {
			t.Error("a client pays for the requests of another, or not for its own")
		}
		for range 5 {
			if one.Publish(1) != 0 || two.Publish(1) != 0 {
				t.Fatal("a second's worth may come at once")
			}
		}
		if got := two.Publish(1); got != 100*time.Millisecond {
			t.Errorf("the eleventh waits %s", got)
		}
		a.Leave(l, one, "1")
		a.Leave(l, two, "2")
		again, _ := a.AdmitClient(l, "1", &access.Identity{Username: "u"}, peer("127.0.0.1"), true)
		if got := again.Publish(1); got != 200*time.Millisecond {
			t.Errorf("after connecting again the twelfth waits %s", got)
		}
	})
}

// TestRateAfterReload: the connections of a user share one rate, also if other limits have changed
// between them.
func TestRateAfterReload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		config := func(rate float64, levels int) Config {
			return Config{Client: Limits{MaxTopicLevels: levels}, Users: map[string]*UserLimits{"u": {Quota: Quota{PublishRate: rate}}}}.WithDefaults()
		}
		first := config(10, 1)
		a := New(&first, slogDiscard())
		l := first.NewListener(&ListenerLimits{})
		enter := func(client string) *Bounds {
			b, _ := a.AdmitClient(l, client, &access.Identity{Username: "u"}, peer("127.0.0.1"), true)
			return b
		}
		reload := func(c Config) {
			a.SetLimits(c)
			l.SetClient(&a.Config().Client)
			a.RenewUsers()
		}
		one := enter("1")
		reload(config(10, 2))
		two := enter("2")
		if two.MaxTopicLevels != 2 {
			t.Error("the new limits do not hold")
		}
		for range 5 {
			one.Publish(1)
			two.Publish(1)
		}
		if got := two.Publish(1); got != 100*time.Millisecond {
			t.Errorf("the eleventh waits %s", got)
		}
		reload(config(100, 2))
		three := enter("3")
		for range 89 { // the eleven of this second still count
			three.Publish(1)
		}
		if got := three.Publish(1); got != 10*time.Millisecond {
			t.Errorf("with a new rate the 101st waits %s", got)
		}
	})
}

func TestBytesRate(t *testing.T) {
	m := newRateLimiter(0, 100)
	now := m.refilled
	for _, step := range []struct {
		after time.Duration
		bytes int
		wait  time.Duration
	}{
		{0, 100, 0}, {0, 50, 500 * time.Millisecond}, {time.Second, 50, 0}, {time.Hour, 100, 0}, {0, 1000, 10 * time.Second},
		{-time.Hour, 0, 10 * time.Second}, // a clock that goes back
	} {
		now = now.Add(step.after)
		if got := m.take(now, step.bytes); got != step.wait {
			t.Errorf("%+v: %s", step, got)
		}
	}
	if newRateLimiter(0, 0) != nil {
		t.Error("a meter without a rate")
	}
}

// TestListenerConnections: a client that takes over its own connection does not count twice, nor does one
// that its user's limit refuses.
func TestListenerConnections(t *testing.T) {
	a, c := newControl(Config{Users: map[string]*UserLimits{"u": {Quota: Quota{MaxConnections: 1}}}})
	l := c.NewListener(&ListenerLimits{Quota: Quota{MaxConnections: 2}})
	enter := func(client, user string, want packet.Code) *Bounds {
		t.Helper()
		b, err := a.AdmitClient(l, client, &access.Identity{Username: user}, peer("127.0.0.1"), true)
		if code := codeOf(err); code != want {
			t.Errorf("client %s: %s, want %s", client, code, want)
		}
		return b
	}
	one := enter("1", "u", 0)
	enter("2", "u", packet.CodeQuotaExceeded)
	two := enter("3", "", 0)
	again := enter("1", "u", 0)
	enter("4", "", packet.CodeQuotaExceeded)
	a.Leave(l, one, "1")
	enter("4", "", packet.CodeQuotaExceeded)
	a.Leave(l, again, "1")
	four := enter("4", "", 0)
	a.Leave(l, two, "3")
	a.Leave(l, four, "4")
	if len(l.clients) != 0 {
		t.Errorf("%v are left", l.clients)
	}
	if got := a.Hits()[LimitListenerConnections].Load(); got != 2 {
		t.Errorf("%d counted", got)
	}
}

// TestPayer: the user, or the address of one that is anonymous, whatever its port.
func TestPayer(t *testing.T) {
	user := &access.Identity{Username: "u"}
	if Payer(user, peer("10.0.0.1")) != Payer(user, peer("10.0.0.2")) || Payer(nil, peer("10.0.0.1")) == Payer(nil, peer("10.0.0.2")) {
		t.Error("users differ by address, or addresses do not")
	}
	if Payer(&access.Identity{Username: "10.0.0.1"}, nil) == Payer(nil, peer("10.0.0.1")) {
		t.Error("a user has the name of an address")
	}
	if Payer(nil, peer("2001:db8::1")) != Payer(&access.Identity{}, peer("2001:db8::2")) {
		t.Error("a subscriber of IPv6 has many payers")
	}
}
