package scenario_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
)

// standstill is how long the oldest message may wait for its reader.
const standstill = 2 * time.Minute

// readerKind is a way to read t/a.
type readerKind struct {
	name, filter string
	version      packet.Version
	isClean      bool
}

var readerKinds = []readerKind{
	{"persistent", "t/#", packet.V311, false},
	{"persistent-5", "t/#", packet.V5, false},
	{"clean", "t/#", packet.V311, true},
	{"clean-5", "t/#", packet.V5, true},
	{"member", "$share/g/t/#", packet.V5, false},
	{"clean-member", "$share/c/t/#", packet.V5, true},
	{"history", wholeHistory, packet.V311, false},
	{"clean-history", wholeHistory, packet.V311, true},
}

func (k readerKind) connect(p *node, qos packet.QoS, options ...mqtttest.Option) *mqtttest.Client {
	c := p.Dial(k.version)
	if options = append(options, mqtttest.ID(k.name), mqtttest.KeepAlive(0)); !k.isClean {
		options = append(options, mqtttest.Resume())
	}
	if !k.isClean && k.version == packet.V5 {
		options = append(options, mqtttest.Expiry(86400))
	}
	if !c.Connect(options...).SessionPresent {
		c.Subscribe(k.filter, qos)
	}
	return c
}

// forEachReaderKind runs a test on one node for each kind.
func forEachReaderKind(t *testing.T, test func(t *testing.T, p *node, k readerKind)) {
	skipIfShort(t)
	for _, k := range readerKinds {
		t.Run(k.name, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				p := startNode(t)
				if k.filter == wholeHistory {
					expectOutput(t, p, "", "history", "add", "h", "--topic=t/#")
				}
				test(t, p, k)
			})
		})
	}
}

// handleMessages calls handle for each message of c, with its number from 0, until stop closes the connection.
func handleMessages(c *mqtttest.Client, handle func(n int, id uint16)) (stop func()) {
	var reading sync.WaitGroup
	reading.Go(func() {
		for n := 0; ; {
			p, err := c.Receive(time.Hour)
			if err != nil {
				return
			}
			if m, ok := p.(*packet.Publish); ok {
				handle(n, m.PacketID)
				n++
			}
		}
	})
	return func() {
		_ = c.Close()
		reading.Wait()
	}
}

func answerWith(c *mqtttest.Client, typ packet.Type, id uint16, code packet.Code) {
	_ = c.Send(&packet.Ack{Type: typ, PacketID: id, Code: code}) // the test may have closed it
}

func sendPuback(c *mqtttest.Client, id uint16) { answerWith(c, packet.TypePuback, id, 0) }

func expectTexts(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q lacks %q", text, part)
		}
	}
}

// TestHealthOfSilentReader: it is a notice after two minutes, and a warning as soon as many messages wait.
func TestHealthOfSilentReader(t *testing.T) {
	forEachReaderKind(t, func(t *testing.T, p *node, k readerKind) {
		defer handleMessages(k.connect(p, 1), func(int, uint16) {})()
		m := newMeter(p, "t/a", 20)
		m.publish(900)
		time.Sleep(standstill - time.Second)
		expectProblems(t, p)
		time.Sleep(problemDelay)
		expectProblems(t, p, "notice queue_stalled "+k.name)
		for range 2 { // so that a clean session's window can grow
			m.publish(700)
			time.Sleep(time.Second)
		}
		time.Sleep(health.Window + problemDelay)
		x := expectProblems(t, p, "warning queue_stalled "+k.name).Problems[0]
		if expectTexts(t, x.Summary, "3 minutes"); !k.isClean {
			expectTexts(t, x.Summary+x.Action, `"t/a"`, "2300 messages", "shoal queue skip CLIENT --oldest")
		}
	})
}

// TestHealthOfOpenMessage: one message stays open while later ones are acknowledged.
func TestHealthOfOpenMessage(t *testing.T) {
	forEachReaderKind(t, func(t *testing.T, p *node, k readerKind) {
		c := k.connect(p, 1)
		var open atomic.Uint32
		defer handleMessages(c, func(n int, id uint16) {
			if n == 4 {
				open.Store(uint32(id))
			} else {
				sendPuback(c, id)
			}
		})()
		newMeter(p, "t/a", 20).publish(10)
		time.Sleep(standstill + problemDelay)
		expectTexts(t, expectProblems(t, p, "warning queue_stalled "+k.name).Problems[0].Summary, "although", "1 message")
		sendPuback(c, uint16(open.Load()))
		time.Sleep(problemDelay)
		expectProblems(t, p)
	})
}

