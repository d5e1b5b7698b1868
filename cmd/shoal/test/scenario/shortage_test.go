package scenario_test

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// This file tests the default policy: a shortage of disk or memory stops publishers, and drops nothing.

// Each of these flags makes one shared limit small.
const (
	littleDisk   = "--max-backlog-bytes=4MiB"
	littleMemory = "--max-total-queued-messages=3000"
)

// refusingLimits lets MQTT 5 publishers go on after a stop, with 0x97.
const refusingLimits = "limits: {client: {when-stopped: refuse}}\n"

func refusing(t *testing.T) string { return "--config=" + tempFile(t, refusingLimits) }

// gateway publishes numbered messages with a window, and notes the answers. Its goroutine ends with its connection.
type gateway struct {
	*mqtttest.Client
	qos               packet.QoS
	retain, isRefused bool
	size, window      int
	expirySeconds     uint32
	topic             func(number int) string

	mu            sync.Mutex
	next, end     int
	open          map[uint16]int
	acked         []int
	refused       int
	isClosed      bool
	received      []string
	lastAnswerAt  time.Time
	randomPayload *rand.ChaCha8
}

func newGateway(p *node, v packet.Version, topic string, options ...mqtttest.Option) *gateway {
	c := p.Dial(v)
	c.Connect(append(options, mqtttest.KeepAlive(0))...)
	g := &gateway{
		Client: c, qos: 1, size: 1000, window: 20, topic: func(int) string { return topic }, open: map[uint16]int{},
		isRefused:     v == packet.V5 && p.Config.Limits.Client.WhenStopped == "refuse",
		randomPayload: rand.NewChaCha8([32]byte{}),
	}
	go g.read()
	return g
}

func (g *gateway) read() {
	for {
		p, err := g.Receive(24 * time.Hour)
		g.mu.Lock()
		if g.isClosed = err != nil; g.isClosed {
			g.mu.Unlock()
			return
		}
		var out []packet.Packet
		switch p := p.(type) {
		case *packet.Publish:
			g.received, out = append(g.received, string(p.Topic)), append(out, &packet.Ack{Type: packet.TypePuback, PacketID: p.PacketID})
		case *packet.Ack:
			out = g.handleAck(p)
		}
		out = append(out, g.fillWindow()...)
		g.mu.Unlock()
		if len(out) > 0 {
			_ = g.Send(out...) // Receive fails too
		}
	}
}

func (g *gateway) handleAck(a *packet.Ack) []packet.Packet {
	switch g.lastAnswerAt = time.Now(); {
	case a.Code.Failed():
		g.refused++
	case a.Type != packet.TypePubcomp:
		if g.acked = append(g.acked, g.open[a.PacketID]); a.Type == packet.TypePubrec {
			return []packet.Packet{&packet.Ack{Type: packet.TypePubrel, PacketID: a.PacketID}}
		}
	}
	delete(g.open, a.PacketID)
	return nil
}

func (g *gateway) fillWindow() (out []packet.Packet) {
	for ; g.next < g.end && len(g.open) < g.window; g.next++ {
		payload := make([]byte, g.size)
		_, _ = g.randomPayload.Read(payload) // so that the disks cannot compress it
		copy(payload, strconv.Itoa(g.next)+" ")
		id := uint16(g.next%60_000 + 1)
		g.open[id] = g.next
		out = append(out, &packet.Publish{
			Topic: []byte(g.topic(g.next)), Payload: payload, QoS: g.qos, Retain: g.retain, PacketID: id,
			HasExpiry: g.expirySeconds > 0, MessageExpiry: g.expirySeconds,
		})
	}
	return out
}

