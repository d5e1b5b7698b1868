package broker_test

import (
	"context"
	"errors"
	"testing"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/test/brokertest"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// answerByName accepts each user but those that it has an error for.
type answerByName map[string]error

func (a answerByName) Authenticate(_ context.Context, c *access.Credentials) (*access.Identity, error) {
	if err := a[c.Username]; err != nil {
		return nil, err
	}
	return &access.Identity{Username: c.Username}, nil
}

// TestTemporaryRefusalCloses: with CloseTemporaryRefusals, a refusal that passes by itself has no CONNACK, and is
// counted with its reason. Other refusals keep theirs.
func TestTemporaryRefusalCloses(t *testing.T) {
	as := func(user string) mqtttest.Option {
		return func(p *packet.Connect) { p.HasUsername, p.Username = true, user }
	}
	failOpen := func(err error) func(*node) { return func(n *node) { n.cluster.Fail(brokertest.Open, err) } }
	for name, test := range map[string]struct {
		user    string
		prepare func(*node)
		code    packet.Code
		reason  string // empty for a lasting refusal
	}{
		"no majority":      {"ann", func(n *node) { n.cluster.SetReady(errors.New("no quorum")) }, packet.CodeServerUnavailable, "unavailable"},
		"no leader":        {"ann", failOpen(errors.New("no leader")), packet.CodeServerUnavailable, "unavailable"},
		"back end is down": {"unchecked", nil, packet.CodeServerUnavailable, "unavailable"},
		"busy shard":       {"ann", failOpen(session.ErrBusy), packet.CodeServerBusy, "busy"},
		"guessed user":     {"guessed", nil, packet.CodeServerBusy, "busy"},
		"flapping": {"ann", func(n *node) {
			n.connect(packet.V5, "c", as("ann"))
			n.connect(packet.V5, "c", as("ann"))
		}, packet.CodeBanned, "flapping"},
		"connections of a user": {"single", func(n *node) { n.connect(packet.V5, "other", as("single")) }, packet.CodeQuotaExceeded, "quota"},
		"wrong password":        {"wrong", nil, packet.CodeBadUserNameOrPassword, ""},
		"banned":                {"banned", nil, packet.CodeBanned, ""},
		"too many sessions":     {"ann", failOpen(session.ErrQuota), packet.CodeQuotaExceeded, ""},
	} {
		t.Run(name, func(t *testing.T) {
			for _, closes := range []bool{false, true} {
				n := start(t, func(c *broker.Config) {
					c.CloseTemporaryRefusals = closes
					c.Authenticator = answerByName{
						"unchecked": errors.New("timeout"), "guessed": access.ErrTooManyGuesses, "wrong": access.ErrBadCredentials, "banned": access.ErrBanned,
					}
					c.Flapping.Events = 2
					c.Users = map[string]*admission.UserLimits{"single": {Quota: admission.Quota{MaxConnections: 1}}}
				})
				if test.prepare != nil {
					test.prepare(n)
				}
				closed := 0.0
				for _, v := range []packet.Version{packet.V5, packet.V311} {
					c := n.dial(v)
					if closes && test.reason != "" {
						c.Write(&packet.Connect{ClientID: "c", CleanStart: true, HasUsername: true, Username: test.user})
						closed++
					} else if ack := c.TryConnect(mqtttest.ID("c"), as(test.user)); !ack.Code.Failed() || v == packet.V5 && ack.Code != test.code {
						t.Errorf("%s: CONNACK %s, want %s", v, ack.Code, test.code)
					}
					c.ExpectClosed()
				}
				const metric = "shoal_connects_refused_silently_total"
				if all, these := n.metric(metric), n.metric(metric, test.reason); all != closed || these != closed {
					t.Errorf("%v are counted, %v of them as %q; want %v", all, these, test.reason, closed)
				}
				if got := n.metric("shoal_connects_refused_total"); got != 2 {
					t.Errorf("%v refusals are counted, want 2", got)
				}
			}
		})
	}
}

// TestRedirectWithSilentRefusals: a client that has to leave is still told where to go.
func TestRedirectWithSilentRefusals(t *testing.T) {
	n := start(t, func(c *broker.Config) {
		c.CloseTemporaryRefusals = true
		c.Elsewhere = func([]string) string { return "n2:1883" }
	})
	c := n.connect(packet.V5, "c")
	n.broker.LetGo(t.Context(), false)
	c.ExpectDisconnect(packet.CodeUseAnotherServer)
}
