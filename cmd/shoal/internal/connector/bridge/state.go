package bridge

import (
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file publishes to the state topics.

var _ connector.StatePublisher = (*bridge)(nil)

// StateTopics implements connector.StatePublisher.
func (b *bridge) StateTopics() []connector.StateTopic {
	return slices.DeleteFunc([]connector.StateTopic{b.localState(), b.remoteState()}, func(t connector.StateTopic) bool { return t.Name == "" })
}

func (b *bridge) localState() connector.StateTopic {
	return connector.StateTopic{Name: b.config.StateTopic}
}

func (b *bridge) remoteState() connector.StateTopic {
	return connector.StateTopic{Server: b.config.URL, Name: b.config.RemoteStateTopic}
}

// publishState publishes to the state topic of this cluster, if there is one.
func (r *relay) publishState(isConnected bool) {
	if r.config.StateTopic == "" || r.session.IsHandedOver(r.localState()) {
		return
	}
	m := &shoalpb.Message{Topic: r.config.StateTopic, Payload: []byte("0"), Qos: 1, Retain: true, Publisher: r.session.Client(), Payer: r.session.Opened.Payer}
	if isConnected {
		m.Payload = []byte("1")
	}
	r.session.LimitExpiry(m)
	if r.unansweredStates == 0 && (r.session.Shortage() != nil || r.session.IsStopped(m.Topic)) { // it must neither wait nor hold up others
		m.Qos = 0
		r.publishQoS0(m, func() func(error) { return r.mailbox.expect(func(error) error { return nil }) })
		return
	}
	r.unansweredStates++
	r.session.Link.Publish(m, r.mailbox.expect(func(err error) error {
		if r.unansweredStates--; err != nil {
			r.warn("a bridge cannot publish its state", "err", err)
		}
		return nil
	}))
}

// publishConnected publishes 1 to the state topic of this cluster, as soon as it cannot get behind a message that meets a stop.
func (c *connection) publishConnected() {
	c.intake.awaitsState = c.config.StateTopic != ""
	c.continueState()
}

func (c *connection) continueState() {
	if c.intake.awaitsState && (len(c.replies) == 0 || c.intake.isStopped) {
		c.intake.awaitsState = false
		c.publishState(true)
	}
}

// publishRemoteState uses QoS 0, because all Packet Identifiers belong to the queue.
func (c *connection) publishRemoteState(state string) {
	if state == "1" {
		c.connectedSaidAt = time.Now()
	}
	if name := c.config.RemoteStateTopic; name != "" && !c.session.IsHandedOver(c.remoteState()) {
		c.send(&packet.Publish{Topic: []byte(name), Payload: []byte(state), Retain: c.mayRetain})
	}
}

// repeatState corrects the 0 that a predecessor may have left. That is its Will if its connection was broken, which comes after up to
// 1.5 times the Keep Alive. So the bridge repeats its 1 at doubling intervals until that time is over.
func (c *connection) repeatState() {
	stopped, ok := c.session.PredecessorStopped()
	if !ok || !c.isReady {
		return
	}
	if said := c.connectedSaidAt.Sub(stopped); said < 2*c.keepAlive && time.Since(stopped) >= 2*said {
		c.publishRemoteState("1")
		c.publishConnected()
	}
}