// offer publishes so many more messages. It returns when all are answered, or nothing has been for ten seconds.
func (g *gateway) offer(count int) (acked []int, refused, waiting int) {
	g.mu.Lock()
	g.end, g.lastAnswerAt = g.end+count, time.Now()
	out := g.fillWindow()
	g.mu.Unlock()
	go func() { _ = g.Send(out...) }() // the node may stop reading
	for ; ; time.Sleep(100 * time.Millisecond) {
		g.mu.Lock()
		acked, refused, waiting = slices.Clone(g.acked), g.refused, len(g.open)+g.end-g.next
		isQuiet := time.Since(g.lastAnswerAt) > 10*time.Second
		g.mu.Unlock()
		if waiting == 0 || isQuiet {
			return acked, refused, waiting
		}
	}
}

// fill offers messages until the gateway is stopped in the way that its limits say, and returns those that were acknowledged.
func (g *gateway) fill(t *testing.T, count int) []int {
	t.Helper()
	acked, refused, waiting := g.offer(count)
	for before := 0; refused > 0 && len(acked) > before; { // a quota rises when the files show what their messages take
		time.Sleep(untilCheckpoint)
		before = len(acked)
		acked, refused, waiting = g.offer(count / 10)
	}
	if len(acked) == 0 || g.isRefused != (refused > 0) || g.isRefused == (waiting > 0) || g.hasClosed() {
		t.Fatalf("%d messages are acknowledged, %d refused, %d wait; closed: %v", len(acked), refused, waiting, g.hasClosed())
	}
	return acked
}

// expectAll offers messages of which none may be refused, or wait for long.
func (g *gateway) expectAll(t *testing.T, count int) (acked []int) {
	t.Helper()
	g.mu.Lock()
	before := g.refused
	g.mu.Unlock()
	acked, refused, waiting := g.offer(count)
	if refused > before || waiting > 0 {
		t.Fatalf("of %d messages %d are refused, and %d wait", count, refused-before, waiting)
	}
	return acked
}

func (g *gateway) hasClosed() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.isClosed
}

func numbersOf(messages []*packet.Publish) (numbers []int) {
	for _, m := range messages {
		text, _, _ := strings.Cut(string(m.Payload), " ")
		n, _ := strconv.Atoi(text)
		numbers = append(numbers, n)
	}
	return numbers
}

func expectArrived(t *testing.T, got, want []int) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("%d messages arrive, in order: %v; %d were acknowledged", len(got), slices.IsSorted(got), len(want))
	}
}

func comeBack(p *node, options ...mqtttest.Option) []int {
	c := connectReader(p, packet.V5, options...)
	defer c.Disconnect()
	return numbersOf(untilQuiet(c))
}

func TestShortageStopsPublishers(t *testing.T) {
	for _, c := range []struct {
		limit                   string
		version                 packet.Version
		qos                     packet.QoS
		isPersistent, isRefused bool
	}{
		{littleDisk, packet.V311, 1, false, true}, {littleDisk, packet.V5, 1, false, false}, {littleDisk, packet.V5, 1, false, true},
		{littleDisk, packet.V311, 2, true, false}, {littleMemory, packet.V311, 1, true, false}, {littleMemory, packet.V5, 2, true, false},
		{littleMemory, packet.V5, 2, true, true}, {littleMemory, packet.V5, 2, false, false}, {littleMemory, packet.V5, 2, false, true},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			if c.limit != littleDisk || c.qos != 1 {
				skipIfShort(t)
			}
			worldtest.Run(t, func(t *testing.T) {
				flags := []string{"--shards=2", c.limit}
				if c.isRefused {
					flags = append(flags, refusing(t))
				}
				cluster := newCluster(t, 3, flags...).Start()
				p := cluster.Process(0)
				listenTo(p, "plant/#", c.qos, persistent("app")...).Disconnect()
				options := []mqtttest.Option{mqtttest.ID("gateway")}
				if c.isPersistent {
					options = persistent("gateway")
				}
				for _, at := range cluster.Processes()[1:] { // at least one of them does not lead the shard
					g := newGateway(at, c.version, "plant/1", options...)
					g.qos = c.qos
					g.fill(t, 5000)
					describe(t, at).ask(507, "POST", "/api/v1/publish", `{"topic": "plant/2", "qos": 1}`, nil)
					got := comeBack(p, persistent("app")...)
					acked, _, _ := g.offer(0)
					expectArrived(t, got, acked)
					acked = g.expectAll(t, 100)
					expectArrived(t, comeBack(p, persistent("app")...), acked[len(got):])
					g.Disconnect()
				}
			})
		})
	}
}