// TestHealthOfCrashingReader: it is connected only for moments, and never gets past one message.
func TestHealthOfCrashingReader(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		p, app := startNode(t), readerKinds[0]
		app.connect(p, 1).Disconnect()
		newMeter(p, "t/a", 20).publish(1500)
		for range 8 {
			c := app.connect(p, 1)
			mqtttest.Expect[*packet.Publish](c)
			_ = c.Close()
			time.Sleep(20 * time.Second)
		}
		expectProblems(t, p, "warning queue_stalled persistent")
		time.Sleep(health.Window)
		expectProblems(t, p, "notice queue_unread persistent")
	})
}

// TestHealthOfAbsentReader: a long queue is a notice, also in a history, until its reader is back.
func TestHealthOfAbsentReader(t *testing.T) {
	forEachReaderKind(t, func(t *testing.T, p *node, k readerKind) {
		k.connect(p, 1).Disconnect()
		time.Sleep(time.Second)
		m := newMeter(p, "t/a", 20)
		m.publish(999)
		time.Sleep(health.Window)
		expectProblems(t, p)
		m.publish(1)
		time.Sleep(problemDelay)
		if k.isClean {
			expectProblems(t, p)
			return
		}
		expectTexts(t, expectProblems(t, p, "notice queue_unread "+k.name).Problems[0].Summary, "1000 messages")
		c := k.connect(p, 1)
		defer handleMessages(c, func(_ int, id uint16) { sendPuback(c, id) })()
		time.Sleep(problemDelay)
		expectProblems(t, p)
	})
}

// TestHealthOfUnhurriedReaders: slow readers, batches and sleeping devices need no action, nor does the time for which the
// node was down count against them.
func TestHealthOfUnhurriedReaders(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, "--max-queued-messages=1000000")
		var stops []func()
		stopAll := func() {
			for _, stop := range stops {
				stop()
			}
		}
		defer func() { stopAll() }()
		beSlow := func(k readerKind) {
			c, ids, done := k.connect(p, 1), make(chan uint16, 1<<16), make(chan struct{})
			stops = append(stops, handleMessages(c, func(_ int, id uint16) { ids <- id }), sync.OnceFunc(func() { close(done) }))
			go func() {
				for {
					select {
					case <-time.After(standstill - 40*time.Second):
						sendPuback(c, <-ids)
					case <-done:
						return
					}
				}
			}()
		}
		expectNoAction := func(span time.Duration) {
			t.Helper()
			for end := time.Now().Add(span); time.Now().Before(end); time.Sleep(5 * time.Second) {
				if r := p.Health().Check(p.Context()); r.Status != health.Healthy {
					t.Fatalf("%+v", r.Problems)
				}
			}
		}
		slow, device := readerKind{"slow", "t/#", packet.V311, false}, readerKind{"device", "t/#", packet.V311, false}
		beSlow(slow)
		beSlow(readerKind{"slow-clean", "t/#", packet.V5, true})
		for _, k := range []readerKind{{"batch", "t/#", packet.V5, false}, {"batch-clean", "t/#", packet.V5, true}} {
			stops = append(stops, handleMessages(k.connect(p, 1, mqtttest.ReceiveMaximum(5000)), func(int, uint16) {}))
		}
		c := device.connect(p, 1)
		newMeter(p, "t/a", 20).publish(2500)
		_ = c.Close() // it falls asleep with messages in flight
		expectNoAction(standstill + time.Minute)
		beSlow(device)
		expectNoAction(standstill)
		expectProblems(t, p, "notice queue_stalled batch")

		p.Machine.Kill()
		stopAll()
		time.Sleep(10 * time.Minute)
		p = restart(t, p)
		beSlow(slow)
		expectNoAction(standstill)
	})
}

