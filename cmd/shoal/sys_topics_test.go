package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/mqtttest"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/internal/buildinfo"
)

// systemWatcher is a client that subscribes to $SYS/# and keeps the latest value of each topic. It
// connects again if a busy machine makes its node close it.
type systemWatcher struct {
	mu      sync.Mutex
	present map[string]string // those that came as retained messages
	latest  map[string]string
}

func watchSystem(t *testing.T, addr string, connect packet.Connect) *systemWatcher {
	t.Helper()
	w := &systemWatcher{present: make(map[string]string), latest: make(map[string]string)}
	ctx, cancel := context.WithCancel(t.Context())
	var watching sync.WaitGroup
	watching.Go(func() {
		for ctx.Err() == nil {
			w.watch(ctx, addr, connect)
			select {
			case <-time.After(20 * time.Millisecond):
			case <-ctx.Done():
			}
		}
	})
	t.Cleanup(func() {
		cancel()
		watching.Wait()
	})
	return w
}

// watch watches over one connection.
func (w *systemWatcher) watch(ctx context.Context, addr string, connect packet.Connect) {
	c, err := mqtttest.Dial(addr, packet.V5, deadline)
	if err != nil {
		return
	}
	defer context.AfterFunc(ctx, func() { c.Close() })()
	defer c.Close()
	if ack, err := c.Connect(connect, deadline); err != nil || ack.Code != packet.CodeSuccess {
		return
	}
	err = c.Send(&packet.Subscribe{PacketID: 1, Subscriptions: []packet.Subscription{{Filter: "$SYS/#", QoS: 1}}})
	for err == nil {
		var p packet.Packet
		if p, err = c.Receive(deadline); err != nil {
			return
		}
		if m, is := p.(*packet.Publish); is {
			w.take(m)
		}
	}
}

func (w *systemWatcher) take(m *packet.Publish) {
	w.mu.Lock()
	defer w.mu.Unlock()
	name := strings.TrimPrefix(string(m.Topic), "$SYS/")
	w.latest[name] = string(m.Payload)
	if m.Retain {
		w.present[name] = string(m.Payload)
	}
}

// await waits until the latest values are these.
func (w *systemWatcher) await(t *testing.T, want map[string]string) {
	t.Helper()
	var got string
	defer func() {
		if t.Failed() {
			t.Log(got)
		}
	}()
	eventually(t, "values below $SYS", new(buffer), func() bool {
		w.mu.Lock()
		defer w.mu.Unlock()
		got = fmt.Sprintf("%q", w.latest)
		for name, v := range want {
			if have, there := w.latest[name]; !there || have != v {
				return false
			}
		}
		return true
	})
}

