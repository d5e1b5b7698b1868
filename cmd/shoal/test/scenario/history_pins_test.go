package scenario_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// overflowing is how many readings of a noisyMeter take twice the disk of startSmallHistory.
const overflowing = 8000

// startSmallHistory starts a cluster whose history h is limited only by a small disk.
func startSmallHistory(t *testing.T, nodes int, flags ...string) []*node {
	all := startAll(newCluster(t, nodes, append(flags, "--shards=3", "--max-backlog-bytes=8MiB", refusing(t))...))
	expectOutput(t, all[0], "", "history", "add", "h", "--topic=t/#", "--max-age=30d")
	return all
}

// publishUntilRefused sends up to count readings, and returns how many have been acknowledged in all.
func (m *meter) publishUntilRefused(count int) int {
	for end, before := m.sent+count, m.rejected; m.sent < end && m.rejected == before && m.publish(1); {
		time.Sleep(5 * time.Millisecond)
	}
	return m.answered - m.rejected
}

// TestUnreadHistoryStopsItsPublishers: whatever shard has the reader, and across a restart. They go on once it has read.
func TestUnreadHistoryStopsItsPublishers(t *testing.T) {
	skipIfShort(t)
	for reader, nodes := range map[string]int{"app": 1, "other-app": 3} {
		t.Run(reader, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				all := startSmallHistory(t, nodes)
				p := all[0]
				leaveSubscribed(p, reader, wholeHistory)
				time.Sleep(2 * time.Minute)
				m := noisyMeter(p, "t/a")
				for range 40 {
					m.publish(1)
					time.Sleep(500 * time.Millisecond)
				}
				if x := problemWith(p, "queue_filling", "offline for 2 minutes. Its publishers will then wait"); x == nil || !strings.Contains(x.Action, "smallest disk") {
					t.Errorf("there is no warning: %+v", p.Health().Check(p.Context()).Problems)
				}
				acknowledged := m.publishUntilRefused(overflowing)
				if s := historyStatus(p); acknowledged == overflowing || acknowledged < overflowing/4 || s.RemovedForDisk > 0 {
					t.Fatalf("%d readings are acknowledged: %+v", acknowledged, s)
				}
				time.Sleep(untilMeasured)
				if x := problemWith(p, "publishers_stopped", "offline for 2 minutes"); x == nil || !strings.Contains(x.Action, "shoal session delete "+reader) {
					t.Errorf("health does not name the reader: %+v", p.Health().Check(p.Context()).Problems)
				}

				p = restart(t, p)
				time.Sleep(untilMeasured)
				m = noisyMeter(p, "t/a")
				m.sent, m.answered = acknowledged, acknowledged
				if acknowledged = m.publishUntilRefused(overflowing); m.rejected == 0 {
					t.Fatal("the publisher is not refused after a restart")
				}
				publishOnce(p, "elsewhere", "others go on")
				expectReadings(t, p, reader, 0, acknowledged)

				time.Sleep(time.Second)
				m.sent, m.answered, m.rejected = acknowledged, acknowledged, 0
				more := m.publishUntilRefused(overflowing / 4)
				if s := historyStatus(p); m.rejected > 0 || s.RemovedForDisk == 0 {
					t.Fatalf("what was read does not make room: %d more are acknowledged: %+v", more-acknowledged, s)
				}
				expectReadings(t, p, reader, acknowledged, more)
			})
		})
	}
}

// TestUnreadHistoryOutlastsQueuesAndQoS0: neither pushes it out.
func TestUnreadHistoryOutlastsQueuesAndQoS0(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		p := startSmallHistory(t, 1)[0]
		leaveSubscribed(p, "app", wholeHistory)
		leaveSubscribed(p, "queue", "q")
		const unread = overflowing / 4
		noisyMeter(p, "t/a").publishUntilRefused(unread)
		if queued := noisyMeter(p, "q").publishUntilRefused(overflowing); queued == 0 || queued > unread {
			t.Errorf("the queue has got %d messages", queued)
		}
		m, payload := noisyMeter(p, "t/a"), make([]byte, 2000)
		for i := range overflowing {
			_, _ = m.noise.Read(payload)
			copy(payload, fmt.Sprintf("%08d", unread+i))
			m.conn.Write(&packet.Publish{Topic: []byte("t/a"), Payload: payload})
			time.Sleep(5 * time.Millisecond)
		}
		if s := historyStatus(p); s.RemovedForDisk > 0 || s.Messages < unread || s.Bytes > 8<<20 {
			t.Errorf("%+v", s)
		}
		if out, _ := shoal(p, "health"); !strings.Contains(out, "lost for client \"$history/h\"") {
			t.Errorf("the QoS 0 that found no room is not reported:\n%s", out)
		}
	})
}

