package scenario_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// resumeAndAck resumes a persistent session, whose client acknowledges all that it reads.
func resumeAndAck(p *node, client string) *mqtttest.Client {
	c := p.Dial(packet.V311)
	c.AutoAck = true
	c.Connect(mqtttest.ID(client), mqtttest.Resume(), mqtttest.KeepAlive(0))
	return c
}

func TestRetainedMessagesFollowABacklog(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := servertest.StartTiny(t, 1, "--shards=2").Process(0)
		want, got, last := map[string]string{}, map[string]string{}, 0
		retain := func(prefix string, count int) {
			for range count {
				last++
				m := &shoalpb.Message{Topic: fmt.Sprint(prefix, last%20), Qos: 1, Retain: true, Payload: fmt.Appendf(nil, "%04d", last)}
				want[m.Topic] = string(m.Payload)
				must(p.Node().Publish(t.Context(), m))
			}
		}
		retain("t/quiet/", 20)
		app := resumeAndAck(p, "app")
		app.Subscribe("t/busy/+", 1)
		app.Disconnect()
		retain("t/busy/", 400)
		time.Sleep(untilCheckpoint)
		if backlogFileBytes(p) == 0 {
			t.Fatal("the queue has no files")
		}
		for _, reads := range []int{0, 0, 10_000} {
			app = resumeAndAck(p, "app")
			app.AutoAck = reads > 0
			app.Write(&packet.Subscribe{PacketID: 1, Subscriptions: []packet.Subscription{{Filter: "t/#", QoS: 1}}})
			retain("t/busy/", 5)
			for range reads {
				next, err := app.Receive(3 * time.Second)
				if err != nil {
					break
				}
				m, ok := next.(*packet.Publish)
				if !ok {
					continue
				}
				if before := got[string(m.Topic)]; string(m.Payload) < before {
					t.Fatalf("%s: %s comes after %s", m.Topic, m.Payload, before)
				}
				got[string(m.Topic)] = string(m.Payload)
			}
		}
		if !maps.Equal(got, want) {
			t.Errorf("the client ends with\n%v, want\n%v", got, want)
		}
	})
}

// leaveGroupBacklog queues numbered QoS 2 messages for the absent members w0 to w3 of $share/g/t.
func leaveGroupBacklog(t *testing.T, p *node, count int) (payloads []string) {
	for i := range 4 {
		c := resumeAndAck(p, fmt.Sprint("w", i))
		c.Subscribe("$share/g/t", 2)
		c.Disconnect()
	}
	time.Sleep(time.Second) // for the directory to learn that they are away
	pub := resumeAndAck(p, "publisher")
	for i := range count {
		payloads = append(payloads, fmt.Sprintf("%0100d", i))
		pub.Publish("t", payloads[i], 2)
	}
	if time.Sleep(untilCheckpoint); backlogFileBytes(p) == 0 {
		t.Fatal("the queues have no files")
	}
	return payloads
}

func leftoverSessions(p *node) int {
	out, err := shoal(p, "session", "list")
	must(err)
	return strings.Count(out, "$leftover/")
}

// TestOneMemberDrainsItsGroup: of the others, one stays away, one is deleted and one starts clean. A node dies meanwhile.
func TestOneMemberDrainsItsGroup(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := servertest.StartTiny(t, 3, "--shards=2")
		p := c.Process(0)
		want := leaveGroupBacklog(t, p, 200)
		_, err := p.Node().DeleteSession(t.Context(), "w1")
		must(err)
		p.Dial(packet.V311).Connect(mqtttest.ID("w2"))
		if n := leftoverSessions(p); n != 2 {
			t.Fatalf("%d sessions are left over, want 2", n)
		}
		member := resumeAndAck(p, "w0")
		var got []string
		for len(got) < len(want) {
			next, err := member.Receive(time.Minute)
			if err != nil {
				t.Fatalf("after %d messages: %v", len(got), err)
			}
			if m, ok := next.(*packet.Publish); ok {
				if got = append(got, string(m.Payload)); len(got) == 100 {
					c.Machine(1).Kill()
				}
			}
		}
		got = append(got, payloadsUntilQuiet(member)...)
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Fatalf("%d messages came, and some twice", len(got))
		}
		eventually(t, "nothing is left", func() bool { return backlogFileBytes(p) == 0 && leftoverSessions(p) == 0 })
	})
}

func TestBacklogEndsWithItsGroup(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := servertest.StartTiny(t, 1, "--shards=2").Process(0)
		leaveGroupBacklog(t, p, 120)
		for i := range 4 {
			_, err := p.Node().DeleteSession(t.Context(), fmt.Sprint("w", i))
			must(err)
		}
		time.Sleep(time.Second)
		c := resumeAndAck(p, "new")
		c.Subscribe("$share/g/t", 2)
		if got := payloadsUntilQuiet(c); len(got) > 0 || leftoverSessions(p) > 0 {
			t.Errorf("a new group gets %d messages, and %d sessions are left over", len(got), leftoverSessions(p))
		}
		eventually(t, "the files are gone", func() bool { return backlogFileBytes(p) == 0 })
	})
}
