package scenario_test

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/migrate/mosquitto"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/bridge"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/bridge/bridgetest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	"github.com/shoalmq/shoal/cmd/shoal/internal/server"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

const cloudHost worldtest.Host = 140

// startBridged starts a node with the bridge "up" that from-mosquitto makes of a rule. It counts what arrives at the other broker.
func startBridged(t *testing.T, rule string, roundTrip time.Duration) (p *node, arrived *atomic.Int64) {
	converted, err := mosquitto.Convert(tempFile(t, "connection up\naddress "+cloudHost.Addr(1883)+"\n"+rule+"\n"))
	must(err)
	_, connectors, _ := strings.Cut(string(converted.YAML), "\nconnectors:")
	c := servertest.NewCluster(t, servertest.Options{
		Founders: 1, Flags: []string{"--shards=1"}, Config: "connectors:" + connectors,
		Prepare: func(p *node, _ *config.Config, env *server.Env) {
			env.NewKind = func(c *config.Connector) (string, connector.Kind, error) {
				kind, err := bridge.NewVia(*c.MQTT, p.Stack)
				return "mqtt", kind, err
			}
		},
	})
	c.Net.Separate(c.Machine(0).Host, cloudHost, roundTrip)
	l, err := c.Net.Stack(cloudHost).Listen(cloudHost.Addr(1883))
	must(err)
	arrived = new(atomic.Int64)
	cloud := bridgetest.Start(l, bridgetest.Faults{}, bridgetest.Events{Received: func(m *packet.Publish) {
		if string(m.Topic) == "t" {
			arrived.Add(1)
		}
	}})
	t.Cleanup(cloud.Close)
	c.Start()
	time.Sleep(5 * time.Second)
	return c.Process(0), arrived
}

// publishAtRate publishes to t with QoS 1, in ten bursts a second.
func publishAtRate(p *node, perSecond int, span time.Duration) {
	c := p.Dial(packet.V311)
	c.Connect(mqtttest.ID("sensor"), mqtttest.KeepAlive(0))
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for range span / (100 * time.Millisecond) {
		ids := make([]uint16, perSecond/10)
		for i := range ids {
			ids[i] = c.NextID()
			c.Write(&packet.Publish{Topic: []byte("t"), QoS: packet.QoS1, PacketID: ids[i], Payload: []byte("21.5")})
		}
		for _, id := range ids {
			c.ExpectAck(packet.TypePuback, id, packet.CodeSuccess)
		}
		<-tick.C
	}
	c.Disconnect()
}

func expectBehind(t *testing.T, p *node, name, want string) {
	t.Helper()
	problem := expectProblems(t, p, "warning connector_degraded "+name).Problems[0]
	if text := fmt.Sprint(problem.Summary, " ", problem.Action); !regexp.MustCompile(want).MatchString(text) {
		t.Errorf("want %s in\n%s", want, text)
	}
	expectOutput(t, p, "it keeps falling behind", "connector", "show", name)
}

// TestConvertedBridgeKeepsUp: 500 messages a second cross a distance, if no rule has QoS 2.
func TestConvertedBridgeKeepsUp(t *testing.T) {
	skipIfShort(t)
	for _, roundTrip := range []time.Duration{50 * time.Millisecond, 300 * time.Millisecond} {
		t.Run(roundTrip.String(), func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				p, arrived := startBridged(t, "topic t out 1", roundTrip)
				began := time.Now()
				publishAtRate(p, 500, 10*time.Second)
				if time.Sleep(roundTrip); arrived.Load() != 5000 || time.Since(began) > 11*time.Second {
					t.Errorf("%d of 5000 have arrived after %v", arrived.Load(), time.Since(began))
				}
			})
		})
	}
}

// TestHealthOfBridgeThatFallsBehind: with a rule of QoS 2 the window stays small, and has to be raised at both ends.
func TestHealthOfBridgeThatFallsBehind(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		p, _ := startBridged(t, "topic t out 1\ntopic orders in 2", 300*time.Millisecond)
		publishAtRate(p, 100, 80*time.Second)
		expectBehind(t, p, "up", `: (99\.\d|10[01]) messages a second come in, and 6[5-7]\.\d go out, with a round trip of 30[0-2].*max_inflight_messages.*max-in-flight, which is 20`)
		time.Sleep(problemDelay)
		expectProblems(t, p) // the backlog is still long, but shrinks
	})
}

// TestHealthOfTargetThatFallsBehind: the target takes one message in 30 ms. A backlog is a problem only while it keeps growing.
func TestHealthOfTargetThatFallsBehind(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t)
		hook := funcTarget(func(ctx context.Context, batch []target.Message) error {
			worldtest.Pause(ctx, time.Duration(len(batch))*30*time.Millisecond)
			return ctx.Err()
		})
		p.Connectors().Define([]connector.Definition{{Name: "hook", Topics: []string{"t"}, Queue: &shoalpb.QueueLimits{Messages: 1e9}, Kind: connector.Writing{Target: hook}}})
		time.Sleep(time.Second)
		publishAtRate(p, 50, 90*time.Second)
		expectBehind(t, p, "hook", `: (49|50)\.\d messages a second come in, and 3[2-4]\.\d go out`)
		for range 4 {
			publishAtRate(p, 20, problemDelay)
			expectProblems(t, p)
		}
	})
}

// steppingTarget delivers one message in 200 ms, unless it hangs.
type steppingTarget struct {
	funcTarget
	hangs atomic.Bool
}

type steppingWriter struct {
	target.Writer
	hangs   *atomic.Bool
	stepped func()
}

func (s *steppingTarget) Open(ctx context.Context, from target.Source) (target.Writer, error) {
	w, err := s.funcTarget.Open(ctx, from)
	return &steppingWriter{Writer: w, hangs: &s.hangs}, err
}

func (w *steppingWriter) OnStep(stepped func()) { w.stepped = stepped }

func (w *steppingWriter) Write(ctx context.Context, batch []target.Message) error {
	for left := len(batch); left > 0 && ctx.Err() == nil; {
		if worldtest.Pause(ctx, 200*time.Millisecond); !w.hangs.Load() {
			left--
			w.stepped()
		}
	}
	return ctx.Err()
}

// TestHealthOfTargetWithLongBatches: a batch takes 13 s, which is no standstill while its messages arrive one by one.
func TestHealthOfTargetWithLongBatches(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		p, hook := startNode(t), new(steppingTarget)
		p.Connectors().Define([]connector.Definition{{Name: "hook", Topics: []string{"t"}, Queue: &shoalpb.QueueLimits{Messages: 1e9}, Kind: connector.Writing{Target: hook}}})
		time.Sleep(time.Second)
		publishAtRate(p, 10, 100*time.Second)
		for range 30 {
			publishAtRate(p, 10, 2*time.Second)
			expectProblems(t, p, "warning connector_degraded hook")
		}
		hook.hangs.Store(true)
		time.Sleep(problemDelay)
		expectProblems(t, p, "warning connector_stalled hook")
	})
}
