package scenario_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// absence is a cluster whose first node is away for long enough to be fenced.
type absence struct {
	*servertest.Cluster
	t           *testing.T
	away, other *node
	mend        func()
}

func runAbsence(t *testing.T, test func(t *testing.T, a *absence), flags ...string) {
	worldtest.Run(t, func(t *testing.T) {
		c := servertest.Start(t, 3, append(flags, "--shards=2")...)
		test(t, &absence{Cluster: c, t: t, away: c.Process(0), other: c.Process(1)})
	})
}

// leave cuts the node off, calls underWay while it still has a lease, and returns when the others serve without it.
func (a *absence) leave(underWay func()) {
	a.mend = pauseLinks(a.Cluster, a.Net.Cut, a.Machine(0))
	if underWay != nil {
		underWay()
	}
	time.Sleep(5 * time.Second)
	servertest.Eventually(a.t, "the node is fenced", func() error { // a split vote adds an election
		if a.isUp() {
			return errors.New("it counts as up")
		}
		return nil
	})
}

func (a *absence) isUp() bool { return a.other.Node().Status().Nodes[0].Up }

func (a *absence) comeBack() {
	a.mend()
	a.AwaitReady()
}

func (a *absence) expect(c *mqtttest.Client, want ...string) {
	a.t.Helper()
	if got := payloadsUntilQuiet(c); !slices.Equal(got, want) {
		a.t.Errorf("the client gets %q, want %q", got, want)
	}
}

func listenTo(p *node, filter string, qos packet.QoS, options ...mqtttest.Option) *mqtttest.Client {
	c := connectReader(p, packet.V5, options...)
	c.Subscribe(filter, qos)
	return c
}

// post publishes without waiting for the answer.
func post(c *mqtttest.Client, topic, payload string, qos packet.QoS, retain bool) {
	p := &packet.Publish{Topic: []byte(topic), Payload: []byte(payload), QoS: qos, Retain: retain}
	if qos > 0 {
		p.PacketID = c.NextID()
	}
	c.Write(p)
}

//test:race
func TestClaimSettlesWhatHappenedMeanwhile(t *testing.T) {
	runAbsence(t, func(t *testing.T, a *absence) {
		wills := listenTo(a.other, "will", 1)
		stays, leaves, breaks := connectReader(a.away, packet.V311, withWill("stays")), connectReader(a.away, packet.V311, withWill("leaves")), connectReader(a.away, packet.V311, withWill("breaks"))
		a.leave(nil)
		post(leaves, "will", "last words", 0, false)
		leaves.Write(&packet.Disconnect{})
		leaves.Close()
		breaks.Close()
		a.expect(wills)
		a.comeBack()
		time.Sleep(time.Minute)
		got := payloadsUntilQuiet(wills)
		if slices.Sort(got); !slices.Equal(got, []string{"breaks", "last words"}) {
			t.Errorf("the watcher gets %q", got)
		}
		stays.Close()
		a.expect(wills, "stays")
	})
}

// TestMovedClientIsNotOvertaken: what a client has left on the absent node must not follow its newer messages.
//
//test:race
func TestMovedClientIsNotOvertaken(t *testing.T) {
	for _, qos := range []packet.QoS{0, 1, 2} {
		runAbsence(t, func(t *testing.T, a *absence) {
			readers := []*mqtttest.Client{listenTo(a.other, "t", 2), listenTo(a.other, "t", 2, mqtttest.ID("app"), mqtttest.Expiry(60))}
			wills := listenTo(a.other, "will", 1)
			old, neighbour := connectReader(a.away, packet.V5, withWill("mover")), connectReader(a.away, packet.V5, withWill("neighbour"))
			a.leave(func() {
				post(old, "t", "under way", qos, false)
				post(neighbour, "t", "neighbour", 2, false)
			})
			post(old, "t", "waits", qos, false)
			connectReader(a.other, packet.V5, mqtttest.ID("mover")).Publish("t", "new", 1)
			a.expect(wills, "mover")
			a.comeBack()
			old.ExpectDisconnect(packet.CodeSessionTakenOver)
			for _, r := range readers {
				a.expect(r, "new", "neighbour")
			}
			a.expect(wills)
		})
	}
}

