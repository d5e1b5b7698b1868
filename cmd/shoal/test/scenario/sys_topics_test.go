package scenario_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/system/buildinfo"
)

// systemWatcher is a client that subscribes to $SYS/# and keeps the latest value of each topic.
type systemWatcher struct {
	mu      sync.Mutex
	present map[string]string // those that came as retained messages
	latest  map[string]string
}

func watchSystem(t *testing.T, p *node, options ...mqtttest.Option) *systemWatcher {
	t.Helper()
	w := &systemWatcher{present: make(map[string]string), latest: make(map[string]string)}
	c := p.Dial(packet.V5)
	c.Connect(options...)
	c.Write(&packet.Subscribe{PacketID: 1, Subscriptions: []packet.Subscription{{Filter: "$SYS/#", QoS: 1}}})
	go func() {
		for { // until the test closes the connection
			got, err := c.Receive(mqtttest.Timeout)
			if err != nil {
				return
			}
			if m, is := got.(*packet.Publish); is {
				w.take(m)
			}
		}
	}()
	return w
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
	eventually(t, "values below $SYS", func() bool {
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
	worldtest.Run(t, func(t *testing.T) {
		nodes := map[string]*node{}
		for _, p := range startAll(newCluster(t, 3, "--shards=2")) {
			nodes[p.Machine.Name] = p
		}
		var leader string // of the directory: it publishes, so it is the node to stop
		eventually(t, "leader of the directory", func() bool {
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
		transient := watchSystem(t, nodes[others[0]], mqtttest.ID("transient"))
		durable := watchSystem(t, nodes[others[1]], mqtttest.ID("durable"), mqtttest.Expiry(3600))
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
			eventually(t, "present values", func() bool {
				w.mu.Lock()
				defer w.mu.Unlock()
				return w.present["brokers"] == "a,b,c"
			})
		}
		pub := nodes[leader].Dial(packet.V311)
		pub.Connect(mqtttest.ID("pub"))
		pub.Write(&packet.Publish{Topic: []byte("site/1"), Payload: []byte("on"), QoS: 1, Retain: true, PacketID: pub.NextID()})
		mqtttest.Expect[*packet.Ack](pub)
		for _, w := range watchers {
			w.await(t, map[string]string{
				"broker/retained messages/count": "1", "broker/publish/messages/received": "1",
				"brokers/" + leader + "/publish/messages/received": "1",
			})
		}
		for name, want := range map[string]string{"retained messages/count": "1\n", "uptime": " seconds\n", "load/messages/received/1min": "."} {
			expectOutput(t, nodes[leader], want, "sub", "-V", "311", "-C", "1", "-t", "$SYS/broker/"+name)
		}
		if out, _ := shoal(nodes[leader], "sub", "-v", "-W", "15", "-t", "#", "-t", "+/broker/#"); out != "site/1 on\n" {
			t.Errorf("wildcards match:\n%s", out)
		}
		must(nodes[leader].Machine.Stop())
		for _, w := range watchers {
			w.await(t, map[string]string{
				"brokers": strings.Join(others, ","), "broker/clients/connected": "2", "broker/retained messages/count": "1",
				"brokers/" + leader + "/version": "", "brokers/" + leader + "/load/bytes/sent/15min": "",
			})
		}
	})
}
