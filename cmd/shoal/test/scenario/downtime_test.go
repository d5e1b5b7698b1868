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
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

const oneDay = 24 * time.Hour

// rebootSite is a cluster with 100 messages in a history of 7 days, and in the queue of a reader that may be absent for
// 3 days. A command that expires after 5 minutes waits for a valve.
type rebootSite struct {
	*servertest.Cluster
	t *testing.T
}

// withRebootSites runs f with one node and with three. prepare is called for each machine before its first start.
func withRebootSites(t *testing.T, prepare func(*servertest.Machine), f func(*testing.T, rebootSite)) {
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) { f(t, newRebootSite(t, nodes, prepare)) })
		})
	}
}

func newRebootSite(t *testing.T, nodes int, prepare func(*servertest.Machine)) rebootSite {
	s := rebootSite{newCluster(t, nodes, "--shards=2"), t}
	s.each(prepare)
	p := startAll(s.Cluster)[0]
	expectOutput(t, p, "history h keeps t/#", "history", "add", "h", "--topic=t/#", "--max-age=7d")
	for client, filter := range map[string]string{"reader": "t/#", "valve": "command"} {
		c, _ := s.resume(client)
		c.Subscribe(filter, 1)
		c.Disconnect()
	}
	m := newMeter(p, "t/a", 8)
	m.publish(100)
	s.command()
	time.Sleep(3 * time.Second) // all replicas have heard of it
	return s
}

func (s rebootSite) each(f func(*servertest.Machine)) {
	for _, m := range s.Machines() {
		f(m)
	}
}

func clockAhead(by time.Duration) func(*servertest.Machine) {
	return func(m *servertest.Machine) { m.Skew.Store(int64(by)) }
}

func hasNTP(m *servertest.Machine)   { m.LacksNTP.Store(false) }
func lacksNTP(m *servertest.Machine) { m.LacksNTP.Store(true) }

func (s rebootSite) resume(client string) (c *mqtttest.Client, isPresent bool) {
	c = s.Process(0).Dial(packet.V5)
	c.AutoAck = true
	return c, c.Connect(mqtttest.ID(client), mqtttest.Resume(), mqtttest.Expiry(uint32(3*oneDay/time.Second)), mqtttest.KeepAlive(0)).SessionPresent
}

func (s rebootSite) command() {
	c := connectReader(s.Process(0), packet.V5)
	id := c.NextID()
	c.Write(&packet.Publish{Topic: []byte("command"), QoS: 1, PacketID: id, Payload: []byte("open"), HasExpiry: true, MessageExpiry: 300})
	c.ExpectAck(packet.TypePuback, id, packet.CodeSuccess)
	c.Disconnect()
}

// reboot turns all machines off for a time, changes them, and returns how long they take to get ready.
func (s rebootSite) reboot(down time.Duration, change func(*servertest.Machine)) time.Duration {
	s.each(func(m *servertest.Machine) { m.PowerOff() })
	time.Sleep(down)
	s.each(change)
	began := time.Now()
	s.Start()
	return time.Since(began)
}

// expectData checks what the history and the reader's queue have. It empties the queue.
func (s rebootSite) expectData(history, queue string) {
	s.t.Helper()
	time.Sleep(3 * time.Second)
	expectStored(s.t, s.Process(0), history)
	c, isPresent := s.resume("reader")
	if isPresent != (queue != "") {
		s.t.Fatalf("the reader's session is present: %t", isPresent)
	}
	expectRuns(s.t, c, queue)
}

func (s rebootSite) expectCommands(want int) {
	s.t.Helper()
	c, _ := s.resume("valve")
	defer c.Disconnect()
	if got := len(untilQuiet(c)); got != want {
		s.t.Fatalf("the valve gets %d commands, want %d", got, want)
	}
}

