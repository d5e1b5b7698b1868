package main

import (
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/mqtttest"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/internal/servertest"
)

// startBoth gives a configuration to Mosquitto and, converted, to Shoal, and returns the addresses of
// their listeners. The text begins below the line of the first listener; a line LISTENER begins another.
func startBoth(t *testing.T, text string, files map[string]string) (theirs, ours []string) {
	t.Helper()
	server, _ := mosquittoPrograms(t)
	dir := t.TempDir()
	servertest.WriteFiles(t, dir, files)
	text = strings.ReplaceAll(text, "DIR", dir)
	theirs = []string{""}
	for strings.Contains(text, "LISTENER") {
		theirs = append(theirs, unusedAddr(t))
		text = strings.Replace(text, "LISTENER", "listener "+portOf(theirs[len(theirs)-1])+" 127.0.0.1", 1)
	}
	theirs[0] = startMosquitto(t, server, dir, text)
	text = string(read(t, filepath.Join(dir, "mosquitto.conf")))
	for _, addr := range theirs {
		ours = append(ours, unusedAddr(t))
		text = strings.Replace(text, "listener "+portOf(addr)+" ", "listener "+portOf(ours[len(ours)-1])+" ", 1)
	}
	startConverted(t, dir, text)
	return theirs, ours
}

// TestFromMosquittoPerListener: with per_listener_settings, each listener lets the same clients in,
// and these may publish to the same topics.
func TestFromMosquittoPerListener(t *testing.T) {
	t.Parallel()
	theirs, ours := startBoth(t, `per_listener_settings true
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
	})
	may := func(addr, user, id string) (topics []string) {
		c, err := mqtttest.Dial(addr, packet.V5, deadline)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		p := packet.Connect{ClientID: id, CleanStart: true}
		if user != "" {
			servertest.LoginAs(user)(&p)
		}
		if ack, err := c.Connect(p, deadline); err != nil || ack.Code.Failed() {
			return nil
		}
		client := mqtttest.New(t, c)
		for _, topic := range []string{"a", "b", "open", "ann", "device"} {
			client.Write(&packet.Publish{Topic: []byte(topic), QoS: packet.QoS1, PacketID: client.NextID()})
			if !mqtttest.Expect[*packet.Ack](client).Code.Failed() {
				topics = append(topics, topic)
			}
		}
		return append(topics, "connect")
	}
	letIn := 0
	for i := range theirs {
		for _, user := range []string{"", "ann", "bob"} {
			for _, id := range []string{"", "device"} {
				their, our := may(theirs[i], user, id), may(ours[i], user, id)
				if !slices.Equal(their, our) {
					t.Errorf("listener %d, user %q, client %q: Mosquitto allows %q, Shoal %q", i, user, id, their, our)
				}
				letIn += min(len(our), 1)
			}
		}
	}
	if letIn != 6+1+4+2 {
		t.Errorf("%d clients got in", letIn)
	}
}

// backlog publishes these payloads while a subscriber takes none: a persistent one is away, and a
// clean one does not acknowledge. It returns the payloads that the subscriber gets afterwards.
func backlog(t *testing.T, addr string, persistent bool, payloads []string) (got []string) {
	t.Helper()
	id := fmt.Sprint("persistent-", persistent)
	connect := func() *mqtttest.Client {
		c := mqtttest.DialTest(t, addr, packet.V311)
		c.Connect(mqtttest.ID(id), func(p *packet.Connect) { p.CleanStart = !persistent })
		return c
	}
	reader, writer := connect(), mqtttest.DialTest(t, addr, packet.V311)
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
	t.Parallel()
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
			theirs, ours := startBoth(t, "allow_anonymous true\n"+c.lines, nil)
			for _, persistent := range []bool{false, true} {
				their, our := backlog(t, theirs[0], persistent, c.payloads), backlog(t, ours[0], persistent, c.payloads)
				t.Logf("persistent %t: %d from Mosquitto, %d from Shoal", persistent, len(their), len(our))
				if min(len(their), len(our)) < c.kept || max(len(their), len(our)) > c.kept+c.more || !slices.Equal(their[:c.kept], our[:c.kept]) {
					t.Errorf("persistent %t: want the same %d to %d", persistent, c.kept, c.kept+c.more)
				}
			}
		})
	}
}

// TestFromMosquittoKeepAlive: MQTT 5 clients are told the same Keep Alive.
func TestFromMosquittoKeepAlive(t *testing.T) {
	t.Parallel()
	theirs, ours := startBoth(t, "allow_anonymous true\nmax_keepalive 60", nil)
	for asked, want := range map[uint16]uint16{0: 60, 30: 0, 600: 60} {
		for _, addr := range []string{theirs[0], ours[0]} {
			if got := mqtttest.DialTest(t, addr, packet.V5).Connect(mqtttest.KeepAlive(asked)).ServerKeepAlive; got != want {
				t.Errorf("%d became %d, want %d; Shoal: %t", asked, got, want, addr == ours[0])
			}
		}
	}
}

// TestFromMosquittoDuplicates: allow_duplicate_messages false takes no copy from an MQTT 5 client.
func TestFromMosquittoDuplicates(t *testing.T) {
	t.Parallel()
	theirs, ours := startBoth(t, "allow_anonymous true\nallow_duplicate_messages false", nil)
	for _, addr := range []string{theirs[0], ours[0]} {
		for v, want := range map[packet.Version]int{packet.V311: 1, packet.V5: 2} {
			reader, writer := mqtttest.DialTest(t, addr, v), mqtttest.DialTest(t, addr, v)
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
	}
}
