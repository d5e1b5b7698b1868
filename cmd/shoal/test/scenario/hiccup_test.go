package scenario_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// pauseLinks does a fault to the links between some machines and all others, until the result is called.
func pauseLinks(c *servertest.Cluster, fault func(from, to worldtest.Host) func(), some ...*servertest.Machine) (mend func()) {
	var mends []func()
	for _, a := range some {
		for _, b := range c.Machines() {
			if a != b {
				mends = append(mends, fault(a.Host, b.Host), fault(b.Host, a.Host))
			}
		}
	}
	return func() {
		for _, f := range mends {
			f()
		}
	}
}

// withWill gives a client a Will on the topic "will".
func withWill(client string) mqtttest.Option {
	return func(p *packet.Connect) {
		p.ClientID, p.Will = client, &packet.Will{Topic: "will", Payload: []byte(client), QoS: packet.QoS1}
	}
}

// TestHiccupCostsOnlyTime: clients of all kinds stay connected while nodes do not reach each other. What they send meanwhile takes
// effect afterwards, once.
//
//test:race
func TestHiccupCostsOnlyTime(t *testing.T) {
	for name, test := range map[string]struct {
		span     time.Duration
		isFrozen bool
		isOne    bool // only the first node is away, so the others fence it
		flags    []string
	}{
		"cut for 2 s": {span: 2 * time.Second}, "cut for 5 s": {span: 5 * time.Second}, "cut for the grace": {span: 10 * time.Second},
		"held for 3 s": {span: 3 * time.Second, isFrozen: true}, "held for 6 s": {span: 6 * time.Second, isFrozen: true},
		"one held for 3 s": {span: 3 * time.Second, isFrozen: true, isOne: true}, "one held for 8 s": {span: 8 * time.Second, isFrozen: true, isOne: true},
		"one cut for the grace":                      {span: 10 * time.Second, isOne: true},
		"one cut for longer than a request may wait": {span: 40 * time.Second, isOne: true, flags: []string{"--failure-grace=40s"}},
		"cut for longer than a request may wait":     {span: 40 * time.Second, flags: []string{"--failure-grace=40s"}},
	} {
		t.Run(name, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				c := servertest.Start(t, 3, append(test.flags, "--shards=2")...)
				leaveSubscribed(c.Process(0), "watcher", "will")
				var senders, readers []*mqtttest.Client
				var want []string
				for i, p := range c.Processes() {
					for _, expiry := range []uint32{0, 60} {
						sender, reader := p.Dial(packet.V5), p.Dial(packet.V5)
						sender.Connect(withWill(fmt.Sprint("sender", i, expiry)), mqtttest.Expiry(expiry), mqtttest.KeepAlive(60))
						own := expiry
						if test.isOne && i == 0 { // it would miss messages: see TestFenceClosesThoseWhoMissMessages
							own = 60
						}
						reader.Connect(withWill(fmt.Sprint("reader", i, expiry)), mqtttest.Expiry(own), mqtttest.KeepAlive(60))
						reader.Subscribe([]string{"t", fmt.Sprint("$share/g", expiry, "/t"), "t/#"}[i], 2)
						sender.AutoAck, reader.AutoAck = true, true
						senders, readers = append(senders, sender), append(readers, reader)
					}
				}
				send := func() {
					for _, sender := range senders {
						for _, qos := range []packet.QoS{packet.QoS1, packet.QoS2} {
							want = append(want, fmt.Sprintf("%03d", len(want)))
							sender.Write(&packet.Publish{Topic: []byte("t"), QoS: qos, PacketID: sender.NextID(), Payload: []byte(want[len(want)-1])})
						}
					}
				}
				fault := c.Net.Cut
				if test.isFrozen {
					fault = c.Net.Hold
				}
				send() // these are under way
				away := c.Machines()[:2]
				if test.isOne {
					away = away[:1]
				}
				mend := pauseLinks(c, fault, away...)
				time.Sleep(test.span - 100*time.Millisecond)
				send()
				for _, x := range readers {
					x.Write(&packet.Pingreq{})
				}
				time.Sleep(100 * time.Millisecond)
				mend()
				time.Sleep(10 * time.Second)

				for i, x := range slices.Concat(senders, readers) {
					var got []string
					acks := 0
					for p, err := x.Receive(time.Second); err == nil; p, err = x.Receive(time.Second) {
						if m, ok := p.(*packet.Publish); ok {
							got = append(got, string(m.Payload))
						} else if a, ok := p.(*packet.Ack); ok && a.Type != packet.TypePubrel && !a.Code.Failed() {
							acks++
						}
					}
					if slices.Sort(got); i < len(senders) && acks != 6 || i >= len(senders) && !slices.Equal(got, want) {
						t.Errorf("client %d has got %d acknowledgements, and the messages %v", i, acks, got)
					}
					x.Ping()
				}
				if wills := payloadsUntilQuiet(resumeAndAck(c.Process(0), "watcher")); len(wills) > 0 {
					t.Errorf("the Wills of %v have left", wills)
				}
				if r := expectProblems(t, c.Process(2), "notice hiccup n1"); !strings.Contains(r.Problems[0].Summary, "Clients stayed connected") {
					t.Error(r.Problems[0].Summary)
				}
			})
		})
	}
}

// TestGraceEnds: the clients of a node that stays cut off have to try another one.
//
//test:race
func TestGraceEnds(t *testing.T) {
	for _, test := range []struct {
		grace string
		after time.Duration
	}{
		{grace: "10s", after: 14 * time.Second},
		{grace: "0s", after: 1500 * time.Millisecond},
	} {
		worldtest.Run(t, func(t *testing.T) {
			c := servertest.NewCluster(t, servertest.Options{
				Founders: 3, Flags: []string{"--shards=2", "--failure-grace=" + test.grace},
			}).Start()
			device := c.Process(0).Dial(packet.V5)
			device.Connect(mqtttest.ID("device"), mqtttest.KeepAlive(60))
			mend := pauseLinks(c, c.Net.Cut, c.Machine(0))
			began := time.Now()
			p, _ := device.Receive(time.Minute)
			if d, ok := p.(*packet.Disconnect); !ok || d.Code != packet.CodeServerBusy || time.Since(began) < test.after || time.Since(began) > test.after+time.Second {
				t.Errorf("%+v: the client gets %v after %v", test, p, time.Since(began))
			}
			mend()
			time.Sleep(10 * time.Second)
			if problemWith(c.Process(1), "hiccup", "Clients had to reconnect") == nil {
				t.Errorf("the problems are %+v", c.Process(1).Health().Check(t.Context()).Problems)
			}
		})
	}
}
