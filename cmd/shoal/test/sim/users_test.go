package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/users"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

const (
	userLogsIn  = "a new user logs in at every node"
	userRevoked = "a revoked user is not served"

	// revokedWithin is how soon the connections of a revoked user end.
	revokedWithin = 2 * time.Second
)

// revocation is a way to take a user's access away. It may be repeated.
type revocation struct {
	name string
	// disconnects is false for a rule, which leaves the connections open.
	disconnects bool
	do          func(ctx context.Context, at *process, user string) error
}

var revocations = []revocation{
	{"remove", true, func(ctx context.Context, at *process, user string) error {
		_, err := at.Users().Remove(ctx, users.Query{Name: user})
		if r := (*users.Refusal)(nil); errors.As(err, &r) && r.Cause == users.NotFound { // an earlier try has worked
			return nil
		}
		return err
	}},
	{"disable", true, func(ctx context.Context, at *process, user string) error {
		yes := true
		_, err := at.Users().Change(ctx, types.UserChange{Name: user, Disabled: &yes})
		return err
	}},
	{"end", true, func(ctx context.Context, at *process, user string) error {
		end := time.Now().Add(time.Duration(at.Skew.Load())).Add(-time.Minute).Format(time.RFC3339) // other clocks may be before it
		_, err := at.Users().Change(ctx, types.UserChange{Name: user, Expires: &end})
		return err
	}},
	{"replace the secret of", true, func(ctx context.Context, at *process, user string) error {
		_, err := at.Users().AddSecret(ctx, types.NewSecret{Name: user})
		return err
	}},
	{"deny the group of", false, func(ctx context.Context, at *process, user string) error {
		_, err := at.Users().AddRule(ctx, types.NewRule{Group: user, Rule: types.Rule{Deny: []string{"publish", "subscribe"}, Topics: []string{"#"}}})
		return err
	}},
}

// addUsers adds and revokes one user after the other until the load ends. r must not be the source of a
// seed's plan.
func (l *load) addUsers(r *rand.Rand) {
	l.running.Go(func() {
		for count := 1; worldtest.Pause(l.ctx, between(r, 0, 2*time.Second)) && !l.IsEnding(); count++ {
			u := &userProbe{probe: probe{l.w, l.ctx, r, fmt.Sprint("user", count)}, how: pick(r, revocations...)}
			if u.add() {
				u.visitAll(between(r, 0, pick(r, 10*time.Millisecond, 5*time.Second)))
				u.revoke()
				u.checkAll(&l.running)
			}
		}
	})
}

// userProbe is the life of one user, who has a device at each node.
type userProbe struct {
	probe
	how     revocation
	secret  string
	devices []*device
	revoked time.Time // when the revocation returned; zero if it has failed
}

// device is a connection of the user. witness is an anonymous client of the same node, and may be nil. Both
// have subscribed to topic.
type device struct {
	*conn
	witness *conn
	topic   string
	// idle: nothing is published after the revocation, so no packet makes the node notice it.
	idle bool
}

func (u *userProbe) add() bool {
	return nil == u.command(u.rand, "add "+u.name, func(ctx context.Context, at *process) error {
		added, err := at.Users().Add(ctx, types.NewUser{Name: u.name, Groups: []string{u.name}})
		u.secret = added.Secret
		return err
	})
}

// login returns the connection if CONNACK has come, whatever it says.
func (u *userProbe) login(ctx context.Context, at *process, client string, expiry uint32) *conn {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	c := u.dial(ctx, at, usersPort, "")
	if c == nil {
		return nil
	}
	hello := &packet.Connect{
		Version: packet.V5, ClientID: client, CleanStart: true, HasSessionExpiry: true, SessionExpiry: expiry,
		HasUsername: true, Username: u.name, HasPassword: true, Password: []byte(u.secret),
	}
	if c.doomed = true; !c.Handshake(ctx, hello) {
		c.Close()
		return nil
	}
	return c
}

// visitAll connects a device to each node at once, and keeps them connected for a time.
func (u *userProbe) visitAll(stay time.Duration) {
	var visits sync.WaitGroup
	var mu sync.Mutex
	for _, at := range u.processes() {
		p := &probe{u.world, u.ctx, fork(u.rand), u.name + "-" + at.Name}
		visits.Go(func() {
			if d := u.connectDevice(p, at, stay); d != nil {
				mu.Lock()
				defer mu.Unlock()
				u.devices = append(u.devices, d)
			}
		})
	}
	visits.Wait()
}

