package broker

import "time"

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
