package e2e

import (
	"bufio"
	"fmt"
	"os/exec"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
)

// TestOrderOfPlainCommands: what people type into a shell, or write in a few lines
// with a library, with other people's clients, on one node and on three. None of them
// waits for an answer that it does not need.
//
//test:long
func TestOrderOfPlainCommands(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprintf("%d nodes", size), func(t *testing.T) {
			t.Parallel()
			p := &plain{cluster: newCluster(t, size, orderShards).serve()}
			p.from, p.to = p.nodes[0], p.nodes[size-1]
			p.respond(t)
			for _, x := range retainingCommands {
				t.Run(path.Base(x.command), func(t *testing.T) {
					x.need(t)
					p.retains(t, x.leaves, func(topic string) { tool(t, x.input, x.command, p.from, "-t", topic) })
				})
			}
			t.Run("mosquitto_rr", func(t *testing.T) {
				needMosquitto(t)
				rounds(t, func(topic string, qos byte) error {
					got := tool(t, "", "mosquitto_rr -m hello", p.from, "-q", fmt.Sprint(qos), "-t", topic+"/request", "-e", topic+"/reply")
					return unlike(got, "hello\n")
				})
			})
			for _, x := range deviceCommands {
				t.Run(path.Base(x.connect)+", "+path.Base(x.publish), func(t *testing.T) {
					x.need(t)
					p.devices(t, func(topic string, qos byte) { x.reconnect(t, p, topic, fmt.Sprint(qos)) })
				})
			}
			for _, lib := range libraries {
				for _, version := range lib.versions {
					t.Run(lib.name+" "+version, func(t *testing.T) { p.library(t, lib, version) })
				}
			}
		})
	}
}

// plain has the first client on node from. Its next connection, and others, are on
// node to.
type plain struct {
	*cluster
	from, to *node
}

// rounds tries something with a topic of its own each time, with QoS 0 and 1 in turn:
// 100 times with SHOAL_CHAOS=long, else 20 times, or four times if it takes long.
func rounds(t *testing.T, try func(topic string, qos byte) error) {
	t.Helper()
	least, most := 4, 20
	if isLong() {
		least, most = 100, 100
	}
	began := time.Now()
	for i := 0; i < least || i < most && time.Since(began) < 500*time.Millisecond; i++ {
		if err := try(fmt.Sprintf("%s/%d", t.Name(), i), byte(i%2)); err != nil {
			t.Errorf("round %d: %v", i, err)
		}
	}
}

func unlike(got, want string) error {
	if got != want {
		return fmt.Errorf("got %q, want %q", got, want)
	}
	return nil
}

// mqttJS is the command of the npm package mqtt.
const mqttJS = "node/node_modules/.bin/mqtt"

// retainingCommands leave a retained message of QoS 0, or none, as the last thing
// that they do.
var retainingCommands = []struct {
	need                   func(*testing.T)
	command, input, leaves string
}{
	{needMosquitto, "mosquitto_pub -r -m new", "", "new"},
	{needMosquitto, "mosquitto_pub -r -n", "", ""},
	{needMosquitto, "mosquitto_pub -r -l", "newer\nnew\n", "new"},
	{needPython, python + " testdata/single.py", "", "new"},
	{needNode, mqttJS + " pub -r -m new", "", "new"},
}

// retains has commands publish over older messages, and looks on all nodes.
func (p *plain) retains(t *testing.T, leaves string, publish func(topic string)) {
	x := &orderScene{t: t, v: packet.V5, prefix: t.Name()}
	retainLast(t, p.to, x.prefix)
	want := make(map[string]string)
	rounds(t, func(topic string, _ byte) error {
		if leaves != "" {
			want[topic] = leaves
		}
		err := x.publish(p.to, topic, "old", true)
		publish(topic)
		return err
	})
	expectRetained(t, p.cluster, x.prefix, want)
}