func TestLimitOfAQueueStopsNobody(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, "--max-queued-messages=100", littleDisk)
		listenTo(p, "plant/#", 1, persistent("app")...).Disconnect()
		acked := newGateway(p, packet.V311, "plant/1").expectAll(t, 1000)
		expectArrived(t, comeBack(p, persistent("app")...), acked[900:])
	})
}

// TestFullQueueStopsOnlyItsTopics: also a waiting publisher gets its own messages, although its acknowledgements are behind more
// messages than it may have unanswered.
func TestFullQueueStopsOnlyItsTopics(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, littleDisk, refusing(t))
		for _, device := range []string{"full", "other"} {
			listenTo(p, "commands/"+device, 1, persistent(device)...).Disconnect()
		}
		backEnd := newGateway(p, packet.V5, "commands/full")
		backEnd.fill(t, 5000)
		backEnd.topic = func(int) string { return "commands/other" }
		backEnd.expectAll(t, 10)
		if got := comeBack(p, persistent("other")...); len(got) != 10 {
			t.Errorf("the other device gets %d commands of 10", len(got))
		}

		listenTo(p, "settings", 1, persistent("waiting")...).Disconnect()
		waiting := newGateway(p, packet.V311, "commands/full", persistent("waiting")...)
		waiting.window, waiting.size = 2000, 10
		if acked, _, _ := waiting.offer(2000); len(acked) > 0 {
			t.Fatalf("%d messages pass the full queue", len(acked))
		}
		backEnd.topic, backEnd.size = func(int) string { return "settings" }, 10
		backEnd.expectAll(t, 500)
		time.Sleep(5 * time.Second)
		expectOutput(t, p, `the full queue of "full"`, "client", "show", "waiting")
		waiting.mu.Lock()
		defer waiting.mu.Unlock()
		if len(waiting.received) != 500 {
			t.Errorf("the waiting publisher gets %d messages of 500", len(waiting.received))
		}
	})
}

func TestFullMemberStopsNoGroupWithRoom(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, littleDisk)
		listenTo(p, "$share/g/jobs", 1, persistent("first")...).Disconnect()
		g := newGateway(p, packet.V5, "jobs")
		g.fill(t, 5000)
		second := listenTo(p, "$share/g/jobs", 1, persistent("second")...)
		got := make(chan []int)
		go func() { got <- numbersOf(untilQuiet(second)) }()
		time.Sleep(time.Second)
		acked := g.expectAll(t, 500)
		expectArrived(t, slices.Sorted(slices.Values(<-got)), acked)
	})
}

func startWithUsers(t *testing.T, acl string, flags ...string) *node {
	dir := t.TempDir()
	servertest.WriteFiles(t, dir, map[string]string{"users": servertest.UsersFile("device", "backend"), "acl": acl})
	return startNode(t, append(flags, "--password-file="+filepath.Join(dir, "users"), "--acl-file="+filepath.Join(dir, "acl"))...)
}

func TestOwnFloodStopsNoOtherUser(t *testing.T) {
	for _, limit := range []string{littleDisk, littleMemory} {
		t.Run(limit, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				p := startWithUsers(t, "pattern readwrite #\n", limit, refusing(t))
				device := append(persistent("device"), servertest.LoginAs("device"))
				listenTo(p, "commands/#", 1, device...).Disconnect()
				backEnd := newGateway(p, packet.V311, "commands/all", servertest.LoginAs("backend"))
				own := newGateway(p, packet.V5, "commands/self", servertest.LoginAs("device")).fill(t, 5000)
				backEnd.expectAll(t, 50)
				if got := comeBack(p, device...); len(got) != len(own)+50 {
					t.Errorf("%d messages of %d arrive", len(got), len(own)+50)
				}
			})
		})
	}
}

