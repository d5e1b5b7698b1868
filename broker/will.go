package broker

import (
	"errors"
	"fmt"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/internal/permits"
	"github.com/shoalmq/shoal/broker/packet"
)

// This file checks the right to publish a Will. A client that lacks it is refused, or admitted without one: see Config.DropDeniedWill.
// One whose access.TopicService denies it is always admitted, because such services are written for brokers that do not ask at CONNECT.

// authorizeWill returns an error if the client has to be refused because of its Will.
func (c *conn) authorizeWill(q *connectRequest) error {
	w := q.packet.Will
	if w == nil || q.permissions == nil {
		return nil
	}
	if c.service != nil {
		question := access.TopicQuestion{Topic: ownFilter(q.identity.Namespace, w.Topic), QoS: w.QoS, Retain: w.Retain}
		answer, err := c.awaitVerdict(func(now time.Duration) permits.Verdict { return c.service.cache.Decide(question, now) })
		if err != nil && !errors.Is(err, access.ErrUnknownTopic) {
			return err
		}
		if answer != access.TopicAllowed {
			q.dropWill()
			return nil
		}
		c.service.cache.KeepWill(question)
	}
	if (*q.permissions).Publish(w.Topic, w.QoS, w.Retain) || c.dropDeniedWill(q) {
		return nil
	}
	return fmt.Errorf("%w to publish the will", access.ErrNotAuthorized)
}

// reportWillAnswer tells the shard when the service has changed its mind about the Will. That cannot wait for the end of
// the connection: the Will also becomes due if this node dies. Locked.
func (c *conn) reportWillAnswer() {
	s := c.service
	if denies := s.cache.DeniesWill(); denies != s.hasDeniedWill && c.phase.Load() == phaseServing {
		s.hasDeniedWill = denies
		c.accepted.link.JudgeWill(denies)
	}
}

// dropDeniedWill takes the Will out of the CONNECT, and reports whether it did. If not, the caller refuses the client.
func (c *conn) dropDeniedWill(q *connectRequest) bool {
	if c.broker.config.DropDeniedWill {
		q.dropWill()
	}
	return c.broker.config.DropDeniedWill
}

func (q *connectRequest) dropWill() {
	w := q.packet.Will
	q.packet.Will, q.deniedWill = nil, &packet.Will{Topic: w.Topic, QoS: w.QoS, Retain: w.Retain}
}

// reportDeniedWill tells the operator that an accepted client has lost its Will, because CONNACK cannot tell the client.
// The caller must not hold the lock.
func (c *conn) reportDeniedWill(w *packet.Will) {
	c.broker.metrics.willsDenied.Add(1)
	c.recordDenial(&packet.Publish{QoS: w.QoS, Retain: w.Retain}, w.Topic, packet.CodeNotAuthorized, event.DeniedWill)
}