// TestWhoPinsNoHistory: the history gives way, and nobody is stopped.
func TestWhoPinsNoHistory(t *testing.T) {
	skipIfShort(t)
	subscribe := func(filter string, qos packet.QoS) func(*node) {
		return func(p *node) {
			c := connectReader(p, packet.V311, mqtttest.ID("app"), mqtttest.Resume())
			c.Subscribe(filter, qos)
			c.Disconnect()
		}
	}
	for name, x := range map[string]struct {
		flags  []string
		reader func(*node)
	}{
		"drop-oldest":               {[]string{"--queue-overflow=drop-oldest"}, subscribe(wholeHistory, 1)},
		"QoS 0":                     {nil, subscribe(wholeHistory, 0)},
		"other topics":              {nil, subscribe("$history/h/earliest/t/other", 1)},
		"a connector that keeps up": {nil, func(p *node) { defineArchive(t, p) }},
	} {
		t.Run(name, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				p := startSmallHistory(t, 1, x.flags...)[0]
				x.reader(p)
				if n, s := noisyMeter(p, "t/a").publishUntilRefused(overflowing), historyStatus(p); n != overflowing || s.RemovedForDisk == 0 {
					t.Errorf("%d readings are acknowledged: %+v", n, s)
				}
			})
		})
	}
}

// TestReaderOfThePastStopsNobodyAtOnce: the history has filled the disk before the reader came. The reader gets all that comes later.
func TestReaderOfThePastStopsNobodyAtOnce(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		p := startSmallHistory(t, 1, "--max-queued-messages=20")[0] // or what is read ahead would take much of so small a disk
		m := noisyMeter(p, "t/a")
		m.publishUntilRefused(overflowing)
		c := connectReader(p, packet.V311, mqtttest.ID("app"), mqtttest.Resume())
		c.Write(&packet.Subscribe{PacketID: 1, Subscriptions: []packet.Subscription{{Filter: wholeHistory, QoS: 1}}})
		time.Sleep(time.Second)
		c.Close()
		time.Sleep(untilMeasured)
		acknowledged := m.publishUntilRefused(overflowing)
		if s := historyStatus(p); acknowledged < overflowing+200 || m.rejected == 0 || int(s.Messages) < acknowledged-overflowing {
			t.Errorf("%d more readings are acknowledged: %+v", acknowledged-overflowing, s)
		}
	})
}

// TestReaderThatCannotReturnStopsNobody: the history gives way once its user or its rule is removed, and not before.
func TestReaderThatCannotReturnStopsNobody(t *testing.T) {
	skipIfShort(t)
	const acl = "user backend\ntopic write #\n"
	for file, text := range map[string]string{"users": servertest.UsersFile("backend"), "acl": acl} {
		t.Run(file, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				p := startWithUsers(t, acl+"user device\ntopic read t/#\ntopic read $history/h/#\n", "--shards=3", littleDisk, refusing(t))
				expectOutput(t, p, "", "history", "add", "h", "--topic=t/#", "--max-age=30d")
				listenTo(p, wholeHistory, 1, append(persistent("app"), servertest.LoginAs("device"))...).Disconnect()
				backEnd := newGateway(p, packet.V5, "t/a", servertest.LoginAs("backend"))
				backEnd.fill(t, 5000)
				time.Sleep(untilCheckpoint) // the quota rises a little when the first files are written
				backEnd.fill(t, 500)
				time.Sleep(10 * time.Second)
				expectTexts(t, findProblem(t, p, "publishers_stopped").Summary, `"app"`)

				servertest.WriteFiles(t, filepath.Dir(p.Config.ACLFile), map[string]string{file: text})
				p.Reload()
				newGateway(p, packet.V311, "t/a", servertest.LoginAs("backend")).expectAll(t, 5000)
			})
		})
	}
}

func TestRestoreKeepsAllOfAnUnreadHistory(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		p := startSmallHistory(t, 1)[0]
		leaveSubscribed(p, "app", wholeHistory)
		time.Sleep(time.Minute)
		acknowledged := noisyMeter(p, "t/a").publishUntilRefused(overflowing)
		file := filepath.Join(t.TempDir(), "backup")
		expectOutput(t, p, "", "backup", file)

		p = startNode(t, "--shards=3", "--max-backlog-bytes=8MiB")
		expectOutput(t, p, "\nrestored\n", "restore", file)
		time.Sleep(time.Minute)
		leaveSubscribed(p, "other", "u")
		noisyMeter(p, "u").publishUntilRefused(overflowing)
		time.Sleep(time.Minute)
		expectReadings(t, p, "app", 0, acknowledged)
	})
}

func TestReaderWithRejectMakesNobodyWait(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, "--queue-overflow=reject", littleDisk)
		expectOutput(t, p, "", "history", "add", "h", "--topic=t/#", "--max-age=30d")
		leaveSubscribed(p, "app", wholeHistory)
		m := noisyMeter(p, "t/a")
		if m.publishUntilRefused(overflowing); m.rejected == 0 {
			t.Errorf("%d of %d readings are answered, and none is refused", m.answered, m.sent)
		}
	})
}