// TestSystemTopics: clients of transient and durable sessions on any node see the figures of all
// nodes, and those of a node disappear with it, whichever node it is.
func TestSystemTopics(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	var used atomic.Uint64
	gossip := []string{unusedAddr(t), unusedAddr(t), unusedAddr(t)}
	dir := t.TempDir()
	nodes, stops := map[string]*daemon{}, map[string]func(){}
	for i, name := range []string{"a", "b", "c"} {
		nodes[name], stops[name] = startInside(t, name, &used, "--gossip-addr="+gossip[i], "--join="+strings.Join(gossip, ","),
			"--bootstrap-expect=3", "--shards=2", "--data-dir="+filepath.Join(dir, name), "--sys-interval=200ms")
	}
	awaitReady(t, slices.Collect(maps.Values(nodes))...)
	var leader string // of the directory: it publishes, so it is the node to stop
	eventually(t, "leader of the directory", new(buffer), func() bool {
		for name, d := range nodes {
			for _, g := range d.Node().Status().Groups {
				if g.Group == "directory" && g.State == "Leader" {
					leader = name
				}
			}
		}
		return leader != ""
	})
	var others []string
	for _, name := range []string{"a", "b", "c"} {
		if name != leader {
			others = append(others, name)
		}
	}
	transient := watchSystem(t, nodes[others[0]].mqtt(), packet.Connect{ClientID: "transient", CleanStart: true})
	durable := watchSystem(t, nodes[others[1]].mqtt(), packet.Connect{ClientID: "durable", HasSessionExpiry: true, SessionExpiry: 3600})
	watchers := []*systemWatcher{transient, durable}
	for _, w := range watchers {
		w.await(t, map[string]string{
			"brokers":                                       "a,b,c",
			"broker/clients/connected":                      "2",
			"broker/clients/total":                          "2",
			"broker/subscriptions/count":                    "2",
			"broker/retained messages/count":                "0",
			"brokers/" + leader + "/clients/connected":      "0",
			"brokers/" + others[0] + "/clients/connected":   "1",
			"brokers/" + others[0] + "/subscriptions/count": "1",
			"brokers/" + others[1] + "/subscriptions/count": "0",
			"broker/version":                                "shoal version " + buildinfo.Version(),
		})
		// The present values come after SUBACK. Changes may come before it.
		eventually(t, "present values", new(buffer), func() bool {
			w.mu.Lock()
			defer w.mu.Unlock()
			return w.present["brokers"] == "a,b,c"
		})
	}
	pub := mqtttest.DialTest(t, nodes[leader].mqtt(), packet.V311)
	pub.Connect(mqtttest.ID("pub"))
	pub.Write(&packet.Publish{Topic: []byte("site/1"), Payload: []byte("on"), QoS: 1, Retain: true, PacketID: pub.NextID()})
	mqtttest.Expect[*packet.Ack](pub)
	for _, w := range watchers {
		w.await(t, map[string]string{
			"broker/retained messages/count": "1", "broker/publish/messages/received": "1",
			"brokers/" + leader + "/publish/messages/received": "1",
		})
	}
	asMosquitto(t, nodes[leader].mqtt())
	stops[leader]()
	for _, w := range watchers {
		w.await(t, map[string]string{
			"brokers": strings.Join(others, ","), "broker/clients/connected": "2", "broker/retained messages/count": "1",
			"brokers/" + leader + "/version": "", "brokers/" + leader + "/load/bytes/sent/15min": "",
		})
	}
}

// asMosquitto reads the topics as people do who come from Mosquitto.
func asMosquitto(t *testing.T, addr string) {
	t.Helper()
	program, err := exec.LookPath("mosquitto_sub")
	if err != nil {
		t.Log("no mosquitto_sub: apt-get install mosquitto-clients")
		return
	}
	_, port, _ := net.SplitHostPort(addr)
	run := func(args ...string) (out string, code int) {
		t.Helper()
		var b []byte
		var err error
		for again := true; again; again = strings.Contains(string(b), "broker unavailable") { // it does not come again by itself
			b, err = exec.CommandContext(testContext(t), program, append([]string{"-p", port}, args...)...).CombinedOutput()
		}
		if exit := (*exec.ExitError)(nil); errors.As(err, &exit) {
			return string(b), exit.ExitCode()
		} else if err != nil {
			t.Fatal(err)
		}
		return string(b), 0
	}
	if out, _ := run("-C", "1", "-t", "$SYS/broker/retained messages/count"); out != "1\n" {
		t.Errorf("mosquitto_sub printed %q", out)
	}
	// expect subscribes for a second, or for longer if this machine needs more time.
	expect := func(what string, right func(out string) bool, args ...string) {
		t.Helper()
		const timedOut = 27
		for seconds := 1; ; seconds *= 8 {
			out, code := run(append(args, "-v", "-W", strconv.Itoa(seconds))...)
			if code == timedOut && right(out) {
				return
			}
			if seconds > 60 {
				t.Errorf("%s: mosquitto_sub %q ends with %d:\n%s", what, args, code, out)
				return
			}
		}
	}
	expect("all values", func(out string) bool {
		for _, want := range []string{"$SYS/broker/uptime ", " seconds\n", "$SYS/brokers a,b,c\n", "$SYS/broker/load/messages/received/1min "} {
			if !strings.Contains(out, want) {
				return false
			}
		}
		return true
	}, "-t", "$SYS/#")
	expect("wildcards do not match $SYS", func(out string) bool { return !strings.Contains(out, "$SYS") }, "-t", "#", "-t", "+/broker/#")
}
