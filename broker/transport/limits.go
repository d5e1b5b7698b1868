package transport

import "time"

const (
	// ChunkBytes is the largest number of bytes that one read usually takes. More is not
	// measurably faster. Buffers are pooled, so only busy connections have one.
	ChunkBytes = 64 << 10
	// fewBytes is how much the poller reads and handles itself: up to 100 small packets. If that
	// took longer than fewTime, for example because a message went to thousands of clients,
	// another goroutine handles the next ones.
	fewBytes = 2 << 10
	fewTime  = time.Millisecond
	// stackBytes is how much stack the handling of packets takes.
	stackBytes = 6 << 10
	// streamReadBytes is the first buffer size of a connection whose goroutine waits in Read,
	// because such a connection always keeps its buffer. The buffer grows to ChunkBytes when
	// it is full.
	streamReadBytes = 2 << 10
	// smallReads is after how many reads in a row that would have fit into the first buffer such a connection gets
	// one again. Many clients send small and large packets in turn.
	smallReads = 8
	// outputBytes is the first capacity of an output buffer.
	outputBytes = 4 << 10
	// KeptBytes is the largest output buffer that goes back to a pool.
	KeptBytes = 256 << 10
	// fullBytes is the size from which on more output goes into another buffer.
	fullBytes = KeptBytes / 2
	// maxStreamWrite bounds one write to a connection whose Write blocks, so that progress
	// can be measured.
	maxStreamWrite = 32 << 10
	// writeRounds is how often a flush writes to one connection before a separate goroutine
	// continues: the flusher must serve other connections too.
	writeRounds = 4
	// maxDelay is how long output may wait for a reader that handles many packets. One packet
	// may take milliseconds if thousands of filters match it. The reader checks the time
	// after every clockEvery packets.
	maxDelay   = 5 * time.Millisecond
	clockEvery = 16
	// flushShare is how many connections one goroutine flushes. A write takes about 5 µs, and
	// a fan-out should use all processors.
	flushShare = 16
	// pollerShare is how many processors share a poller. With more pollers, more threads have to
	// be woken when there is little to do.
	pollerShare = 8
	// epollEvents is how many events a goroutine takes from the poller at once. Each takes 10 µs to
	// handle, so another goroutine looks for more if there are so many.
	epollEvents = 32
)
