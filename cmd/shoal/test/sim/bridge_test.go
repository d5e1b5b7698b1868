package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/bridge"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/bridge/bridgetest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

const (
	// crossing is the promise of bridges. The ledger reports losses, duplicates and order as for any client.
	crossing = "messages cross a bridge"
	// bridgeName is also the other broker's name in the history.
	bridgeName = "bridge"
	// otherState is a retained topic of the other broker.
	otherState = "other/state"
)

// otherAddr is on the host of the clients.
var otherAddr = worldtest.Host(0).Addr(1883)

// bridgeRun is the bridge of one cluster: the real one, with a model as the other broker.
type bridgeRun struct {
	config bridge.Config
	// limits are the faults that the other broker always has, and qos is what they leave of the promise.
	limits bridgetest.Faults
	qos    packet.QoS
	// rand belongs to disturbBridge while that runs.
	rand *rand.Rand

	other   *bridgetest.Broker
	crossed *servertest.Reader
	tasks   *task.Set
	// poisoned has the payloads that may be set aside.
	poisoned sync.Map
}

func newBridgeRun(r *rand.Rand) *bridgeRun {
	b := &bridgeRun{rand: r, qos: pick[packet.QoS](r, 0, 1, 2, 2, 2, 2)}
	b.limits = bridgetest.Faults{RefusedFilter: "forbidden/#", OnlyQoS0: b.qos == 0, OnlyClean: b.qos == 1}
	if b.qos > 0 && oneIn(r, 2) {
		b.limits.NoV5, b.limits.NoBridgeBit = true, oneIn(r, 2)
	} else {
		b.limits.NoRetain = oneIn(r, 3)
	}
	qos := max(int(b.qos), 1)
	b.config = bridge.Config{
		URL: "mqtt://" + otherAddr, CleanSession: b.limits.OnlyClean,
		Out: []section.Rule{{Topic: "t/#", QoS: &qos}},
		In:  []section.Rule{{Topic: b.limits.RefusedFilter}, {Topic: "down/#", QoS: &qos}, {Topic: otherState}},
	}
	return b
}

// bridgeDefinitions returns the bridge of a process, if the cluster has one.
func (w *world) bridgeDefinitions(p *servertest.Process) []connector.Definition {
	if w.bridge == nil {
		return nil
	}
	kind, err := bridge.NewVia(w.bridge.config, p.Stack)
	if err != nil {
		panic(err)
	}
	return []connector.Definition{{
		Name: bridgeName, Topics: w.bridge.config.Filters(), Hash: 1, Bridge: true, KindName: "mqtt", Kind: kind,
		Queue: &shoalpb.QueueLimits{Messages: connector.DefaultQueuedMessages, Bytes: connector.DefaultQueuedBytes},
	}}
}

// beginBridge starts the other broker with its messages and faults, if the cluster has a bridge. All nodes are ready.
func (l *load) beginBridge() {
	w, b := l.w, l.w.bridge
	if b == nil {
		return
	}
	listener, err := w.cluster.Clients.Listen(otherAddr)
	if err != nil {
		w.t.Fatal(err)
	}
	w.Note("the other broker of the bridge has %+v", b.limits)
	b.crossed = w.ledger.NewReader(servertest.Reader{Name: bridgeName, Filter: "t/#", QoS: b.qos})
	b.crossed.Subscribed()
	b.other = bridgetest.Start(listener, b.limits, bridgetest.Events{
		Received:     w.noteCrossed,
		Repeated:     func(p *packet.Publish) { w.ledger.Repeat(w.ledger.Find(bridgeName, p), w.wasFullSince(time.Time{})) },
		Acknowledged: func(p *packet.Publish) { w.ledger.Owe(w.ledger.Find(bridgeName, p)) },
	})
	b.tasks = task.NewSet(w.running)
	w.tasks.Go(func() {
		<-w.running.Done()
		b.tasks.Wait()
		b.other.Close()
	})
	w.awaitBridge()
	l.Add(b.rand, servertest.Role{Name: "downstream", Version: packet.V5, Filter: "down/#", QoS: 2})
	b.tasks.Run(w.disturbBridge)
	b.tasks.Run(func(ctx context.Context) {
		for i := 0; worldtest.Pause(ctx, time.Second); i++ {
			qos := min(packet.QoS(1+i%2), b.qos)
			b.other.Publish(w.ledger.NewMessage(servertest.Source{Publisher: bridgeName, Topic: "down/a", QoS: qos}).Packet())
		}
	})
}

// outgoing returns the message of a PUBLISH of the bridge, or nil.
func (w *world) outgoing(p packet.Packet) *servertest.Message {
	if x, ok := p.(*packet.Publish); ok && len(x.Payload) > 0 {
		return w.ledger.Find(bridgeName, x)
	}
	return nil
}