// TestHealthOfRefusals: they count once as lost, and need action from 1,000 a minute for one session.
func TestHealthOfRefusals(t *testing.T) {
	forEachReaderKind(t, func(t *testing.T, p *node, k readerKind) {
		k.version = packet.V5
		c := k.connect(p, 1)
		defer handleMessages(c, func(_ int, id uint16) { answerWith(c, packet.TypePuback, id, packet.CodeUnspecifiedError) })()
		m := newMeter(p, "t/a", 20)
		for range 5 { // a long series, with 800 a minute
			m.publish(400)
			time.Sleep(31 * time.Second)
			expectProblems(t, p, "notice messages_lost "+k.name)
		}
		time.Sleep(health.Window)
		expectProblems(t, p)
		m.publish(1000)
		time.Sleep(problemDelay)
		expectTexts(t, expectProblems(t, p, "warning messages_lost "+k.name).Problems[0].Summary, "1000 messages", "error")
		var drops report.Page[types.Drop]
		if describe(t, p).ask(200, "GET", "/api/v1/drops", "", &drops); len(drops.Items) != 1 || drops.Items[0].Messages != 3000 {
			t.Errorf("%+v", drops)
		}
		expectOutput(t, p, "The client answered the message with an error", "cluster", "drops")
		if !k.isClean && sessionDetails(p, k.name).Dropped != 3000 {
			t.Errorf("%+v", sessionDetails(p, k.name))
		}
	})
}

// TestHealthOfEndedSession: a large loss needs action, unless an operator has chosen it. A fleet does not hide it.
func TestHealthOfEndedSession(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t)
		cleanStart := func(client string) {
			c := p.Dial(packet.V311)
			c.Connect(mqtttest.ID(client))
			c.Disconnect()
		}
		for i := range 30 {
			leaveSubscribed(p, fmt.Sprint("device-", i), "few")
		}
		leaveSubscribed(p, "app", "many")
		leaveSubscribed(p, "retired", "many")
		newMeter(p, "few", 20).publish(50)
		newMeter(p, "many", 20).publish(1000)
		for i := range 30 {
			cleanStart(fmt.Sprint("device-", i))
		}
		expectOutput(t, p, "", "session", "delete", "retired")
		time.Sleep(problemDelay)
		expectProblems(t, p, "notice messages_lost device-0", "notice queue_unread app")
		cleanStart("app")
		time.Sleep(problemDelay)
		expectTexts(t, expectProblems(t, p, "warning messages_lost app").Problems[0].Summary, "3500 messages")
		time.Sleep(health.Window)
		expectProblems(t, p)
	})
}

// TestHealthOfReadersOutlastsLeaders: all nodes list the same, and at once after the leader has died. Many readers that
// stand still are one problem.
func TestHealthOfReadersOutlastsLeaders(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		const devices = 40
		c := newCluster(t, 3)
		nodes := startAll(c)
		leader := nodes[slices.IndexFunc(nodes, func(p *node) bool { return p.Node().Reporter.Condition().Shards[0].Leads })]
		others := slices.DeleteFunc(slices.Clone(nodes), func(p *node) bool { return p == leader })
		expectOutput(t, leader, "", "history", "add", "h", "--topic=t/#")
		for i, k := range readerKinds {
			c := k.connect(others[i%2], 1)
			defer handleMessages(c, func(n int, id uint16) {
				if n > 0 {
					sendPuback(c, id)
				}
			})()
		}
		for i := range devices {
			defer handleMessages(readerKind{fmt.Sprint("device-", i), "t/#", packet.V311, i%2 == 0}.connect(others[0], 1), func(int, uint16) {})()
		}
		refuser := readerKind{"refuser", "u", packet.V5, false}.connect(others[1], 1)
		defer handleMessages(refuser, func(_ int, id uint16) { answerWith(refuser, packet.TypePuback, id, packet.CodeUnspecifiedError) })()
		leaveSubscribed(others[0], "absent", "u")
		newMeter(others[0], "t/a", 20).publish(3)
		time.Sleep(standstill + health.Window)
		newMeter(others[0], "u", 20).publish(1000)
		expectAt := func(nodes []*node, more ...string) {
			t.Helper()
			time.Sleep(problemDelay)
			for _, p := range nodes {
				list := expectProblems(t, p, append(more, "warning messages_lost refuser", "warning queue_stalled history", "notice queue_unread absent")...).Problems
				x := list[len(list)-2]
				for _, k := range readerKinds {
					if !slices.Contains(x.Affected, health.Party{Kind: "client", Name: k.name}) {
						t.Errorf("%s does not name %s: %+v", p.Machine, k.name, x)
					}
				}
				if len(x.Affected)+x.MoreAffected != len(readerKinds) || x.SinceSeconds < 180 {
					t.Errorf("%s lists %+v", p.Machine, x)
				}
			}
		}
		expectAt(nodes)
		leader.Machine.PowerOff()
		expectAt(others, "warning node_lost "+leader.Machine.Name)
	})
}