func TestOnlyUserGetsTheWholeQuota(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, littleDisk)
		listenTo(p, "plant/#", 1, persistent("app")...).Disconnect()
		if acked := newGateway(p, packet.V311, "plant/1").fill(t, 5000); len(acked) < (4<<20)/1000*6/10 {
			t.Errorf("the only user is stopped after %d kB of 4 MiB", len(acked))
		}
	})
}

// TestDeniedMessagesStopNobody: neither do they fill a queue, nor does a full one stop them. That also holds after the rules
// have changed, when the shard is not sure of them.
func TestDeniedMessagesStopNobody(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		const acl = "user device\ntopic read track/device\nuser backend\ntopic write #\n"
		p := startWithUsers(t, acl, littleDisk, refusing(t))
		device := append(persistent("device"), servertest.LoginAs("device"))
		listenTo(p, "track/#", 1, device...).Disconnect()
		servertest.WriteFiles(t, filepath.Dir(p.Config.ACLFile), map[string]string{"acl": acl + "topic read other\n"})
		p.Reload()
		time.Sleep(5 * time.Second)
		denied := newGateway(p, packet.V5, "track/other", servertest.LoginAs("backend"))
		denied.expectAll(t, 5000)
		acked := newGateway(p, packet.V5, "track/device", servertest.LoginAs("backend")).fill(t, 5000)
		denied.expectAll(t, 1000)
		if expectArrived(t, comeBack(p, device...), acked); len(acked) < 500 {
			t.Errorf("denied messages leave room for only %d others", len(acked))
		}
	})
}

func TestQueueThatNobodyCanEmptyStopsNobody(t *testing.T) {
	const acl = "user backend\ntopic write #\n"
	const mayRead = acl + "user device\ntopic read commands\n"
	for name, c := range map[string]struct {
		file, text            string
		isConnected, restarts bool
	}{
		"removed user":                  {file: "users", text: servertest.UsersFile("backend")},
		"removed user, and a restart":   {file: "users", text: servertest.UsersFile("backend"), restarts: true},
		"removed rule":                  {file: "acl", text: acl},
		"removed rule, while connected": {file: "acl", text: acl, isConnected: true},
	} {
		t.Run(name, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				p := startWithUsers(t, mayRead, littleDisk, refusing(t))
				device := listenTo(p, "commands", 1, append(persistent("device"), servertest.LoginAs("device"))...)
				if !c.isConnected {
					device.Disconnect()
					newGateway(p, packet.V5, "commands", servertest.LoginAs("backend")).fill(t, 5000)
				}
				servertest.WriteFiles(t, filepath.Dir(p.Config.ACLFile), map[string]string{c.file: c.text})
				if c.restarts {
					p = restart(t, p)
				} else {
					p.Reload()
				}
				newGateway(p, packet.V311, "commands", servertest.LoginAs("backend")).expectAll(t, 5000)
				time.Sleep(10 * time.Second)
				expectTexts(t, findProblem(t, p, "queue_inherited").Summary, `"device"`)
			})
		})
	}
}

func TestRemovedUserOfTheClusterStopsNobody(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		n := startUsersNode(t, t.TempDir(), "max-backlog-bytes: 4MiB\n")
		p := n.d
		login := func(name string) mqtttest.Option {
			secret := n.post("users", fmt.Sprintf(`{"name": %q}`, name))
			return func(c *packet.Connect) {
				c.HasUsername, c.Username, c.HasPassword, c.Password = true, name, true, []byte(secret)
			}
		}
		listenTo(p, "commands", 1, append(persistent("device"), login("device"))...).Disconnect()
		backEnd := newGateway(p, packet.V311, "commands", login("backend"))
		backEnd.fill(t, 5000)
		n.api.ask(200, "DELETE", "/api/v1/users?name=device", "", nil)
		backEnd.expectAll(t, 1000)
	})
}

