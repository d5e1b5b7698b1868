package transport

import "time"

// The kernel buffers much, and wakes a writer only when half of that is gone: on a slow link, after a minute or more.
// So the Times of a Conn may be old while bytes move. This file asks the kernel, which is for rare occasions.

// tcpTimes says how long ago something last happened on a TCP connection.
type tcpTimes struct {
	// arrival: bytes came from the client. delivery: the client's machine took bytes.
	arrival, delivery time.Duration
}

// LastMoved returns when bytes last came from the client, read or not, and when it last took some. The times have the
// form of Times, and are 0 if the system does not tell. Locked.
func (c *Conn) LastMoved() (arrival, delivery int64) {
	c.wire().withSocket(func(fd int) {
		if ago, ok := tcpTimesOf(fd); ok {
			t := now()
			arrival, delivery = t-int64(ago.arrival), t-int64(ago.delivery)
		}
	})
	return arrival, delivery
}

// AllowSilence says that the User itself ends the connection if the client is silent for this time. So the kernel
// sends no keep-alive probes, which would wake a radio or go unanswered, and it does not give up earlier. Locked.
func (c *Conn) AllowSilence(d time.Duration) {
	c.wire().withSocket(func(fd int) {
		stopProbes(fd)
		if d > kernelRetransmitTime {
			retransmitFor(fd, d)
		}
	})
}
