package bridge

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/bridge/bridgetest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
)

type faults = bridgetest.Faults

// pair is a rig whose other broker is the model.
type pair struct {
	*rig
	other  *bridgetest.Broker
	remote chan string // the payloads that it has got, except the bridge's state
}

// runPair runs a subtest in virtual time.
func runPair(t *testing.T, name string, f faults, test func(*pair), changes ...func(*cluster.Config)) {
	t.Run(name, func(t *testing.T) {
		worldtest.Run(t, func(t *testing.T) {
			p := &pair{rig: startRig(t, changes...), remote: make(chan string, 10000)}
			p.other = bridgetest.Start(p.listener, f, bridgetest.Events{Received: func(m *packet.Publish) {
				if string(m.Topic) != "state" {
					p.remote <- string(m.Payload)
				}
			}})
			defer p.other.Close()
			test(p)
		})
	})
}

func (r *rig) status() connector.Status {
	r.t.Helper()
	s, err := r.manager.Status(r.t.Context(), "b")
	targettest.Must(r.t, err)
	return s
}

// settle waits until the bridge runs, both queues are empty, and the refresh is over.
func (p *pair) settle() {
	p.t.Helper()
	for end := time.Now().Add(5 * time.Minute); ; time.Sleep(500 * time.Millisecond) {
		if s := p.status(); s.State == connector.Running && s.Queued == 0 && p.other.Queued() == 0 {
			break
		} else if time.Now().After(end) {
			p.t.Fatalf("%d messages wait there, and the status is %+v", p.other.Queued(), s)
		}
	}
	time.Sleep(3 * time.Second)
}

func (p *pair) start(c Config) {
	p.t.Helper()
	p.define(1, c)
	p.settle()
}

// outage cuts the link for a second after meanwhile, and settles.
func (p *pair) outage(meanwhile func()) {
	p.t.Helper()
	p.other.Set(faults{IsDown: true})
	p.awaitStatus("it is offline", func(s connector.Status) bool { return s.State == connector.Retrying })
	meanwhile()
	time.Sleep(time.Second)
	p.other.Set(faults{})
	p.settle()
}

// gotThere and gotHere return the payloads that have crossed since the last call.
func (p *pair) gotThere() (list []string) {
	for len(p.remote) > 0 {
		list = append(list, <-p.remote)
	}
	return list
}

func (p *pair) gotHere() (list []string) {
	for len(p.local) > 0 {
		list = append(list, string((<-p.local).Payload))
	}
	return list
}

func (p *pair) want(got []string, want ...string) {
	p.t.Helper()
	if !slices.Equal(got, want) {
		p.t.Errorf("got %.20q, want %.20q", got, want)
	}
}

func (p *pair) wantNotice(level target.Level, text string) {
	p.t.Helper()
	list := p.status().Notices
	if !slices.ContainsFunc(list, func(n target.Notice) bool { return n.Level == level && strings.Contains(n.Text, text) }) {
		p.t.Errorf("no %s has %q: %v", level, text, list)
	}
}

func (r *rig) retainHere(name, payload string) {
	m := localMessage(name, payload, 1)
	m.Retain = true
	r.publish(m)
}

func (p *pair) retainThere(name, payload string, qos packet.QoS) {
	p.other.Publish(&packet.Publish{Topic: []byte(name), Payload: []byte(payload), QoS: qos, Retain: true})
}

func numbers(n int) (list []string) {
	for i := range n {
		list = append(list, fmt.Sprintf("%03d", i))
	}
	return list
}

func isPoison(p packet.Packet) bool {
	m, ok := p.(*packet.Publish)
	return ok && string(m.Payload) == "poison"
}