// transform reads plant/#, publishes a result there for each reading, and acknowledges the reading only after the result's PUBACK.
// It sends the numbers of its readings when nothing has come for a minute.
func transform(p *node, name string, readings chan<- []int) {
	c := p.Dial(packet.V311)
	c.Connect(append(persistent(name), mqtttest.KeepAlive(0))...)
	var got []*packet.Publish
	out := make(chan packet.Packet, 1<<16)
	defer close(out)
	go func() {
		for p := range out {
			_ = c.Send(p) // Receive fails too
		}
	}()
	for {
		switch p, _ := c.Receive(time.Minute); p := p.(type) {
		case nil:
			readings <- numbersOf(got)
			return
		case *packet.Ack: // the result has the identifier of its reading
			out <- p
		case *packet.Publish:
			if string(p.Topic) == "plant/result" {
				out <- &packet.Ack{Type: packet.TypePuback, PacketID: p.PacketID}
				continue
			}
			got = append(got, p)
			out <- &packet.Publish{Topic: []byte("plant/result"), Payload: p.Payload, QoS: 1, PacketID: p.PacketID}
		}
	}
}

func TestApplicationsThatPublishWhatTheyRead(t *testing.T) {
	for _, names := range [][]string{{"a"}, {"a", "b"}} {
		t.Run(fmt.Sprint(names), func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				p := startNode(t, "--shards=2", littleDisk)
				for _, name := range names {
					listenTo(p, "plant/#", 1, persistent(name)...).Disconnect()
				}
				g := newGateway(p, packet.V311, "plant/reading")
				g.fill(t, 4000)
				readings := make(chan []int)
				for _, name := range names {
					go transform(p, name, readings)
				}
				for range names {
					got := <-readings
					expectArrived(t, got, g.expectAll(t, 0))
				}
			})
		})
	}
}

// TestBurstToAFleet: the messages are in transit before any queue is full, and would take many times the memory.
func TestBurstToAFleet(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		const devices, burst = 200, 1000
		p := startNode(t, "--shards=1", littleMemory)
		for i := range devices {
			listenTo(p, "all", 1, persistent(fmt.Sprint("device", i))...).Disconnect()
		}
		g := newGateway(p, packet.V311, "all")
		g.window, g.size = burst, 10
		if acked := g.fill(t, burst); len(acked) > burst/2 {
			t.Errorf("the shard has taken %d entries, with a limit of 3,000", devices*len(acked))
		}
		for i := 1; i < devices; i++ {
			connectReader(p, packet.V5, mqtttest.ID(fmt.Sprint("device", i))).Disconnect()
		}
		got := comeBack(p, persistent("device0")...)
		expectArrived(t, got, g.expectAll(t, 0))
	})
}

func TestWillPassesAFullQueue(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, littleDisk, refusing(t))
		listenTo(p, "plant/#", 1, persistent("app")...).Disconnect()
		acked := newGateway(p, packet.V5, "plant/1").fill(t, 5000)
		connectReader(p, packet.V5, func(c *packet.Connect) {
			c.Will = &packet.Will{Topic: "plant/status", Payload: []byte("9999"), QoS: 1}
		}).Close()
		time.Sleep(time.Second)
		expectArrived(t, comeBack(p, persistent("app")...), append(acked, 9999))
	})
}

