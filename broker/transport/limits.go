package transport

import "time"

const (
	// ChunkBytes is the largest number of bytes that one read usually takes. More is not
	// measurably faster. Buffers are pooled, so only busy connections have one.
	ChunkBytes = 64 << 10

	// readStackBytes is a little less than the stack that the way from a read to the subscribers' output needs.
	readStackBytes = 10 << 10
	// maxInlineBytes is how much the poller reads and handles inline: up to 100 small packets. If that takes
	// longer than maxInlineTime, for example because a message goes to thousands of clients, another
	// goroutine handles the next packets.
	maxInlineBytes = 2 << 10
	maxInlineTime  = time.Millisecond
	// streamReadBytes is the first buffer size of a connection whose goroutine waits in Read,
	// because such a connection always keeps its buffer. The buffer grows to ChunkBytes when
	// it is full.
	streamReadBytes = 2 << 10
	// smallReads is the number of small reads in a row after which such a connection shrinks its buffer to
	// streamReadBytes. Many clients send small and large packets in turn.
	smallReads = 8
	// outputBytes is the first capacity of an output buffer.
	outputBytes = 4 << 10
	// KeptBytes is the largest output buffer that goes back to a pool.
	KeptBytes = 256 << 10
	// bufferFullBytes is the size at which further output goes into a new buffer.
	bufferFullBytes = KeptBytes / 2
	// maxStreamWrite bounds one write to a parked connection's TLS or WebSocket, whose result waits in memory.
	maxStreamWrite = 32 << 10
	// maxBlockingWrite bounds one write to a connection whose Write blocks. Progress shows only between two
	// writes: at 1 kB/s, every 4 s.
	maxBlockingWrite = 4 << 10
	// kernelRetransmitTime is how long Linux repeats unacknowledged data by default (tcp_retries2).
	kernelRetransmitTime = 15 * time.Minute
	// maxUnsentBytes bounds the encoded output of a parked connection that waits for the socket: one
	// write, and the answers to some hundred pings or key updates. Above it the connection ends.
	maxUnsentBytes = 2 * maxStreamWrite
	// shrinkInterval is how often a parked connection may free the memory that large input has taken. A client
	// that sends all the time needs it again at once.
	shrinkInterval = 100 * time.Millisecond
	// maxWriteRounds is how often a flush writes to one connection before a separate goroutine
	// continues: the flusher must serve other connections too.
	maxWriteRounds = 4
	// maxFlushDelay is how long output may wait for a reader that handles many packets. One packet
	// may take milliseconds if thousands of filters match it. The reader checks the time
	// after every packetsPerClockCheck packets.
	maxFlushDelay        = 5 * time.Millisecond
	packetsPerClockCheck = 16
	// connsPerFlush is how many connections one goroutine flushes. A write takes about 5 µs, and
	// a fan-out should use all processors.
	connsPerFlush = 16
	// procsPerPoller is how many processors share a poller. With more pollers, more threads have to
	// be woken when there is little to do.
	procsPerPoller = 8
	// epollEvents is how many events a goroutine takes from the poller at once. Each takes 10 µs to
	// handle, so a full batch starts another goroutine that looks for more.
	epollEvents = 32
)
