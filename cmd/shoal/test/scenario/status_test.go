package scenario_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

const siteStatus = "$SYS/clients/site%2F7/status"

// statusOf receives messages until one tells the status of the client site/7.
func statusOf(c *mqtttest.Client) (p *packet.Publish, connection string) {
	for p = mqtttest.Expect[*packet.Publish](c); string(p.Topic) != siteStatus; {
		p = mqtttest.Expect[*packet.Publish](c)
	}
	properties, err := packet.ParseForward(p.Forward)
	for _, u := range properties.UserProperties {
		if err == nil && u.Key == "connection" {
			connection = u.Value
		}
	}
	return p, connection
}

// TestClientStatus: with client-status on, subscribers learn when a connection begins and when it
// ends, and new subscribers get the present status. The filter # does not match it, and no client
// can publish it.
func TestClientStatus(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		d := startNode(t, "--client-status", "--shards=2")
		connect := func(id string) *mqtttest.Client {
			c := d.Dial(packet.V5)
			c.Connect(mqtttest.ID(id))
			return c
		}
		all, watch := connect("all"), connect("watch")
		all.Subscribe("#", 0)
		watch.Write(&packet.Subscribe{PacketID: watch.NextID(), Subscriptions: []packet.Subscription{{Filter: "$SYS/clients/+/status"}}})
		for subscribed := false; !subscribed; { // the statuses of these two clients may come before SUBACK
			p, err := watch.Receive(mqtttest.Timeout)
			if err != nil {
				t.Fatal(err)
			}
			ack, is := p.(*packet.Suback)
			if subscribed = is; is && ack.Codes[0] != 0 {
				t.Fatalf("SUBACK %s", ack.Codes[0])
			}
		}
		site := connect("site/7")
		p, online := statusOf(watch)
		if string(p.Payload) != "online" || online == "" || p.Retain {
			t.Errorf("a connection begins with %s (retain %t), %q", p.Payload, p.Retain, online)
		}
		late := connect("late")
		late.Subscribe(siteStatus, 0)
		if p, connection := statusOf(late); string(p.Payload) != "online" || connection != online || !p.Retain {
			t.Errorf("a new subscriber gets %s (retain %t) of connection %s, not %s", p.Payload, p.Retain, connection, online)
		}
		site.Write(&packet.Publish{Topic: []byte(siteStatus), Payload: []byte("dead"), QoS: 1, PacketID: site.NextID()})
		if ack := mqtttest.Expect[*packet.Ack](site); ack.Code != packet.CodeTopicNameInvalid {
			t.Errorf("a client publishes its status: %s", ack.Code)
		}
		site.Write(&packet.Disconnect{})
		if p, connection := statusOf(late); string(p.Payload) != "offline" || connection != online || p.Retain {
			t.Errorf("then %s (retain %t) of connection %s, not %s", p.Payload, p.Retain, connection, online)
		}
		all.ExpectNothing()
	})
}

// TestRestoreAnnouncesClientsAsOffline: who was online at the backup goes offline with the restore, and that comes before the
// status of its next connection.
func TestRestoreAnnouncesClientsAsOffline(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		const devices, back = 2000, 10
		flags, file := []string{"--client-status", "--client-status-details"}, filepath.Join(t.TempDir(), "backup")
		old := startNode(t, append(flags, "--shards=2")...)
		connect := func(p *node, id string, more ...mqtttest.Option) *mqtttest.Client {
			c := p.Dial(packet.V5)
			c.AutoAck = true
			c.Connect(append(more, mqtttest.ID(id))...)
			return c
		}
		table := connect(old, "table", keepsSession)
		table.Subscribe("$SYS/clients/+/status", 1)
		table.Close()
		for i := range devices {
			connect(old, fmt.Sprint("d", i), mqtttest.Expiry(uint32(i%2*3600)))
		}
		leaving := connect(old, "leaving")
		time.Sleep(time.Second)
		connect(old, "early").Disconnect()
		time.Sleep(time.Millisecond)
		leaving.Disconnect() // its status waits for the next announcement
		expectOutput(t, old, "", "backup", file)
		old.Machine.Kill()

		p := startNode(t, append(flags, "--shards=1")...)
		p.Machine.Disk.Slow(200 * time.Millisecond) // so that the statuses take longer than a login
		expectOutput(t, p, "\nrestored\n", "restore", file)
		for i := range back {
			connect(p, fmt.Sprint("d", 999-i)) // the last in the backup
		}
		table, statuses := connect(p, "table", keepsSession), map[string][]string{}
		for {
			got, err := table.Receive(5 * time.Second)
			if err != nil {
				break
			}
			m := got.(*packet.Publish)
			properties, err := packet.ParseForward(m.Forward)
			must(err)
			for _, u := range properties.UserProperties {
				if u.Key == "client" {
					statuses[u.Value] = append(statuses[u.Value], string(m.Payload))
				}
			}
		}
		want := map[string][]string{"leaving": {"online", "offline"}}
		for i := range devices {
			want[fmt.Sprint("d", i)] = want["leaving"]
		}
		for i := range back {
			want[fmt.Sprint("d", 999-i)] = []string{"online", "offline", "online"}
		}
		for id := range want {
			if !slices.Equal(statuses[id], want[id]) {
				t.Fatalf("%s: %q, want %q", id, statuses[id], want[id])
			}
		}
	})
}