// noteCrossed records a message that the other broker has got. A bridge may repeat those of QoS 0.
func (w *world) noteCrossed(p *packet.Publish) {
	w.Record(bridgeName, "gets %v", servertest.Show(p))
	w.Count("bridged")
	if b, m := w.bridge, w.outgoing(p); m != nil && min(m.QoS, b.qos) > 0 {
		p.Retain = p.Retain && b.config.CleanSession // only then can it be a copy
		b.crossed.Received(nil, p)
	}
}

// disturbBridge lets the other broker fail in one way after the other, until ctx ends.
func (w *world) disturbBridge(ctx context.Context) {
	b, r := w.bridge, w.bridge.rand
	refuses := func(is func(*servertest.Message) bool) func(packet.Packet) bool {
		return func(p packet.Packet) bool {
			m := w.outgoing(p)
			if m == nil || !is(m) {
				return false
			}
			b.crossed.SetAside(m) // a witness may overtake it
			return true
		}
	}
	for worldtest.Pause(ctx, between(r, 0, 10*time.Second)) {
		f, span, what := b.limits, between(r, 0, pick(r, 2*time.Second, 30*time.Second)), ""
		switch r.IntN(5) {
		case 0:
			f.IsDown, what = true, "is down"
		case 1:
			f.ClosesAt, what = refuses(func(*servertest.Message) bool { return true }), "is over its quota"
		case 2:
			var poison *servertest.Message
			f.ClosesAt, what = refuses(func(m *servertest.Message) bool {
				if poison == nil && m.QoS == packet.QoS1 { // a retry has that QoS
					poison = m
					b.poisoned.Store(string(m.Payload()), true)
				}
				return m == poison
			}), "closes at one message"
		default:
			f.OmitsNext = pick(r, packet.TypeConnack, packet.TypeSuback, packet.TypePingresp, packet.TypePuback, packet.TypePubrec, packet.TypePubrel, packet.TypePubcomp)
			what = fmt.Sprint("omits one ", f.OmitsNext)
			b.other.Set(bridgetest.Faults{IsDown: true})
		}
		w.Note("the other broker %s, for %v", what, span.Round(time.Millisecond))
		b.other.Set(f)
		worldtest.Pause(ctx, span)
		b.other.Set(b.limits)
	}
}

// settleBridge ends the load and the faults of the bridge, if there is one. Then a retained topic changes in an outage,
// and all has to cross.
func (l *load) settleBridge() {
	w, b := l.w, l.w.bridge
	if b == nil {
		return
	}
	b.tasks.Wait()
	l.End()
	b.other.Set(bridgetest.Faults{IsDown: true})
	b.other.Publish(&packet.Publish{Topic: []byte(otherState), Payload: []byte("on"), Retain: true})
	b.limits.RefusedFilter = ""
	b.other.Set(b.limits)
	w.awaitBridge()
	err := until(time.Minute, func() error {
		page, err := w.processes()[0].Node().Inventory.Registers(w.running, otherState, "", 1)
		if len(page.Items) == 0 {
			return errors.Join(err, errors.New("the cluster lacks a retained message of the other broker"))
		}
		return nil
	})
	if err != nil {
		w.Violate(crossing, bridgeName, "%v", err)
	}
}

// awaitBridge sends again what is rightly set aside, until the bridge runs and no message waits on either side.
func (w *world) awaitBridge() {
	b := w.bridge
	err := until(2*time.Minute, func() error {
		m := w.processes()[0].Connectors()
		s, err := m.Status(w.running, bridgeName)
		if err != nil || s.State == connector.Running && s.Queued+s.SetAside == 0 && b.other.Queued() == 0 {
			return err
		}
		page, err := m.SetAside(w.running, bridgeName, "", 100)
		for _, x := range page.Items {
			if _, ok := b.poisoned.Load(x.Payload); !ok {
				w.Violate(crossing, bridgeName, "a good message of %s is set aside: %s", x.Topic, x.Reason)
			}
		}
		if len(page.Items) > 0 {
			_, err = m.Retry(w.running, connector.Selection{Name: bridgeName, All: true})
		}
		return errors.Join(err, fmt.Errorf("%d messages wait at the other broker, and the bridge is %+v", b.other.Queued(), s))
	})
	if err != nil {
		w.Violate(crossing, bridgeName, "after two minutes without faults, %v", err)
	}
}

// TestBridgeSeed runs a bridge while nodes die and the other broker fails.
//
//test:long
func TestBridgeSeed(t *testing.T) {
	p := newPlan(3)
	p.nodes, p.acts, p.parts = 3, []string{"add-shards", "kill", "partition"}, []string{"bridge", "clients", "health", "probes"}
	runSeed(t, p)
}