// respond answers requests until the test ends, also after its node has closed its connection.
func (p *plain) respond(t *testing.T) {
	listener := newPerson([]string{p.to.mqtt}, 0, packet.Connect{ClientID: "listener", HasSessionExpiry: true, SessionExpiry: 3600})
	responder := newPerson([]string{p.to.mqtt}, 0, packet.Connect{ClientID: "responder", CleanStart: true})
	respond := func(m *packet.Publish) {
		if name, ok := strings.CutSuffix(string(m.Topic), "/request"); ok {
			responder.publish(packet.Publish{Topic: []byte(name + "/reply"), Payload: m.Payload, QoS: 1}, nil)
		}
	}
	var over atomic.Bool
	var listening sync.WaitGroup
	ready := make(chan struct{})
	listening.Go(func() {
		defer listener.offline()
		defer responder.offline()
		if err := listener.listen(&over, packet.Subscription{Filter: "#", QoS: 1}, respond, sync.OnceFunc(func() { close(ready) })); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(func() {
		over.Store(true)
		listening.Wait()
	})
	<-ready
}

// deviceCommand is how a device connects with a Will, and how it comes back and
// publishes.
type deviceCommand struct {
	need             func(*testing.T)
	connect, publish string
}

var deviceCommands = []deviceCommand{
	{needMosquitto, "mosquitto_sub --will-payload Offline", "mosquitto_pub -r -m Online"},
	{needNode, mqttJS + " sub --will-message Offline", mqttJS + " pub -r -m Online"},
}

// devices has each device connect with a retained Will, "Offline", and again with the
// same Client Identifier, to publish "Online" to the same topic.
func (p *plain) devices(t *testing.T, reconnect func(topic string, qos byte)) {
	x := &orderScene{t: t, v: packet.V5, prefix: t.Name()}
	retainLast(t, p.to, x.prefix)
	watcher, err := x.open(p.nodes[len(p.nodes)/2], x.prefix, true)
	must(t, err)
	all := packet.Subscription{Filter: x.prefix + "/+", QoS: 1, RetainHandling: 2} // live messages only
	must(t, watcher.Send(&packet.Subscribe{PacketID: 1, Subscriptions: []packet.Subscription{all}}))
	_, err = until(watcher, time.Now().Add(patience), "SUBACK", isAck(1))
	must(t, err)
	want := make(map[string]string)
	rounds(t, func(topic string, qos byte) error {
		want[topic] = "Online"
		reconnect(topic, qos)
		var got []string
		_, err := until(watcher, time.Now().Add(patience), "Online", func(m packet.Packet) bool {
			if m, ok := m.(*packet.Publish); ok && string(m.Topic) == topic {
				got = append(got, string(m.Payload))
			}
			return slices.Contains(got, "Online")
		})
		must(t, err)
		return unlike(strings.Join(got, ", "), "Offline, Online")
	})
	expectRetained(t, p.cluster, x.prefix, want)
}

// reconnect freezes the device: it does not answer any more, and its connection stays.
func (x *deviceCommand) reconnect(t *testing.T, p *plain, topic, qos string) {
	greeting := path.Dir(topic) + "/~0" // of retainLast
	var device *exec.Cmd
	end := func() {
		device.Process.Kill()
		device.Wait() // its error is the kill
	}
	must(t, comeAgain(func() error {
		device = toolCommand(t.Context(), t, x.connect, p.from, "-i", topic, "-t", greeting, "--will-topic", topic, "--will-retain", "--will-qos", qos)
		out, err := device.StdoutPipe()
		must(t, err)
		must(t, device.Start())
		if _, err = bufio.NewReader(out).ReadString('\n'); err != nil { // it was refused
			end()
		}
		return err
	}))
	defer end()
	must(t, device.Process.Signal(syscall.SIGSTOP))
	tool(t, "", x.publish, p.to, "-i", topic, "-t", topic, "-q", qos)
}

// callsInARow are made without waiting in between. The first message that the client
// gets must be about the topic first.
var callsInARow = []struct{ calls, first string }{
	{"subscribe own, publish own", "own"},
	{"subscribe reply, publish request", "reply"},
	{"subscribe left, unsubscribe left, publish left, subscribe end, publish end", "end"},
}

// library does with a library what the commands do, and what they cannot.
func (p *plain) library(t *testing.T, lib libraryKind, version string) {
	open := func() library {
		x := lib.open(t, version)
		t.Cleanup(x.close)
		return x
	}
	x, again := open(), open()
	t.Run("publish retained, disconnect", func(t *testing.T) {
		p.retains(t, "new", func(topic string) {
			connected(t, x, p.from.mqtt, topic, true, false)
			must(t, x.publish(received{topic, "new", 0, true}))
			must(t, x.disconnect())
		})
	})
	for _, row := range callsInARow {
		t.Run(row.calls, func(t *testing.T) {
			rounds(t, func(topic string, qos byte) error {
				connected(t, x, p.from.mqtt, topic, true, false)
				var calls []call
				for _, c := range strings.Split(row.calls, ", ") {
					verb, name, _ := strings.Cut(c, " ")
					calls = append(calls, call{verb, topic + "/" + name})
				}
				must(t, x.inARow(qos, calls))
				select {
				case got := <-x.messages():
					must(t, x.disconnect())
					return unlike(got.topic, topic+"/"+row.first)
				case <-time.After(patience):
					t.Fatal("nothing came")
					return nil
				}
			})
		})
	}
	t.Run("a device", func(t *testing.T) {
		p.devices(t, func(topic string, qos byte) {
			must(t, x.will(received{topic, "Offline", qos, true}))
			connected(t, x, p.from.mqtt, topic, true, false)
			must(t, again.will(received{topic, "Offline", qos, true}))
			connected(t, again, p.to.mqtt, topic, true, false)
			must(t, again.publish(received{topic, "Online", qos, true}))
			must(t, again.disconnect())
		})
	})
}