func (u *userProbe) connectDevice(p *probe, at *process, stay time.Duration) *device {
	ctx, cancel := context.WithTimeout(u.ctx, 3*time.Second)
	defer cancel()
	c := u.login(ctx, at, p.name, pick[uint32](p.rand, 0, 5))
	if c == nil {
		return nil
	}
	if code := c.Connack.Code; code.Failed() {
		if c.Close(); code == packet.CodeBadUserNameOrPassword || code == packet.CodeNotAuthorized {
			u.Violate(userLogsIn, p.name, "%s refuses %s, who has been added: %v", at, u.name, code)
		} else {
			c.Refused(c.Opened, "CONNECT", code)
		}
		return nil
	}
	u.Count("logins")
	d := &device{conn: c, topic: "probe/" + p.name, idle: oneIn(p.rand, 4)}
	c.doomed = false
	c.Subscribe(ctx, d.topic, packet.QoS1, nil)
	if d.witness = u.connect(ctx, at, mqttPort, &packet.Connect{Version: packet.V5, ClientID: p.name + "-witness", CleanStart: true}, time.Minute); d.witness != nil {
		d.witness.Subscribe(ctx, d.topic, packet.QoS1, nil)
		d.witness.doomed = true
	}
	for end := time.Now().Add(stay); !c.Ended && time.Now().Before(end); {
		c.Next(end)
	}
	c.doomed = true
	return d
}

func (u *userProbe) revoke() {
	for try := 0; try < 3 && u.revoked.IsZero() && u.ctx.Err() == nil; try++ {
		if u.command(u.rand, u.how.name+" "+u.name, func(ctx context.Context, at *process) error { return u.how.do(ctx, at, u.name) }) == nil {
			u.revoked = time.Now()
			u.Count("revocations")
		}
	}
}

// checkAll tries the old connections and new ones at all nodes, in goroutines of tasks.
func (u *userProbe) checkAll(tasks *sync.WaitGroup) {
	for _, d := range u.devices {
		tasks.Go(func() { u.checkDevice(d) })
	}
	if u.revoked.IsZero() || !u.how.disconnects {
		return
	}
	for _, at := range u.processes() {
		tasks.Go(func() {
			client := u.name + "-late-" + at.Name
			if c := u.login(u.ctx, at, client, 0); c != nil {
				if c.Close(); !c.Connack.Code.Failed() {
					u.Violate(userRevoked, client, "%s accepts %s after \"%s\" has returned", at, u.name, u.how.name)
				}
			}
		})
	}
}

// checkDevice lets a device and its witness publish after the revocation. No message may pass in either direction,
// however long the node needs to hear of it, and the connection has to end.
func (u *userProbe) checkDevice(d *device) {
	defer d.Close()
	if d.witness != nil {
		defer d.witness.Close()
	}
	if u.revoked.IsZero() {
		return
	}
	violate := func(what string) {
		u.Violate(userRevoked, d.Client, "%s %s after \"%s %s\" has returned at %s", d.to, what, u.how.name, u.name, u.Clock(u.revoked))
	}
	for _, qos := range []packet.QoS{packet.QoS0, packet.QoS1} {
		for _, c := range []*conn{d.conn, d.witness} {
			if c != nil && !c.Ended && !d.idle {
				c.Send(&packet.Publish{Topic: []byte(d.topic), QoS: qos, PacketID: uint16(qos), Payload: []byte(c.Client)})
			}
		}
	}
	for over := false; !over && u.ctx.Err() == nil && !u.HasFailed(); {
		switch p := d.Next(time.Now().Add(500 * time.Millisecond)).(type) {
		case *packet.Publish:
			violate("delivers a message to " + d.Client)
		case *packet.Ack:
			if !p.Code.Failed() {
				violate("acknowledges a message of " + d.Client)
			}
		case nil:
			due := time.Since(u.revoked) > revokedWithin && u.isUndisturbed(d.to, time.Now().Add(-revokedWithin)) && !u.isSlow()
			if due && !d.Ended && u.how.disconnects {
				violate("keeps the connection of " + d.Client + " for 2 s")
			}
			over = due || d.Ended
		}
	}
	for end := time.Now().Add(revokedWithin); d.witness != nil && !d.witness.Ended && time.Now().Before(end); {
		if p, is := d.witness.Next(end).(*packet.Publish); is && string(p.Payload) == d.Client {
			violate("passes on a message of " + d.Client)
		}
	}
}

// TestRevokedWhileAway: a node that could not hear of a revocation, and is back before it closes its clients,
// serves nothing that the user has sent meanwhile.
func TestRevokedWhileAway(t *testing.T) {
	simulate(t, t.Name(), func(t *testing.T, h *servertest.History) {
		r := rand.New(rand.NewPCG(1, 2))
		w := newWorld(t, h, r, usual(3, 1))
		defer w.close()
		for i, how := range revocations {
			u := &userProbe{probe: probe{w, w.running, r, fmt.Sprint("user", i)}, how: how}
			if !w.awaitHealed() || !u.add() {
				t.Fatal("the user cannot be added")
			}
			u.visitAll(time.Second)
			leader, others := scene{world: w}.leaderOf("directory")
			for _, d := range u.devices {
				d.idle = d.to.machine == leader
			}
			heal := w.cut(others[:1], []*machine{leader, others[1]}, true)
			if err := how.do(w.running, leader.process.Load(), u.name); err != nil {
				t.Fatal(err)
			}
			u.revoked = time.Now()
			var checks sync.WaitGroup
			u.checkAll(&checks)
			time.Sleep(10 * time.Millisecond)
			heal()
			checks.Wait()
		}
		if logins := h.Counted("logins"); logins != 3*len(revocations) {
			t.Errorf("%d logins", logins)
		}
	})
}