func TestRetainedLimitMakesMQTT3Wait(t *testing.T) {
	for _, qos := range []packet.QoS{1, 2} {
		t.Run(fmt.Sprint(qos), func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				p := startNode(t, "--shards=2", "--max-retained-messages=100")
				live := listenTo(p, "tags/#", 1)
				g := newGateway(p, packet.V311, "", persistent("gateway")...)
				g.qos, g.retain, g.size, g.topic = qos, true, 10, func(i int) string { return fmt.Sprint("tags/", i) }
				acked := g.fill(t, 90)
				stored := func() []int {
					return slices.Sorted(slices.Values(numbersOf(untilQuiet(listenTo(p, "tags/#", 1)))))
				}
				if got := stored(); len(got) < len(acked) || !slices.Equal(got[:len(acked)], acked) {
					t.Errorf("%v are acknowledged, and %v retained", acked, got)
				}
				if out, _ := shoal(p, "cluster", "drops"); strings.Contains(out, "did not accept") {
					t.Errorf("a message that waits counts as lost:\n%s", out)
				}
				other := connectReader(p, packet.V311)
				for _, i := range acked[:50] {
					retainNow(other, fmt.Sprint("tags/", i), "")
				}
				acked = g.expectAll(t, 0)
				expectArrived(t, stored(), acked[50:])
				if got := len(untilQuiet(live)); got != 90+50 {
					t.Errorf("a subscriber gets %d messages, want each once", got)
				}
			})
		})
	}
}

// TestQueueThatIsFullWhenAutoBegins: sessions of 0.8.0 are stored like these, and meet the new default in the same way.
func TestQueueThatIsFullWhenAutoBegins(t *testing.T) {
	for _, limit := range []string{littleDisk, littleMemory} {
		t.Run(limit, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				p := startNode(t, "--shards=2", limit, refusing(t))
				listenTo(p, "old/#", 1, persistent("full")...).Disconnect()
				listenTo(p, "new/#", 1, persistent("empty")...).Disconnect()
				p = restart(t, p, "--queue-overflow=drop-oldest")
				newGateway(p, packet.V311, "old/1").expectAll(t, 6000)
				time.Sleep(10 * time.Second)
				p = restart(t, p)
				time.Sleep(15 * time.Second)
				newGateway(p, packet.V5, "old/1").expectAll(t, 1000)
				expectOutput(t, p, `"queue_overflow": "drop-oldest"`, "session", "show", "full", "-o", "json")
				expectTexts(t, findProblem(t, p, "queue_inherited").Action, "shoal session limit full --queue-overflow auto")
				acked := newGateway(p, packet.V5, "new/1").fill(t, 5000)
				expectArrived(t, comeBack(p, persistent("empty")...), acked)
				comeBack(p, persistent("full")...)
				expectOutput(t, p, `"queue_overflow": "auto"`, "session", "show", "full", "-o", "json")
			})
		})
	}
}

// TestExpiredMessagesStopNobody: over time the queue gets several times its quota.
func TestExpiredMessagesStopNobody(t *testing.T) {
	for _, limit := range []string{littleDisk, littleMemory} {
		worldtest.Run(t, func(t *testing.T) {
			p := startNode(t, limit, refusing(t))
			listenTo(p, "plant/#", 1, persistent("app")...).Disconnect()
			g := newGateway(p, packet.V5, "plant/1")
			g.expirySeconds = 30
			if _, refused, _ := g.offer(5000); refused == 0 {
				t.Fatal("the queue is not full")
			}
			for range 20 {
				time.Sleep(time.Minute)
				g.expectAll(t, 500)
			}
		})
	}
}

// TestLargeWindowStaysWithinTheQuota: all messages are sent to a reader that acknowledges none.
func TestLargeWindowStaysWithinTheQuota(t *testing.T) {
	skipIfShort(t)
	target := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) }))
	defer target.Close()
	worldtest.Run(t, func(t *testing.T) {
		const quota, size = 32 << 20, 16_000
		p := startNode(t, "--max-backlog-bytes=32MiB", "--config="+tempFile(t, refusingLimits+"connectors: [{name: db, topics: [t], http: {url: '"+target.URL+"'}}]"))
		time.Sleep(3 * time.Second)
		m := noisyMeter(p, "t")
		m.size = size
		if acked := m.publishUntilRefused(3 * quota / size); acked*size > quota {
			t.Errorf("%d bytes are acknowledged", acked*size)
		}
	})
}
