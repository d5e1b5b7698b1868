package server_test

import (
	"testing"

	"github.com/shoalmq/shoal/broker/mqtttest"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/servertest"
)

// TestSessionOwner: with session-owner nobody ends or takes another user's session by
// its Client Identifier; without, whoever may connect does.
func TestSessionOwner(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		for _, owner := range []string{"anybody", "user"} {
			p := startNode(t, "--session-owner="+owner, passwordFlag(t, "ann", "bob"), "--allow-anonymous")
			connect := func(v packet.Version, user string, options ...mqtttest.Option) (*mqtttest.Client, packet.Code) {
				t.Helper()
				c := p.Dial(v)
				return c, c.TryConnect(append(options, mqtttest.ID("c"), loginIfAny(user))...).Code
			}
			ann, code := connect(packet.V5, "ann", mqtttest.Expiry(3600))
			if code != 0 {
				t.Fatal(code)
			}
			if owner == "anybody" {
				if _, code := connect(packet.V5, "bob"); code != 0 {
					t.Errorf("anybody: CONNACK %s", code)
				}
				ann.ExpectDisconnect(packet.CodeSessionTakenOver)
				continue
			}
			refused := func(when string) {
				t.Helper()
				for _, v := range []packet.Version{packet.V31, packet.V311, packet.V5} {
					for _, user := range []string{"bob", ""} {
						if _, code := connect(v, user); code != packet.CodeClientIdentifierNotValid {
							t.Errorf("%s, user %q, %s: CONNACK %s", when, user, v, code)
						}
					}
				}
			}
			refused("connected")
			ann.ExpectNothing()
			ann.Disconnect()
			refused("away")
			if _, code = connect(packet.V5, "ann", mqtttest.Expiry(0)); code != 0 {
				t.Errorf("she comes back: CONNACK %s", code)
			}
			if ann, code = connect(packet.V5, "ann", mqtttest.Expiry(0)); code != 0 { // and takes over
				t.Errorf("she comes back again: CONNACK %s", code)
			}
			ann.Disconnect()
			eventually(t, "the end of the session", func() bool { _, code := connect(packet.V5, "bob"); return code == 0 })
		}
	})
}

// TestSessionOwnerAfterAnonymous: a session from the time when clients were anonymous belongs to their
// address. It goes to its client's user when that has connected once without session-owner.
func TestSessionOwnerAfterAnonymous(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p, users := startNode(t), passwordFlag(t, "ann")
		run := func(ids []string, want packet.Code, user string, flags ...string) {
			t.Helper()
			p = restart(t, p, flags...)
			for _, id := range ids {
				c := p.Dial(packet.V5)
				code := c.TryConnect(mqtttest.ID(id), mqtttest.Expiry(3600), loginIfAny(user)).Code
				if code != want {
					t.Errorf("%v, user %q, client %s: CONNACK %s, want %s", flags, user, id, code, want)
				}
				if code == 0 {
					c.Disconnect()
				}
			}
		}
		run([]string{"a", "b"}, 0, "", "--allow-anonymous")
		run([]string{"a"}, 0, "ann", users)
		run([]string{"a"}, 0, "ann", users, "--session-owner=user")
		run([]string{"b"}, packet.CodeClientIdentifierNotValid, "ann", users, "--session-owner=user")
	})
}

// loginIfAny leaves the client anonymous if user is empty.
func loginIfAny(user string) mqtttest.Option {
	if user == "" {
		return func(*packet.Connect) {}
	}
	return servertest.LoginAs(user)
}