// expectDowntime checks how the list of problems tells the downtime. With no severity, it must not.
func (s rebootSite) expectDowntime(severity health.Severity, length string) {
	s.t.Helper()
	p := s.Process(0)
	list := p.Health().Check(p.Context()).Problems
	var got health.Problem
	if i := slices.IndexFunc(list, func(x health.Problem) bool { return x.Kind == "downtime_unconfirmed" }); i >= 0 {
		got = list[i]
	}
	if got.Severity != severity || !strings.Contains(got.Summary, length) {
		s.t.Fatalf("want %q with %q: %+v", severity, length, list)
	}
}

// TestBootWithClockAhead: machines reboot within seconds, and show a time 30 days ahead until NTP corrects it.
func TestBootWithClockAhead(t *testing.T) {
	t.Run("NTP is late", func(t *testing.T) {
		withRebootSites(t, hasNTP, func(_ *testing.T, s rebootSite) {
			s.reboot(5*time.Second, clockAhead(30*oneDay))
			s.expectDowntime(health.Warning, "30 days")
			s.each(clockAhead(0))
			s.expectDowntime(health.Notice, "30 days")
			s.expectData("0-99", "0-99")
		})
	})
	t.Run("NTP is prompt", func(t *testing.T) {
		withRebootSites(t, hasNTP, func(t *testing.T, s rebootSite) {
			took := s.reboot(5*time.Second, func(m *servertest.Machine) {
				clockAhead(30 * oneDay)(m)
				time.AfterFunc(time.Duration(10+m.Host)*time.Second, func() { clockAhead(0)(m) })
			})
			if took > 16*time.Second {
				t.Errorf("the nodes take %v to get ready", took)
			}
			s.expectCommands(1) // it has not even cost the hour
			s.expectDowntime("", "")
			s.expectData("0-99", "0-99")
		})
	})
}

// TestBootWithRightClockAtLast: machines have run with the date of their image, and boot with the right one.
func TestBootWithRightClockAtLast(t *testing.T) {
	withRebootSites(t, clockAhead(-200*oneDay), func(t *testing.T, s rebootSite) {
		if took := s.reboot(5*time.Second, clockAhead(0)); took > 10*time.Second {
			t.Errorf("the nodes take %v to get ready, although NTP can confirm nothing", took)
		}
		s.expectDowntime(health.Notice, "200 days")
		s.expectData("0-99", "0-99")
	})
}

// TestRebootsWithClockAhead: the same wrong clock at each boot costs one hour, not one for each.
func TestRebootsWithClockAhead(t *testing.T) {
	withRebootSites(t, hasNTP, func(_ *testing.T, s rebootSite) {
		for boot := range 3 {
			s.reboot(5*time.Second, clockAhead(30*oneDay))
			s.expectCommands(min(boot, 1))
			s.each(clockAhead(0))
			s.command()
			time.Sleep(3 * time.Second)
		}
		s.expectData("0-99", "0-99")
	})
}

// TestConfirmedDowntimeCounts: after four days the reader's session has ended, and the history has all. After eight it
// has nothing.
func TestConfirmedDowntimeCounts(t *testing.T) {
	withRebootSites(t, hasNTP, func(t *testing.T, s rebootSite) {
		if took := s.reboot(4*oneDay, hasNTP); took > 10*time.Second {
			t.Errorf("with synchronised clocks, the nodes take %v to get ready", took)
		}
		s.expectData("0-99", "")
		s.reboot(4*oneDay, func(m *servertest.Machine) { // the time by the corrected clocks counts
			clockAhead(30 * oneDay)(m)
			time.AfterFunc(20*time.Second, func() { clockAhead(0)(m) })
		})
		time.Sleep(3 * time.Second)
		expectStored(t, s.Process(0), "")
		s.expectDowntime("", "")
	})
}

// TestDowntimeNeedsSynchronisedMajority: the other clocks may be wrong.
func TestDowntimeNeedsSynchronisedMajority(t *testing.T) {
	for synchronised, queue := range map[int]string{1: "0-99", 2: ""} {
		t.Run(fmt.Sprint(synchronised, " of 3"), func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				s := newRebootSite(t, 3, hasNTP)
				s.reboot(4*oneDay, func(m *servertest.Machine) { m.LacksNTP.Store(int(m.Host) > synchronised) })
				s.expectData("0-99", queue)
			})
		})
	}
}

