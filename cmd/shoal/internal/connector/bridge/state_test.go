package bridge

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// defineNamed defines bridges that differ only in their names.
func (r *rig) defineNamed(names ...string) {
	c := Config{URL: "mqtt://" + r.listener.Addr().String(), Out: outRules, StateTopic: "local/state", RemoteStateTopic: "site/state"}
	queue := &shoalpb.QueueLimits{Messages: 10000, Bytes: 1 << 30}
	list := []connector.Definition{{Name: "recorder", Topics: []string{"local/#"}, Queue: queue, Hash: 1, KindName: "test", Kind: connector.Writing{Target: r.local}}}
	for _, name := range names {
		kind := r.newBridge(c)
		r.version = kind.firstVersion
		list = append(list, connector.Definition{Name: name, Topics: c.Filters(), Queue: queue, Bridge: true, Hash: 1, KindName: "mqtt", Kind: kind})
	}
	r.manager.Define(list)
}

// localStates returns what was published below local/ since its last call.
func (r *rig) localStates() (states string) {
	for time.Sleep(time.Second); len(r.local) > 0; {
		states += string((<-r.local).Payload)
	}
	return states
}

// statesFor answers the bridge for a while, and returns when it has published 1.
func (p *peer) statesFor(d time.Duration) (times []time.Duration) {
	for began := time.Now(); time.Since(began) < d; {
		switch x := p.next().(type) {
		case *packet.Pingreq:
			p.send(&packet.Pingresp{})
		case *packet.Publish:
			if got := fmt.Sprintf("%s %s %t", x.Topic, x.Payload, x.Retain); got != "site/state 1 true" {
				p.t.Errorf("the bridge publishes %s", got)
			}
			times = append(times, time.Since(began))
		}
	}
	return times
}

// TestRenamedBridgeKeepsItsState: the former one says no 0. Its Will may come anyway, so the new one repeats its 1 for a while.
func TestRenamedBridgeKeepsItsState(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		r := startRig(t)
		r.defineNamed("a")
		former := r.accept(present)
		r.defineNamed("a", "b")
		renamed := r.accept(present)
		r.localStates()
		r.defineNamed("b")
		former.expect("*packet.Disconnect")
		times := renamed.statesFor(10 * time.Minute)
		const lastWill = defaultKeepAliveSeconds * time.Second * 3 / 2
		if len(times) == 0 || times[0] > checkInterval || slices.Max(times) < lastWill || slices.Max(times) > 3*lastWill {
			t.Errorf("it publishes 1 after %v", times)
		}
		if states := r.localStates(); states != strings.Repeat("1", len(times)) {
			t.Errorf("the states in the cluster are %s", states)
		}
	})
}

func TestSuccessorThatIsNotConnectedGetsNoState(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		r := startRig(t)
		r.defineNamed("a")
		former := r.accept(present)
		r.defineNamed("a", "b")
		r.listen()
		r.localStates()
		r.defineNamed("b")
		former.expect("site/state 0 q0 #0 retain", "*packet.Disconnect")
		if states := r.localStates(); strings.Contains(states, "1") {
			t.Errorf("the states in the cluster are %s", states)
		}
	})
}