//test:race
func TestFenceClosesThoseWhoMissMessages(t *testing.T) {
	runAbsence(t, func(t *testing.T, a *absence) {
		expectOutput(t, a.other, "history h keeps t: at most 1.0G\n", "history", "add", "h", "--topic=t")
		misses, mayMiss := listenTo(a.away, "t", 1), listenTo(a.away, "t", 0)
		complete := []*mqtttest.Client{
			listenTo(a.away, "t", 1, mqtttest.ID("app"), mqtttest.Expiry(60)), listenTo(a.away, "$history/h/earliest/#", 1),
			listenTo(a.away, "$history/h/earliest/#", 1, mqtttest.ID("reader"), mqtttest.Expiry(60)),
		}
		sensor := connectReader(a.other, packet.V5)
		a.leave(nil)
		sensor.Publish("t", "during", 1)
		a.comeBack()
		misses.ExpectDisconnect(packet.CodeServerBusy)
		time.Sleep(time.Second)
		sensor.Publish("t", "after", 1)
		a.expect(mayMiss, "after")
		for _, c := range complete {
			a.expect(c, "during", "after")
		}
		if problemWith(a.other, "hiccup", "except 1 that had to reconnect. Other nodes may have gone on meanwhile") == nil {
			t.Errorf("the problems are %+v", a.other.Health().Check(t.Context()).Problems)
		}
	})
}

//test:race
func TestAbsentMemberGetsNoShare(t *testing.T) {
	runAbsence(t, func(t *testing.T, a *absence) {
		absent := listenTo(a.away, "$share/g/t", 1, mqtttest.ID("absent"), mqtttest.Expiry(60))
		present := listenTo(a.other, "$share/g/t", 1, mqtttest.ID("present"), mqtttest.Expiry(60))
		sensor := connectReader(a.other, packet.V5)
		send := func() (sent []string) {
			for i := range 20 {
				sent = append(sent, fmt.Sprint(i))
				sensor.Publish("t", sent[i], 1)
			}
			return sent
		}
		a.leave(nil)
		a.expect(present, send()...)
		a.comeBack()
		time.Sleep(time.Second)
		send()
		if x, y := len(payloadsUntilQuiet(absent)), len(payloadsUntilQuiet(present)); x == 0 || y == 0 || x+y != 20 {
			t.Errorf("afterwards the members get %d and %d messages", x, y)
		}
	})
}

// TestRetainedMessageUnderWay: a subscription that is made during the fence finds the old value, so it must get the new one.
//
//test:race
func TestRetainedMessageUnderWay(t *testing.T) {
	for _, qos := range []packet.QoS{1, 2} {
		runAbsence(t, func(t *testing.T, a *absence) {
			sensor := connectReader(a.away, packet.V5, mqtttest.ID("sensor"), mqtttest.Expiry(60))
			a.leave(func() {
				post(sensor, "t", "replaced", qos, true)
				post(sensor, "t", "value", qos, true)
			})
			late := listenTo(a.other, "t", 1)
			a.comeBack()
			if qos == 2 { // the client has to send it again
				sensor.ExpectDisconnect(packet.CodeServerBusy)
				a.expect(listenTo(a.other, "t", 1))
				return
			}
			sensor.ExpectAck(packet.TypePuback, 1, 0)
			sensor.ExpectAck(packet.TypePuback, 2, 0)
			a.expect(late, "value")
			a.expect(listenTo(a.other, "t", 1), "value")
		})
	}
}

