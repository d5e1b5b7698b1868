package listener

import "time"

const (
	// maxProxyBytes bounds a PROXY header. It is enough for addresses, a name, and a
	// certificate of 2 KiB.
	maxProxyBytes = 4 << 10
	// maxRequestBytes bounds the HTTP request for a WebSocket. Browsers send cookies with it.
	maxRequestBytes = 16 << 10
	// requestBufferBytes is the size of the buffer for that request. Lines may be longer.
	requestBufferBytes = 2 << 10
	// closeTimeout is how long the answer to a Close frame waits for a client that does not read.
	closeTimeout = 5 * time.Second

	// maxHelloBytes is how much of a ClientHello is searched for a limit on records. A small device sends some
	// hundred bytes, plus a session ticket.
	maxHelloBytes = 8 << 10
	// A client may limit records to minRecordBytes (RFC 8449). Without a limit they have up to fullRecordBytes.
	minRecordBytes  = 64
	fullRecordBytes = 16 << 10
	// maxUnsetClockSeconds is how long after its start a device is recognised whose clock began at 1970.
	maxUnsetClockSeconds = 30 * 24 * 60 * 60

	// tlsBytes and webSocketBytes estimate the memory of TLS and WebSocket for an idle
	// connection. crypto/tls holds about 3 KiB less if the client offers no post-quantum key. A connection
	// that cannot be parked holds 16 KiB or more on top if the client has sent records of that size.
	tlsBytes       = 7 << 10
	webSocketBytes = 512
	// maxIdleRecordBytes is the largest buffer for TLS records that a parked connection keeps. A usual handshake
	// leaves no more, and small packets need no more.
	maxIdleRecordBytes = 4 << 10

	// keepAliveIdle is the time after which the kernel sends the first probe to a silent
	// client. It sends up to keepAliveCount probes, one every keepAliveInterval. The broker turns
	// them off for a client with a Keep Alive. They must be rare, because they wake devices
	// that run on batteries.
	keepAliveIdle     = 2 * time.Minute
	keepAliveInterval = 30 * time.Second
	keepAliveCount    = 4

	// maxBacklogWait is how long a connection should wait to be accepted. Clients give up after 10 to 60 s, and
	// they need part of that for the handshake and CONNACK.
	maxBacklogWait = 5 * time.Second
	// minBacklog is the lowest limit of the kernel's queue: what the lowest rate of a node accepts in maxBacklogWait.
	minBacklog = 250
	// The limit is adapted every backlogInterval. While the node keeps up, it is multiplied by backlogGrowth each
	// second. It does not jump, because clients repeat their SYNs in waves, between which the queue may be empty.
	backlogInterval = time.Second
	backlogGrowth   = 1.2

	// probeTimeout is how long the check whether another process listens on a Unix socket may
	// take.
	probeTimeout = 2 * time.Second
	// defaultMode allows the owner and group of a Unix socket to connect.
	defaultMode = 0o660
)
