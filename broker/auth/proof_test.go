package auth

import (
	"context"
	"crypto/sha512"
	"encoding/base64"
	"errors"
	"log/slog"
	"net"
	"os"
	"testing"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/brokertest"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// quickLine is a line of a password file whose hash takes no time.
func quickLine(user, password, salt string) string {
	sum := sha512.Sum512([]byte(password + salt))
	return user + ":$6$" + base64.StdEncoding.EncodeToString([]byte(salt)) + "$" + base64.StdEncoding.EncodeToString(sum[:]) + "\n"
}

func rewrite(t *testing.T, path, content string, load func() error) error {
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Error(err)
	}
	return load()
}

// servePasswords runs a broker whose listener asks a. wrap may put something before its cluster.
func servePasswords(t *testing.T, a access.Authenticator, wrap func(broker.Cluster) broker.Cluster) (*broker.Broker, string) {
	b := broker.New(broker.Config{Log: slog.New(slog.DiscardHandler), NodeID: "n1"})
	b.Attach(wrap(brokertest.New(b)))
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go b.Serve(context.Background(), &broker.Listener{Listener: l, Authenticator: a})
	t.Cleanup(func() { b.Close(context.Background()) })
	return b, l.Addr().String()
}

func unwrapped(c broker.Cluster) broker.Cluster { return c }

func asUser(user string) mqtttest.Option {
	return func(p *packet.Connect) {
		p.ClientID, p.HasUsername, p.Username, p.HasPassword, p.Password = user, true, user, true, []byte("x")
	}
}

func TestChangedUsersAreDisconnected(t *testing.T) {
	same := quickLine("same", "x", "a")
	all := same + quickLine("removed", "x", "a") + quickLine("changed", "x", "a") + quickLine("salted", "x", "a")
	p := newTestPasswords(t, all)
	b, addr := servePasswords(t, Chain{p}, unwrapped)
	clients := map[string]*mqtttest.Client{}
	for user, v := range map[string]packet.Version{"same": packet.V5, "removed": packet.V5, "changed": packet.V311, "salted": packet.V5} {
		clients[user] = mqtttest.DialTest(t, addr, v)
		clients[user].Connect(asUser(user))
	}

	if rewrite(t, p.path, same+"salted:$6$YQ", p.Load) == nil {
		t.Error("half a line is no error")
	}
	b.CheckProofs()
	for _, c := range clients {
		c.ExpectNothing()
	}

	if err := rewrite(t, p.path, quickLine("salted", "x", "b")+quickLine("changed", "y", "a")+same, p.Load); err != nil {
		t.Fatal(err)
	}
	b.CheckProofs()
	clients["removed"].ExpectDisconnect(packet.CodeAdministrativeAction)
	clients["changed"].ExpectClosed()
	clients["salted"].ExpectNothing()

	// A file that was empty for a moment, and then has the same lines, ends nothing.
	for _, content := range []string{"", same + quickLine("salted", "x", "b")} {
		if err := rewrite(t, p.path, content, p.Load); err != nil {
			t.Fatal(err)
		}
	}
	b.CheckProofs()
	clients["salted"].ExpectNothing()
	clients["same"].ExpectNothing()
}

// hashThen is a hash that every password matches. Meanwhile it calls a function.
type hashThen func()

func (f hashThen) verify([]byte) bool { f(); return true }

func TestFileChangesDuringHash(t *testing.T) {
	for next, want := range map[string]error{"": ErrNotMine, quickLine("u", "y", "a"): access.ErrBadCredentials, quickLine("u", "x", "a"): nil} {
		p := newTestPasswords(t, "")
		h := hashThen(func() { rewrite(t, p.path, next, p.Load) })
		p.users.Store(&passwordFile{users: map[string]entry{"u": {"line", h}}})
		if who, err := p.Authenticate(t.Context(), login("u", "x")); !errors.Is(err, want) || err == nil && who.Proof.Check() != nil {
			t.Errorf("%q: %v, want %v", next, err, want)
		}
	}
}

// authenticatorThen calls a function after each login.
type authenticatorThen struct {
	access.Authenticator
	then func()
}

func (a authenticatorThen) Authenticate(ctx context.Context, c *access.Credentials) (*access.Identity, error) {
	defer a.then()
	return a.Authenticator.Authenticate(ctx, c)
}

// clusterThen calls a function when a client is about to get its session.
type clusterThen struct {
	broker.Cluster
	then func()
}

func (c clusterThen) Ready() error {
	c.then()
	return c.Cluster.Ready()
}

// TestFileChangesBeforeConnack: the check of all connections misses a client that is not served yet.
func TestFileChangesBeforeConnack(t *testing.T) {
	p := newTestPasswords(t, quickLine("u", "x", "a"))
	remove := func() { rewrite(t, p.path, "", p.Load) }
	_, addr := servePasswords(t, authenticatorThen{p, remove}, unwrapped)
	if ack := mqtttest.DialTest(t, addr, packet.V5).TryConnect(asUser("u")); ack.Code != packet.CodeNotAuthorized {
		t.Errorf("removed after the login: %s", ack.Code)
	}

	rewrite(t, p.path, quickLine("u", "x", "a"), p.Load)
	_, addr = servePasswords(t, p, func(c broker.Cluster) broker.Cluster { return clusterThen{c, remove} })
	c := mqtttest.DialTest(t, addr, packet.V5)
	c.Connect(asUser("u"))
	c.ExpectDisconnect(packet.CodeAdministrativeAction)
}

func TestSCRAMProof(t *testing.T) {
	line := "u:" + hashed(t, "scram-sha-256", "x") + "\n"
	s := newTestSCRAM(t, line)
	for _, chain := range []Chain{{s}, {part{who: &access.Identity{Username: "device", By: "certificate"}}, s}} {
		rewrite(t, s.path, line, s.Load)
		who, err := dance(t, chain, &access.Credentials{ClientID: "c", Method: scramMethod}, "u", "x", "")
		if err != nil {
			t.Fatal(err)
		}
		for content, holds := range map[string]bool{"# same\n" + line: true, "": false, "u:" + hashed(t, "scram-sha-256", "y"): false} {
			if err := rewrite(t, s.path, content, s.Load); err != nil || (access.CheckProofs(who, nil) == nil) != holds {
				t.Errorf("%s with %q: want %t (%v)", who.By, content, holds, err)
			}
		}
	}
}