// TestWaitForNTPIsInterrupted: each machine loses power again while the shards wait for NTP. The downtime still counts.
func TestWaitForNTPIsInterrupted(t *testing.T) {
	withRebootSites(t, hasNTP, func(_ *testing.T, s rebootSite) {
		s.each(func(m *servertest.Machine) { m.PowerOff() })
		time.Sleep(4 * oneDay)
		start := func(m *servertest.Machine) {
			_, err := m.Start()
			must(err)
		}
		s.each(lacksNTP)
		s.each(start)
		s.each(func(m *servertest.Machine) {
			time.Sleep(4 * time.Second)
			m.PowerOff()
			time.Sleep(4 * time.Second)
			start(m)
		})
		s.each(hasNTP)
		s.AwaitReady()
		s.expectData("0-99", "")
	})
}

// TestLateNTPAgesNothing: when NTP comes after the nodes have begun to serve, the downtime counts no more, not at the
// next reboot either. It would expire what has arrived since.
func TestLateNTPAgesNothing(t *testing.T) {
	withRebootSites(t, hasNTP, func(_ *testing.T, s rebootSite) {
		s.reboot(10*oneDay, lacksNTP)
		s.command()
		s.each(hasNTP)
		time.Sleep(5 * time.Second)
		s.reboot(5*time.Second, hasNTP)
		s.expectCommands(1) // the new one
		s.expectData("0-99", "0-99")
	})
}

// TestDowntimeWithoutNTP: a stale command expires, the start is not delayed, and there is only a notice.
func TestDowntimeWithoutNTP(t *testing.T) {
	withRebootSites(t, lacksNTP, func(t *testing.T, s rebootSite) {
		if took := s.reboot(10*oneDay, lacksNTP); took > 10*time.Second {
			t.Errorf("the nodes take %v to get ready", took)
		}
		s.expectCommands(0)
		s.expectDowntime(health.Notice, "10 days")
		s.expectData("0-99", "0-99")
	})
}

// TestNodeSaysThatItAwaitsNTP: an operator can see why the start takes longer.
func TestNodeSaysThatItAwaitsNTP(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		m := newRebootSite(t, 1, hasNTP).Machine(0)
		m.PowerOff()
		clockAhead(30 * oneDay)(m)
		p, err := m.Start()
		must(err)
		time.Sleep(15 * time.Second)
		if err := p.Ready(); err == nil || !strings.Contains(err.Error(), "waiting up to 30s for NTP") {
			t.Errorf("the node says %v", err)
		}
	})
}

// TestBanOutlastsClockAhead: the directory's clock follows the same rule.
func TestBanOutlastsClockAhead(t *testing.T) {
	withRebootSites(t, hasNTP, func(t *testing.T, s rebootSite) {
		expectOutput(t, s.Process(0), "", "ban", "add", "--client=intruder", "--for=24h")
		time.Sleep(3 * time.Second)
		s.reboot(5*time.Second, clockAhead(30*oneDay))
		expectOutput(t, s.Process(0), "intruder", "ban", "list")
	})
}

// TestWillOutlastsClockAhead: a machine boots with a clock beyond a user's end date. The Will of its device is published.
func TestWillOutlastsClockAhead(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		k := newCredentials(t)
		n := k.start(1, "authentication: [{cluster: {}}]")[0]
		k.add(n, "app")
		k.add(n, "plc")
		n.says("user set plc --expires 20d")
		k.expect(packet.CodeSuccess, n, mainEntrance, "cluster", "plc", "plc", mqtttest.Expiry(3600), retainedWill("will/plc", 0))
		m := n.d.Machine
		m.PowerOff()
		clockAhead(30 * oneDay)(m)
		p, err := m.Start()
		must(err)
		servertest.Eventually(t, "ready after the reboot", p.Ready)
		time.Sleep(30 * time.Second)
		expectOutput(t, p, "will/plc", "retained", "list")
	})
}
