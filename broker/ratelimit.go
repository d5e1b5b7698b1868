package broker

import (
	"time"

	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/packet"
)

// limitPublishRate counts a PUBLISH against the client's rates before it is handled. It returns
// an error if the connection must end because a rate is exceeded.
func (c *conn) limitPublishRate(topicBytes, payloadBytes int) error {
	b := c.accepted.bounds.Load()
	wait, hit := b.Publish(topicBytes+payloadBytes), admission.LimitPublishRate
	if total := b.PublishInTenant(payloadBytes, topicBytes+payloadBytes); total > wait && (wait <= 0 || !b.Disconnect) {
		wait, hit = total, admission.LimitTenantRate
	}
	return c.pauseForRate(b, wait, hit, packet.TypePublish)
}

// limitRequestRate is limitPublishRate for SUBSCRIBE, UNSUBSCRIBE and PINGREQ.
func (c *conn) limitRequestRate(t packet.Type) error {
	c.followStoredLimits()
	b := c.accepted.bounds.Load()
	return c.pauseForRate(b, b.Request(), admission.LimitRequestRate, t)
}

// pauseForRate stops reading from the client for as long as b has asked, or returns the error that ends its
// connection.
func (c *conn) pauseForRate(b *admission.Bounds, wait time.Duration, hit admission.Limit, t packet.Type) error {
	if wait <= 0 {
		return nil
	}
	if b.Disconnect && hit != admission.LimitTenantRate { // other clients may have used that up
		return c.broker.admission.Refuse(hit, t)
	}
	c.broker.admission.Count(hit)
	c.io.Lock()
	defer c.unlock()
	if c.phase.Load() != phaseServing || c.io.Paused()&pauseRate != 0 {
		return nil
	}
	c.io.Pause(pauseRate)
	c.beginDelay(Delay{Cause: DelayRate, Rate: b.ExceededRate(hit == admission.LimitRequestRate)}, wait)
	c.io.Hold()
	c.ensureCold().rateTimer = time.AfterFunc(wait, c.endRatePause)
	if renewed := c.accepted.bounds.Load(); renewed != b {
		c.renewRatePause(renewed)
	}
	return nil
}

// renewRatePause computes the pause of pauseForRate anew, if there is one, for the connection's new limits. Locked.
func (c *conn) renewRatePause(b *admission.Bounds) {
	if p := c.cold; p != nil && p.rateTimer != nil && p.rateTimer.Stop() {
		wait := b.Wait()
		c.broker.delays.shortenRate(c, c.broker.metrics.clock()+wait)
		p.rateTimer.Reset(wait)
	}
}

// RenewTenantWaits lets the clients of tenants wait only as long as their present rates demand.
func (b *Broker) RenewTenantWaits() {
	for _, c := range b.connections() {
		c.io.Lock()
		if c.phase.Load() == phaseServing && c.accepted.namespace != nil {
			c.renewRatePause(c.accepted.bounds.Load())
		}
		c.unlock()
	}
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
