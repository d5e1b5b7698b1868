package scenario_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// sendSteadily lets devices publish out of phase, each once in a period and after its last answer, until stop is called.
func sendSteadily(p *node, devices int, period time.Duration, retain bool) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var clients []*mqtttest.Client
	for i := range devices {
		clients = append(clients, connectReader(p, packet.V311, mqtttest.ID(fmt.Sprint("steady", i))))
	}
	var sending sync.WaitGroup
	began := time.Now()
	for i, c := range clients {
		sending.Go(func() {
			for due := began.Add(period * time.Duration(i) / time.Duration(devices)); ctx.Err() == nil; due = due.Add(period) {
				time.Sleep(time.Until(due))
				post(c, fmt.Sprint("steady/", i), "21.5", packet.QoS1, retain)
				c.Next()
			}
		})
	}
	return func() {
		cancel()
		sending.Wait()
	}
}

// TestFastDevicesShareCommits: 400 readings a second come from devices that wait for each answer, but not to send again.
func TestFastDevicesShareCommits(t *testing.T) {
	skipIfShort(t)
	const ms = time.Millisecond
	for _, tc := range []struct {
		nodes            int
		interval, period time.Duration
		least, most      int32 // flushes a second
	}{
		{1, 7 * ms, 50 * ms, 130, 150},
		{3, 7 * ms, 50 * ms, 130, 150},
		{1, 7 * ms, 20 * ms, 130, 150},
		{1, 28 * ms, 100 * ms, 32, 40},
		{1, 28 * ms, 50 * ms, 32, 120}, // a reading that has waited long leaves less than an interval until the next
		{1, 0, 50 * ms, 390, 410},
		{1, 0, 200 * ms, 390, 410},
	} {
		t.Run(fmt.Sprintf("%d nodes, %v, each %v", tc.nodes, tc.interval, tc.period), func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				c := servertest.Start(t, tc.nodes, "--shards=1", fmt.Sprint("--commit-interval=", tc.interval))
				leaveSubscribed(c.Process(0), "application", "steady/#")
				defer sendSteadily(c.Process(0), int(400*tc.period/time.Second), tc.period, false)()
				time.Sleep(time.Second)
				var flushes atomic.Int32
				c.Machine(0).Disk.BeforeFlush(func(string) { flushes.Add(1) })
				time.Sleep(2 * time.Second)
				if got := flushes.Load() / 2; got < tc.least || got > tc.most {
					t.Errorf("%d flushes a second, want %d to %d", got, tc.least, tc.most)
				}
			})
		})
	}
}

// TestClientsInAHurryDoNotWait: all shards are busy. A client that waits for something in order to send again may lose
// some beats at first, and then none: it is as fast as without beats.
func TestClientsInAHurryDoNotWait(t *testing.T) {
	skipIfShort(t)
	const rounds, ms = 40, time.Millisecond
	withoutBeats := map[string]time.Duration{}
	for _, tc := range []struct {
		shards   int
		interval time.Duration
	}{{4, 0}, {4, 7 * ms}, {1, 0}, {1, 28 * ms}} {
		interval := tc.interval
		worldtest.Run(t, func(t *testing.T) {
			p := servertest.Start(t, 1, fmt.Sprint("--shards=", tc.shards), fmt.Sprint("--commit-interval=", interval)).Process(0)
			defer sendSteadily(p, 40, 125*ms, true)()
			clients := 0
			connect := func(filter string, options ...mqtttest.Option) *mqtttest.Client {
				clients++
				c := connectReader(p, packet.V311, append(options, mqtttest.ID(fmt.Sprint("client", clients)))...)
				if filter != "" {
					c.Subscribe(filter, packet.QoS1)
				}
				return c
			}
			expect := func(name string, own time.Duration, round func(i int)) {
				var began time.Time
				for i := range 4 + rounds {
					if i == 4 {
						began = time.Now()
					}
					round(i)
				}
				if waited := time.Since(began)/rounds - own; interval == 0 {
					withoutBeats[name] = waited
				} else if waited > withoutBeats[name]+ms {
					t.Errorf("with %v, %s waits %v in each round, and %v without beats", interval, name, waited, withoutBeats[name])
				}
				time.Sleep(time.Second)
			}
			await := func(c *mqtttest.Client) {
				for isMessage := false; !isMessage; {
					_, isMessage = c.Next().(*packet.Publish)
				}
			}
			leaveSubscribed(p, "application", "t")
			time.Sleep(time.Second)

			c := connect("", mqtttest.Resume())
			expect("a client that pauses for an interval", interval, func(int) {
				c.Publish("t", "x", packet.QoS1)
				time.Sleep(interval)
			})
			expect("QoS 2", 0, func(int) { c.Publish("t", "x", packet.QoS2) })
			expect("a client whose topics are in several shards", 4*ms, func(i int) {
				post(c, fmt.Sprint("retained/", i%8), "x", packet.QoS1, true)
				c.Next()
				time.Sleep(4 * ms)
			})

			expect("a burst whose QoS keeps changing", 0, func(i int) {
				for n := 0; i == 0 && n < 2*(4+rounds); n++ {
					post(c, "t", "x", packet.QoS2-packet.QoS(n%2), false)
				}
				for answered := 0; answered < 2; {
					if mqtttest.Expect[*packet.Ack](c).Type != packet.TypePubrec {
						answered++
					}
				}
			})

			exchange := func(name string, work time.Duration, asks, hears, answers, serves *mqtttest.Client) {
				expect("a request "+name, work, func(int) {
					post(asks, name+"/request", "x", packet.QoS1, false)
					await(serves)
					time.Sleep(work)
					post(answers, name+"/response", "x", packet.QoS1, false)
					await(hears)
				})
			}
			for name, work := range map[string]time.Duration{"that is served at once": 0, "that takes long": 35 * ms} {
				asks, serves := connect(name+"/response", mqtttest.Resume()), connect(name+"/request", mqtttest.Resume())
				exchange(name, work, asks, asks, serves, serves)
			}
			const clean, apart = "of a clean session", "on four connections"
			asks, serves := connect(clean+"/response"), connect(clean+"/request", mqtttest.Resume())
			exchange(clean, 35*ms, asks, asks, serves, serves)
			exchange(apart, ms, connect(""), connect(apart+"/response", mqtttest.Resume()), connect(""), connect(apart+"/request", mqtttest.Resume()))

			for name, properties := range map[string]packet.MessageProperties{"a Response Topic": {ResponseTopic: "r"}, "Correlation Data": {CorrelationData: []byte{1}}} {
				c := connectReader(p, packet.V5)
				expect("a rare message with "+name, 110*ms, func(int) {
					c.Write(&packet.Publish{Topic: []byte("t"), QoS: 1, PacketID: c.NextID(), Forward: properties.AppendForward(nil)})
					c.Next()
					time.Sleep(110 * ms)
				})
			}
			expect("a back end that publishes by HTTP", 0, func(int) {
				must(p.Node().Publish(t.Context(), &shoalpb.Message{Topic: "t", Qos: 1}))
			})
		})
	}
}