//test:race
func TestAccessIsCheckedAfterAFence(t *testing.T) {
	runAbsence(t, func(t *testing.T, a *absence) {
		connect := addSensors(t, a.other, "disabled", "banned", "kept", "app")
		_, err := shoal(a.other, "rule", "add", "--user=app", "allow", "subscribe", "line/#")
		must(err)
		app, clients := connect(a.other, "app"), map[string]*mqtttest.Client{}
		app.Subscribe("line/#", 0)
		for _, name := range []string{"disabled", "banned", "kept"} {
			clients[name] = connect(a.away, name)
		}
		a.leave(nil)
		(&usersNode{t: t, d: a.other, api: describe(t, a.other)}).post("user/change", `{"name": "disabled", "disabled": true}`)
		_, err = shoal(a.other, "ban", "add", "--client=banned")
		must(err)
		for name, c := range clients {
			post(c, "line/"+name+"/t", name, 1, false)
		}
		a.comeBack()
		clients["disabled"].ExpectClosed()
		clients["banned"].ExpectClosed()
		a.expect(app, "kept")
	}, "--config="+tempFile(t, "authentication: [{cluster: {}}]\n"))
}

//test:race
func TestWillsOfADeadNode(t *testing.T) {
	for name, test := range map[string]struct {
		end   func(m *servertest.Machine)
		after time.Duration
		delay uint32
		flags []string
	}{
		"after the grace":    {end: func(m *servertest.Machine) { m.PowerOff() }, after: 14 * time.Second},
		"with a short delay": {end: func(m *servertest.Machine) { m.PowerOff() }, delay: 8, after: 14 * time.Second},
		"without a grace":    {end: func(m *servertest.Machine) { m.PowerOff() }, after: 1500 * time.Millisecond, flags: []string{"--failure-grace=0s"}},
		"at a new start": {after: 5 * time.Second, end: func(m *servertest.Machine) {
			m.PowerOff()
			time.Sleep(5 * time.Second)
			_, err := m.Start()
			must(err)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			runAbsence(t, func(t *testing.T, a *absence) {
				wills := listenTo(a.other, "will", 1)
				connectReader(a.away, packet.V5, withWill("device"), mqtttest.Expiry(60), func(p *packet.Connect) { p.Will.DelaySeconds = test.delay })
				began := time.Now()
				test.end(a.Machine(0))
				if p, err := wills.Receive(time.Minute); err != nil || time.Since(began) < test.after || time.Since(began) > test.after+3*time.Second {
					t.Errorf("after %v the watcher gets %v, %v", time.Since(began), p, err)
				}
			}, test.flags...)
		})
	}
}

// TestLongWillDelayOfADeadNode: the delay counts from the fence, which comes 1.6 s later if the node led the directory.
//
//test:race
func TestLongWillDelayOfADeadNode(t *testing.T) {
	const delay, poll = 30 * time.Second, 50 * time.Millisecond
	runAbsence(t, func(t *testing.T, a *absence) {
		wills := listenTo(a.other, "will", 1)
		connectReader(a.away, packet.V5, withWill("device"), mqtttest.Expiry(60), func(p *packet.Connect) { p.Will.DelaySeconds = uint32(delay.Seconds()) })
		a.Machine(0).PowerOff()
		for end := time.Now().Add(5 * time.Second); a.isUp(); time.Sleep(poll) {
			if time.Now().After(end) {
				t.Fatal("the node is not fenced")
			}
		}
		fenced := time.Now()
		if p, err := wills.Receive(time.Minute); err != nil || time.Since(fenced) < delay-poll || time.Since(fenced) > delay+2*time.Second {
			t.Errorf("%v after the fence the watcher gets %v, %v", time.Since(fenced), p, err)
		}
	})
}

// TestWillThatHasLeftEndsTheConnection: the node has a longer grace than the cluster.
//
//test:race
func TestWillThatHasLeftEndsTheConnection(t *testing.T) {
	runAbsence(t, func(t *testing.T, a *absence) {
		a.away = restart(t, a.away, "--failure-grace=1m")
		a.AwaitReady()
		wills, device := listenTo(a.other, "will", 1), connectReader(a.away, packet.V5, withWill("device"))
		a.leave(nil)
		time.Sleep(15 * time.Second)
		a.expect(wills, "device")
		device.Ping()
		a.comeBack()
		device.ExpectDisconnect(packet.CodeServerBusy)
		a.expect(wills)
	})
}
