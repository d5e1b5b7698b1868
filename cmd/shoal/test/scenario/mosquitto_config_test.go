package scenario_test

import (
	"crypto/tls"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/mqttclient"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// certifiedListener returns the lines of a listener that requires a certificate, and a way to bring one.
func certifiedListener(t *testing.T) (lines string, way mqttclient.Dialer) {
	cert, key := servertest.KeyPair(t, t.TempDir())
	device, err := tls.LoadX509KeyPair(cert, key)
	must(err)
	return fmt.Sprintf("LISTENER\ncertfile %s\nkeyfile %s\ncafile %[1]s\nrequire_certificate true\n", cert, key),
		mqttclient.Dialer{Network: "tcp", TLS: &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{device}}}
}

// logins returns the logins that a listener lets in, of four.
func (b compared) logins(listener int, way mqttclient.Dialer) (letIn []string) {
	for i, login := range []mqtttest.Option{asUser("ann", "secret"), asUser("ann", "wrong"), asUser("bob", "secret"), loginIfAny("")} {
		if b.enters(listener, way, packet.V311, login) {
			letIn = append(letIn, fmt.Sprintf("login %d at listener %d", i, listener))
		}
	}
	return letIn
}

// TestFromMosquitto: both let the same clients in at each listener, and these may do the same.
func TestFromMosquitto(t *testing.T) {
	secure, device := certifiedListener(t)
	text := "password_file DIR/passwords\nacl_file DIR/rules\nLISTENER\nprotocol websockets\n" + secure + "use_identity_as_username true"
	files := map[string]string{"passwords": servertest.UsersFile("ann"), "rules": "user ann\ntopic readwrite #\npattern write line/%u/state\n"}
	theirs, ours := askBoth(t, text, files, func(b compared) []string {
		reader, writer := b.dial(packet.V311), b.enter(2, device, packet.V311, mqtttest.ID("writer"))
		if writer == nil {
			b.t.Fatal(b.name, "refuses the device")
		}
		reader.Connect(mqtttest.ID("reader"), servertest.LoginAs("ann"))
		reader.Subscribe("#", packet.QoS0)
		writer.Publish("line/other/state", "forbidden", packet.QoS1)
		writer.Publish("line/device/state", "allowed", packet.QoS1)
		reader.ExpectPublish("line/device/state", "allowed")
		return slices.Concat(b.logins(0, overTCP), b.logins(1, overWS), b.logins(2, device), b.logins(2, overTLS))
	})
	expectSame(t, theirs, ours, 6) // ann with her password, and the device whatever it says
}

// TestFromMosquittoAnonymousDevices: a listener asks for certificates, but not for their names, and
// anonymous clients may come. Mosquitto lets a device in that has a certificate and no user name.
func TestFromMosquittoAnonymousDevices(t *testing.T) {
	secure, device := certifiedListener(t)
	theirs, ours := askBoth(t, "password_file DIR/passwords\nallow_anonymous true\n"+secure, map[string]string{"passwords": servertest.UsersFile("ann")},
		func(b compared) []string { return b.logins(1, device) })
	expectSame(t, theirs, ours, 2)
}

// TestFromMosquittoPerListener: with per_listener_settings, each listener lets the same clients in,
// and these may publish to the same topics.
func TestFromMosquittoPerListener(t *testing.T) {
	theirs, ours := askBoth(t, `per_listener_settings true
allow_anonymous true
LISTENER
password_file DIR/ann
acl_file DIR/a
allow_zero_length_clientid false
LISTENER
password_file DIR/bob
acl_file DIR/b
allow_anonymous true
LISTENER
password_file DIR/ann
acl_file DIR/clients
use_username_as_clientid true
LISTENER`, map[string]string{
		"ann": servertest.UsersFile("ann"), "bob": servertest.UsersFile("bob"),
		"a": "user ann\ntopic a\n", "b": "topic open\nuser bob\ntopic b\n", "clients": "pattern %c\n",
	}, func(b compared) (letIn []string) {
		for i := range b.addrs {
			for _, user := range []string{"", "ann", "bob"} {
				for _, id := range []string{"", "device"} {
					if c := b.enter(i, overTCP, packet.V5, loginIfAny(user), mqtttest.ID(id)); c != nil {
						topics := slices.DeleteFunc([]string{"a", "b", "open", "ann", "device"}, func(topic string) bool { return publishQoS1(c, topic).Failed() })
						letIn = append(letIn, fmt.Sprintf("listener %d, user %s, client %s: %s", i, user, id, topics))
						c.Close()
					}
				}
			}
		}
		return letIn
	})
	expectSame(t, theirs, ours, 6+1+4+2)
}

