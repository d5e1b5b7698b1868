package scenario_test

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/server"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// leaveAt is leaveSubscribed for an anonymous client at an address of its own, which counts as a user.
func leaveAt(t *testing.T, c *servertest.Cluster, host int, client, filter string) {
	nc, err := c.Net.Stack(worldtest.Host(host)).Dial(t.Context(), c.Process(0).MQTTAddr())
	must(err)
	conn := mqtttest.Over(t, nc, packet.V311)
	conn.Connect(mqtttest.ID(client), mqtttest.Resume())
	conn.Subscribe(filter, 1)
	conn.Disconnect()
}

func expectNoneDropped(t *testing.T, p *node, client string) {
	t.Helper()
	if s := sessionDetails(p, client); s.Dropped > 0 {
		t.Fatalf("%s has lost %d messages, and has %d", client, s.Dropped, s.Queued)
	}
}

// TestBriefShortageDeletesNothing: another program takes most of one disk. If that lasts, the history only stops growing.
func TestBriefShortageDeletesNothing(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		var free atomic.Uint64
		free.Store(10 << 30)
		c := servertest.NewCluster(t, servertest.Options{Founders: 3, Flags: []string{"--shards=2"}, Prepare: func(p *node, _ *config.Config, env *server.Env) {
			if p.Machine.Host == 1 {
				env.Disk.Free = func() (uint64, error) { return free.Load(), nil }
			}
		}})
		p := startAll(c)[1]
		expectOutput(t, p, "", "history", "add", "h", "--topic=t/#")
		m := noisyMeter(p, "t/a")
		m.publish(1000)
		free.Store(worldtest.MinFreeBytes + 1<<20)
		time.Sleep(2 * time.Second)
		m.publish(500)
		free.Store(10 << 30)
		time.Sleep(problemDelay)
		expectProblems(t, p, "warning disk_shrunk "+c.Machine(0).Name)
		if s := historyStatus(p); s.Messages != 1500 {
			t.Fatalf("%+v", s)
		}
	})
}

// TestRestartInShortage: the new process has never seen the disk with more space, and still waits five minutes.
func TestRestartInShortage(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		var free atomic.Uint64
		free.Store(10 << 30)
		c := servertest.NewCluster(t, servertest.Options{Founders: 1, Flags: []string{"--shards=2"}, Prepare: func(_ *node, _ *config.Config, env *server.Env) {
			env.Disk.Free = func() (uint64, error) { return free.Load(), nil }
		}})
		p := c.Start().Process(0)
		expectRoom := func(least, most uint64) {
			t.Helper()
			if bytes, _ := p.Node().Leads.DiskShare(1); bytes < least || bytes > most {
				t.Fatalf("a shard has room for %d bytes", bytes)
			}
		}
		time.Sleep(untilCheckpoint)
		free.Store(worldtest.MinFreeBytes + 1<<20)
		p = restart(t, p)
		time.Sleep(4 * time.Minute)
		expectRoom(6<<30, 8<<30)
		expectProblems(t, p, "warning disk_shrunk "+c.Machine(0).Name)
		time.Sleep(3 * time.Minute)
		expectRoom(1, 100<<20)
	})
}

// TestSmallerBudgetOnlyStopsGrowth: each new message then pushes out about one old one.
func TestSmallerBudgetOnlyStopsGrowth(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, "--max-backlog-bytes=8MiB", "--shards=2")
		expectOutput(t, p, "", "history", "add", "h", "--topic=t/#")
		leaveSubscribed(p, "app", "t/a")
		noisyMeter(p, "t/a").publishSlowly(1000, 1000)
		p = restart(t, p, "--max-backlog-bytes=200KiB")
		kept := func() int { return int(historyStatus(p).Messages + sessionDetails(p, "app").Queued) }
		if time.Sleep(untilCheckpoint); kept() != 2000 {
			t.Fatalf("%d messages are left", kept())
		}
		if noisyMeter(p, "t/a").publishSlowly(1000, 200); kept() < 1800 || kept() > 2050 {
			t.Fatalf("%d messages are left", kept())
		}
	})
}

