package broker

import (
	"time"

	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/packet"
)

// limitPublishRate counts a PUBLISH against the client's rates before it is handled. It returns
// an error if the connection must end because a rate is exceeded.
func (c *conn) limitPublishRate(bytes int) error {
	return c.pauseForRate(c.accepted.bounds.Load().Publish(bytes), admission.LimitPublishRate, packet.TypePublish)
}

// limitRequestRate is limitPublishRate for SUBSCRIBE, UNSUBSCRIBE and PINGREQ.
func (c *conn) limitRequestRate(t packet.Type) error {
	c.followStoredLimits()
	return c.pauseForRate(c.accepted.bounds.Load().Request(), admission.LimitRequestRate, t)
}

// pauseForRate stops reading from the client for a while, or returns the error that ends its
// connection.
func (c *conn) pauseForRate(wait time.Duration, hit admission.Limit, t packet.Type) error {
	if wait <= 0 {
		return nil
	}
	if c.accepted.bounds.Load().Disconnect {
		return c.broker.admission.Refuse(hit, t)
	}
	c.broker.admission.Count(hit)
	c.io.Lock()
	defer c.unlock()
	if c.phase.Load() != phaseServing || c.io.Paused()&pauseRate != 0 {
		return nil
	}
	c.io.Pause(pauseRate)
	c.beginDelay(Delay{Cause: DelayRate, Rate: c.accepted.bounds.Load().ExceededRate(hit == admission.LimitRequestRate)}, wait)
	c.io.Hold()
	c.ensureCold().rateTimer = time.AfterFunc(wait, c.endRatePause)
	return nil
}

// endRatePause ends the pause of pauseForRate.
func (c *conn) endRatePause() {
	c.io.Lock()
	defer c.unlock()
	c.endDelay(DelayRate)
	c.io.Release()
	c.resume(pauseRate)
}

// cancelRatePause ends the pause of pauseForRate when the connection ends. Locked.
func (c *conn) cancelRatePause() {
	if p := c.cold; p != nil && p.rateTimer != nil && p.rateTimer.Stop() {
		c.endDelay(DelayRate)
		c.io.Release()
	}
}

// rateProperties returns the User Properties for a client that has asked for its rate limits.
func rateProperties(b *admission.Bounds) (list []packet.UserProperty) {
	for _, r := range b.PublishRates() {
		list = append(list, packet.UserProperty{Key: admission.RateProperty, Value: r.String()})
	}
	return list
}

// Limits returns the limits that new connections get. The caller must not change them.
func (b *Broker) Limits() *admission.Config { return b.admission.Config() }
