package listener

import "time"

const (
	// maxProxyBytes bounds a PROXY header. It is enough for addresses, a name, and a
	// certificate of 2 KiB.
	maxProxyBytes = 4 << 10
	// maxRequestBytes bounds the HTTP request for a WebSocket. Browsers send cookies with it.
	maxRequestBytes = 16 << 10
	// frameBytes is the size of the buffer for each direction of a WebSocket. Frames may be
	// larger than the buffer.
	frameBytes = 2 << 10
	// maxPingWaitMillis is how many milliseconds a ping waits for a frame that is being written. The wait counts sleeps
	// instead of reading the clock, because the whole process may stall for longer.
	maxPingWaitMillis = 1000
	// maxFrameReadBytes limits one read from a WebSocket, so that a large frame is handled before all of it has arrived.
	maxFrameReadBytes = 4 << 10

	// tlsBytes and webSocketBytes estimate the memory of TLS and WebSocket for an idle
	// connection. TLS holds up to 16 KiB more if the client has sent records of that size.
	tlsBytes       = 7 << 10
	webSocketBytes = 8 << 10

	// keepAliveIdle is the time after which the kernel sends the first probe to a silent
	// client. It sends up to keepAliveCount probes, one every keepAliveInterval. MQTT's Keep
	// Alive finds dead clients earlier. These probes are for clients without one, and must be
	// rare because they wake devices that run on batteries.
	keepAliveIdle     = 2 * time.Minute
	keepAliveInterval = 30 * time.Second
	keepAliveCount    = 4

	// probeTimeout is how long the check whether another process listens on a Unix socket may
	// take.
	probeTimeout = 2 * time.Second
	// defaultMode allows the owner and group of a Unix socket to connect.
	defaultMode = 0o660
)