// backlog publishes these payloads while a subscriber takes none: a persistent one is away, and a
// clean one does not acknowledge. It returns the payloads that the subscriber gets afterwards.
func backlog(b compared, persistent bool, payloads []string) (got []string) {
	id := fmt.Sprint("persistent-", persistent)
	connect := func() *mqtttest.Client {
		c := b.dial(packet.V311)
		c.Connect(mqtttest.ID(id), func(p *packet.Connect) { p.CleanStart = !persistent })
		return c
	}
	reader, writer := connect(), b.dial(packet.V311)
	reader.Subscribe(id, packet.QoS1)
	if persistent {
		reader.Disconnect()
	}
	writer.Connect(mqtttest.ID("writer"))
	for some := range slices.Chunk(payloads, 100) {
		for _, payload := range some {
			writer.Write(&packet.Publish{Topic: []byte(id), Payload: []byte(payload), QoS: packet.QoS1, PacketID: writer.NextID()})
		}
		for range some {
			mqtttest.Expect[*packet.Ack](writer)
		}
	}
	if persistent {
		reader = connect()
	}
	reader.AutoAck = true
	for {
		came := reader.Ping()
		for _, p := range came {
			payload := string(p.(*packet.Publish).Payload)
			if payload == "end" {
				return got
			}
			got = append(got, payload)
		}
		if len(came) == 0 { // a queue that is still full drops it
			writer.Publish(id, "end", packet.QoS1)
		}
	}
}

// TestFromMosquittoLimits: clean and persistent sessions get what they get from Mosquitto.
func TestFromMosquittoLimits(t *testing.T) {
	skipIfShort(t)
	numbered := func(n, bytes int) (all []string) {
		for i := range n {
			all = append(all, strconv.Itoa(i)+strings.Repeat(" ", bytes))
		}
		return all
	}
	for name, c := range map[string]struct {
		lines    string
		payloads []string
		// kept is how many arrive. Mosquitto has room for some more while the client is connected.
		kept, more int
	}{
		"short queue":   {"max_queued_messages 5\nmax_inflight_messages 2", numbered(30, 0), 5, 4},
		"long queue":    {"max_queued_messages 1500\nmax_inflight_messages 2", numbered(1600, 0), 1500, 4},
		"endless queue": {"max_queued_messages 0", numbered(1600, 0), 1600, 0},
		"queued bytes":  {"max_queued_bytes 10500\nmax_inflight_messages 1", numbered(30, 1000), 10, 2},
		"payloads":      {"message_size_limit 4", []string{"1234", "12345", "1"}, 2, 0},
		"large packets": {"", numbered(1, 1_500_000), 1, 0},
	} {
		t.Run(name, func(t *testing.T) {
			theirs, ours := askBoth(t, "allow_anonymous true\n"+c.lines, nil, func(b compared) map[bool][]string {
				return map[bool][]string{false: backlog(b, false, c.payloads), true: backlog(b, true, c.payloads)}
			})
			for persistent, their := range theirs {
				our := ours[persistent]
				t.Logf("persistent %t: %d from Mosquitto, %d from Shoal", persistent, len(their), len(our))
				switch {
				case min(len(their), len(our)) < c.kept || max(len(their), len(our)) > c.kept+c.more:
					t.Errorf("persistent %t: want %d to %d", persistent, c.kept, c.kept+c.more)
				case c.more == 0 && !slices.Equal(their, our):
					t.Errorf("persistent %t: want the same messages", persistent)
				case our[len(our)-1] != c.payloads[len(c.payloads)-1]: // a full queue of Mosquitto keeps the oldest
					t.Errorf("persistent %t: the newest message is lost", persistent)
				}
			}
		})
	}
}

// TestFromMosquittoKeepAlive: MQTT 5 clients are told the same Keep Alive.
func TestFromMosquittoKeepAlive(t *testing.T) {
	theirs, ours := askBoth(t, "allow_anonymous true\nmax_keepalive 60", nil, func(b compared) (told [3]uint16) {
		for i, asked := range []uint16{0, 30, 600} {
			told[i] = b.dial(packet.V5).Connect(mqtttest.KeepAlive(asked)).ServerKeepAlive
		}
		return told
	})
	if want := [3]uint16{60, 0, 60}; theirs != want || ours != want {
		t.Errorf("Mosquitto tells %d, Shoal %d, want %d", theirs, ours, want)
	}
}

// TestFromMosquittoDuplicates: allow_duplicate_messages false takes no copy from an MQTT 5 client.
func TestFromMosquittoDuplicates(t *testing.T) {
	askBoth(t, "allow_anonymous true\nallow_duplicate_messages false", nil, func(b compared) any {
		for v, want := range map[packet.Version]int{packet.V311: 1, packet.V5: 2} {
			reader, writer := b.dial(v), b.dial(v)
			reader.Connect(mqtttest.ID("reader"))
			writer.Connect(mqtttest.ID("writer"))
			for i, filter := range []string{"x/#", "x/door"} {
				p := packet.Subscribe{Subscriptions: []packet.Subscription{{Filter: filter}}}
				if v == packet.V5 {
					p.SubscriptionID = uint32(i + 1)
				}
				reader.SubscribeWith(p)
			}
			writer.Publish("x/door", "open", packet.QoS0)
			writer.Publish("x/end", "end", packet.QoS0)
			for range want {
				reader.ExpectPublish("x/door", "open")
			}
			reader.ExpectPublish("x/end", "end")
		}
		return nil
	})
}