// TestForgottenSessionPays: it has filled the budget, and yet the others get every new reading.
func TestForgottenSessionPays(t *testing.T) {
	for _, policy := range []string{"drop-oldest", "drop-new"} {
		t.Run(policy, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				p := startNode(t, smallBudgetFlag, "--shards=3", "--queue-overflow="+policy)
				leaveSubscribed(p, "forgotten", "#")
				expectOutput(t, p, "", "history", "add", "h", "--topic=t/#")
				noisyMeter(p, "other").publishSlowly(1500, 500)
				leaveSubscribed(p, "app", "t/#")
				reader := connectReader(p, packet.V5)
				reader.Subscribe("$history/h/earliest/#", 1)
				m := noisyMeter(p, "t/a")
				m.size = 100
				m.publishSlowly(100, 50)
				expectRuns(t, reader, "0-99")
				expectFailure(t, p, `client "forgotten"`, "health")
				if s := historyStatus(p); s.Messages != 100 {
					t.Errorf("%+v", s)
				}
				expectReadings(t, p, "app", 0, 100)
			})
		})
	}
}

// TestEarlyDeletionsAreLogged: with who fills the history, and the reader that it overtakes.
func TestEarlyDeletionsAreLogged(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, smallBudgetFlag, dropOldest, "--shards=2")
		expectOutput(t, p, "", "history", "add", "h", "--topic=t")
		leaveSubscribed(p, "reader", "$history/h/earliest/#")
		time.Sleep(untilCheckpoint)
		noisyMeter(p, "t").publishSlowly(1500, 500)
		time.Sleep(time.Minute)
		for _, line := range []string{`early, because there is no room for them".* history=h messages=\d+ filled_by=\w`, `before they were read".* client=reader `} {
			if !regexp.MustCompile(line).MatchString(p.Log.String()) {
				t.Errorf("the log lacks %s", line)
			}
		}
	})
}

// TestSessionsBringNoRoom: the user's sessions are in all shards, and the application in one.
func TestSessionsBringNoRoom(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 1, smallBudgetFlag, dropOldest, "--shards=3").Start()
		p := c.Process(0)
		leaveSubscribed(p, "app", "t")
		for i := range 9 {
			leaveAt(t, c, 9, fmt.Sprint("greedy", i), fmt.Sprint("g", i))
		}
		noisyMeter(p, "t").publishSlowly(400, 400)
		for i := range 9 {
			noisyMeter(p, fmt.Sprint("g", i)).publish(200)
		}
		time.Sleep(untilCheckpoint)
		queued := uint64(0)
		for i := range 9 {
			queued += sessionDetails(p, fmt.Sprint("greedy", i)).Queued
		}
		if queued < 400 || queued > 600 {
			t.Errorf("the user has %d messages", queued)
		}
		expectReadings(t, p, "app", 0, 400)
	})
}

// TestShortQueuesTakeRoom: they stay within the budget without having files, and do not push out a queue that comes later.
func TestShortQueuesTakeRoom(t *testing.T) {
	const devices, chunks, size = 100, 11, 6500
	for _, users := range []int{1, devices} {
		worldtest.Run(t, func(t *testing.T) {
			c := newCluster(t, 1, smallBudgetFlag, dropOldest, "--shards=3").Start()
			p := c.Process(0)
			m := noisyMeter(p, "")
			for i := range devices {
				leaveAt(t, c, 10+i%users, fmt.Sprint("device", i), fmt.Sprint("d/", i))
			}
			for i := range devices {
				m.topic, m.size = fmt.Sprint("d/", i), size
				m.publish(chunks)
			}
			time.Sleep(2 * time.Second)
			leaveSubscribed(p, "app", "t")
			noisyMeter(p, "t").publishSlowly(300, 100)
			queued := uint64(0)
			for i := range devices {
				queued += sessionDetails(p, fmt.Sprint("device", i)).Queued
			}
			if bytes := queued*size + 300*2000; bytes < smallBudget*3/4 || bytes > smallBudget {
				t.Errorf("%d users: %d bytes are queued", users, bytes)
			}
			expectReadings(t, p, "app", 0, 300)
		})
	}
}

// TestShortQueuesAreForecast: none of them has files, and yet the operator hears of the loss before it comes.
func TestShortQueuesAreForecast(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		const devices = 40
		p := startNode(t, smallBudgetFlag, "--shards=2")
		for i := range devices {
			leaveSubscribed(p, fmt.Sprint("device", i), fmt.Sprint("d/", i))
		}
		m := noisyMeter(p, "")
		for range 12 {
			for i := range devices {
				m.topic = fmt.Sprint("d/", i)
				m.publish(1)
			}
			time.Sleep(4 * time.Second)
		}
		// 1,000,000 bytes have come in 48 s.
		left := sessionDetails(p, "device7").FullInSeconds
		if left == nil || *left < 30 || *left > 75 {
			t.Errorf("%+v", sessionDetails(p, "device7"))
		}
		expectFailure(t, p, "A queue will be full in about", "health")
		expectNoneDropped(t, p, "device7")
	})
}

