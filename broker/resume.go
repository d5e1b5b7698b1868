package broker

import (
	"time"

	"github.com/shoalmq/shoal/broker/internal/delivery"
)

// maxFetchWait is how long the first packets of a resumed session wait for the start of its queue. It usually comes
// after one round trip to the shard's leader.
const maxFetchWait = 100 * time.Millisecond

// readAfterQueue lets the packets behind CONNECT be handled. For a resumed session they wait until Deliver has put the start
// of its queue into the output, because a device may go to sleep as soon as it has its PUBACK, SUBACK or PINGRESP.
func (c *conn) readAfterQueue() {
	read := func() {
		c.io.Lock()
		defer c.unlock()
		c.beginReading()
	}
	if c.accepted.resumed {
		time.AfterFunc(maxFetchWait, read)
	} else {
		read()
	}
}

// beginReading ends the pause that began with CONNECT, unless it has ended. Locked.
func (c *conn) beginReading() {
	if !c.io.Freed() && c.io.Paused()&pauseOpening != 0 {
		c.resume(pauseOpening)
	}
}

// resumedAt returns delivery.Env.ResumedAt. The connection keeps the low bits of its milliseconds, and 0 for none. Locked.
func (c *conn) resumedAt(now time.Duration) time.Duration {
	if c.resumedMs == 0 {
		return 0
	}
	passed := time.Duration(uint32(now.Milliseconds()+1)-c.resumedMs) * time.Millisecond
	if passed >= delivery.ResumePatience && c.subscribing == 0 {
		c.resumedMs = 0
		return 0
	}
	return max(now-passed, 1)
}

func (c *conn) setResumedAt(now time.Duration) { c.resumedMs = uint32(now.Milliseconds() + 1) }

// beginSubscribe begins the barrier of a SUBSCRIBE. A late one does not hold back the queue of a resumed session again.
func (c *conn) beginSubscribe() {
	c.io.Lock()
	c.resumedAt(c.broker.metrics.clock())
	c.unlock()
	c.beginBarrier(&c.subscribing)
}

// endSubscribe undoes beginSubscribe when SUBACK is in the output. Locked.
func (c *conn) endSubscribe() {
	if c.resumedMs != 0 {
		c.setResumedAt(c.broker.metrics.clock())
	}
	c.hasSubscribed = true
	c.endBarrier(&c.subscribing)
	c.turn().Subscribed()
}

// endResuming is for a client that has published. It may go to sleep after the answer, so its queue must not wait.
func (c *conn) endResuming() {
	c.io.Lock()
	defer c.unlock()
	if c.resumedMs != 0 {
		c.resumedMs = 0
		c.turn().Resume()
	}
}