// TestFirmwareIsStoredOnce: the budget has room for a copy in each shard, and not for one in each queue.
func TestFirmwareIsStoredOnce(t *testing.T) {
	const devices, chunks = 100, 200
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, smallBudgetFlag, "--shards=3")
		for i := range devices {
			leaveSubscribed(p, fmt.Sprint("device", i), "firmware")
		}
		noisyMeter(p, "firmware").publishSlowly(chunks, chunks/2)
		for i := range devices {
			expectNoneDropped(t, p, fmt.Sprint("device", i))
		}
		expectReadings(t, p, "device7", 0, chunks)
		expectProblems(t, p)
	})
}

// TestTooMuchFirmwareCostsLittle: the devices of one user, which have left at different times, get a tenth more than there is
// room for. Only a chunk that all have lost is freed.
func TestTooMuchFirmwareCostsLittle(t *testing.T) {
	skipIfShort(t)
	const devices, chunks = 60, 470
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, smallBudgetFlag, dropOldest, "--shards=2")
		for i := range devices {
			leaveSubscribed(p, fmt.Sprint("device", i), "firmware")
			time.Sleep(5 * time.Second)
		}
		noisyMeter(p, "firmware").publishSlowly(chunks, chunks)
		var lost []uint64
		for i := range devices {
			lost = append(lost, sessionDetails(p, fmt.Sprint("device", i)).Dropped)
		}
		if most := slices.Max(lost); most == 0 || most > chunks/3 {
			t.Errorf("the devices have lost %v", lost)
		}
	})
}

// TestVisitorPaysForItself: it is the same user as the application, and has left a moment later.
func TestVisitorPaysForItself(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, smallBudgetFlag, "--shards=3")
		leaveSubscribed(p, "app", "t")
		time.Sleep(2 * time.Second)
		leaveSubscribed(p, "visitor", "#")
		noisyMeter(p, "t").publishSlowly(300, 300)
		noisyMeter(p, "other").publishSlowly(1500, 1500)
		expectFailure(t, p, `client "visitor"`, "health")
		expectReadings(t, p, "app", 0, 300)
	})
}

// TestExpiredMessagesPayFirst: although their queue is the shorter one.
func TestExpiredMessagesPayFirst(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 1, smallBudgetFlag, dropOldest, "--shards=3").Start()
		p := c.Process(0)
		leaveAt(t, c, 9, "device", "d")
		leaveSubscribed(p, "app", "t")
		m, noise := noisyMeter(p, "t"), rand.NewChaCha8([32]byte{1})
		for i := range 300 {
			x := &packet.Publish{Topic: []byte("d"), QoS: 1, PacketID: m.conn.NextID(), Payload: make([]byte, 2000), HasExpiry: i%299 != 0 && i != 70, MessageExpiry: 5}
			_, _ = noise.Read(x.Payload)
			copy(x.Payload, fmt.Sprintf("%08d", i))
			m.conn.Write(x)
			mqtttest.Expect[*packet.Ack](m.conn)
		}
		time.Sleep(untilCheckpoint)
		m.publishSlowly(800, 200)
		expectReadings(t, p, "app", 0, 800)
		if got := readMeter(p, "device"); got != "0-0 70-70 299-299" {
			t.Error("the device gets", got)
		}
	})
}

// TestFleetLeavesApplicationATail: offline devices, each its own user, have filled the memory with broadcasts.
func TestFleetLeavesApplicationATail(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 1, "--shards=1")
		c.Machine(0).MemoryBytes.Store(128 << 20)
		p := c.Start().Process(0)
		for i := range 600 {
			leaveAt(t, c, 10+i%240, fmt.Sprint("device", i), "all")
		}
		newMeter(p, "all", 20).publish(1200)
		time.Sleep(time.Second)
		leaveSubscribed(p, "app", "t")
		newMeter(p, "t", 20).publish(20_000)
		for _, x := range p.Health().Check(p.Context()).Problems {
			if x.Kind != "queue_unread" && strings.Contains(fmt.Sprint(x.Affected), `"app"`) {
				t.Errorf("%+v", x)
			}
		}
		expectReadings(t, p, "app", 0, 20_000)
	})
}

// TestDeniedMessagesPayFirst: a device that may read only its commands has subscribed to everything, in four sessions. The
// application needs more than half of the room.
func TestDeniedMessagesPayFirst(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		rules := tempFile(t, "user device\ntopic read commands\n\nuser app\ntopic #\n")
		p := startNode(t, smallBudgetFlag, passwordFlag(t, "app", "device"), "--acl-file="+rules)
		connect := func(client, user string) *mqtttest.Client {
			c := p.Dial(packet.V5)
			c.Connect(mqtttest.ID(client), mqtttest.Resume(), mqtttest.Expiry(3600), mqtttest.KeepAlive(0), servertest.LoginAs(user))
			return c
		}
		for client, filter := range map[string]string{"app": "t", "device1": "#", "device2": "#", "device3": "#", "device4": "#"} {
			c := connect(client, strings.TrimRight(client, "1234"))
			c.Subscribe(filter, 1)
			c.Disconnect()
		}
		readings := &meter{conn: connect("sensor", "app"), topic: "t", size: 2000, noise: rand.NewChaCha8([32]byte{})}
		commands := &meter{conn: readings.conn, topic: "commands", size: 8}
		for range 8 {
			readings.publish(100)
			commands.publish(1)
		}
		time.Sleep(untilCheckpoint)
		for client, want := range map[string]string{"app": "0-799", "device1": "0-7", "device4": "0-7"} {
			c := connect(client, strings.TrimRight(client, "1234"))
			c.AutoAck = true
			expectRuns(t, c, want)
		}
	})
}

// TestNeighboursOnUnequalDisks: a forgotten session, a fleet and a history want several times the room, while nodes and with them
// leaders come and go. The application is within its share.
func TestNeighboursOnUnequalDisks(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		const smallest = 4 << 20
		c := newCluster(t, 3, "--shards=3", dropOldest)
		for i, m := range c.Machines() {
			m.Flags = []string{fmt.Sprint("--max-backlog-bytes=", smallest<<i)}
		}
		p := startAll(c)[0]
		expectOutput(t, p, "", "history", "add", "h", "--topic=noise")
		leaveSubscribed(p, "app", "t")
		leaveAt(t, c, 9, "forgotten", "#")
		for i := range 30 {
			leaveAt(t, c, 10+i, fmt.Sprint("device", i), "firmware")
		}
		readings, noise, firmware := noisyMeter(p, "t"), noisyMeter(p, "noise"), noisyMeter(p, "firmware")
		readings.size = 1000
		for round := range 6 {
			victim := c.Machine(1 + round%2)
			victim.Kill()
			for range 5 {
				if !noise.publish(100) || !firmware.publish(20) || !readings.publish(10) {
					t.Fatal("a publisher waits")
				}
				time.Sleep(time.Second)
			}
			_, err := victim.Start()
			must(err)
			if time.Sleep(untilCheckpoint); backlogFileBytes(p) > smallest {
				t.Fatalf("round %d: the files take %d bytes", round, backlogFileBytes(p))
			}
		}
		if s := historyStatus(p); s.Bytes < smallest/5 || s.RemovedForDisk == 0 {
			t.Errorf("%+v", s)
		}
		expectFailure(t, p, `client "forgotten"`, "health")
		expectReadings(t, p, "app", 0, readings.sent)
	})
}

// TestReadingPushesNothingOut: the messages of a full queue take many times their room when they are read.
func TestReadingPushesNothingOut(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, "--max-backlog-bytes=512KiB", dropOldest)
		leaveSubscribed(p, "app", "t")
		m := newMeter(p, "t", 2000)
		m.publishSlowly(1000, 100)
		m.noise = rand.NewChaCha8([32]byte{})
		for sessionDetails(p, "app").Dropped == 0 {
			m.publishSlowly(10, 10)
		}
		time.Sleep(time.Minute)
		lost := int(sessionDetails(p, "app").Dropped)
		c := p.Dial(packet.V5)
		c.Connect(mqtttest.ID("app"), mqtttest.Resume(), mqtttest.Expiry(3600), mqtttest.ReceiveMaximum(40), mqtttest.KeepAlive(0))
		if len(untilQuiet(c)) != 40 {
			t.Fatal("the window is not full")
		}
		if time.Sleep(untilCheckpoint); int(sessionDetails(p, "app").Dropped) > lost {
			t.Errorf("%+v; %d were lost before", sessionDetails(p, "app"), lost)
		}
	})
}
