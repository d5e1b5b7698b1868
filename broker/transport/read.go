package transport

import (
	"errors"
	"io"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/lockorder"
)

// input is the state of a Conn for reading.
type input struct {
	// unhandled was read but not handled; nil for nothing. The goroutine that reads owns it. If
	// there is none, the lock guards it.
	unhandled *[]byte
	// paused changes under the lock. The reader checks it between two packets.
	paused  atomic.Uint32
	reading bool // a goroutine is in read
	// heavy: the last packets were too many for the poller, or took too long.
	heavy         bool
	eof           bool // the client has closed its side
	mustInterrupt bool // Unlock must interrupt the wire, so that no Read goes on
}

// keep saves bytes that were read but not handled, until take returns them.
func (in *input) keep(rest []byte) {
	if len(rest) > 0 {
		in.unhandled = &rest
	}
}

func (in *input) take() (rest []byte) {
	if in.unhandled != nil {
		rest, in.unhandled = *in.unhandled, nil
	}
	return rest
}

// Pause is a set of reasons not to read. The User defines the bits above PauseOutput.
type Pause uint32

// PauseOutput: the client does not read its output. Its packets are not read either, because
// the answers would fill the memory.
const PauseOutput Pause = 1

// Reader holds what a goroutine needs to read a connection. Readers are pooled: only
// connections that are being read have one.
type Reader struct {
	// Scratch belongs to the User, for memory that it reuses.
	Scratch any
	buf     []byte
	n       int // bytes in buf
	read    int // bytes that the last read returned
	// spare is the buffer that buf has replaced, so that a stream of large packets allocates none. Only a pooled Reader has one.
	spare []byte

	// The Reader of a blocking wire belongs to one connection. largest is the size of its largest packet so far,
	// and small counts the small reads in a row.
	largest, small int
}

// readResult says how reading continues.
type readResult int

const (
	readMore   readResult = iota
	readWait              // until the wire can be read
	readPaused            // until Resume
	readEnded
)

// Paused returns the reasons why the connection is not read, 0 if it is read.
func (c *Conn) Paused() Pause { return Pause(c.input.paused.Load()) }

// Pause stops reading for this reason, after the current packet. Locked.
func (c *Conn) Pause(why Pause) { c.input.paused.Or(uint32(why)) }

// Resume removes reasons for the pause, and reads again if none is left. Locked.
func (c *Conn) Resume(off Pause) {
	c.input.paused.And(^uint32(off))
	if off != 0 && c.Begun.Load() != 0 { // the rest of the packet could not arrive during the pause
		c.Begun.Store(now())
	}
	switch {
	case !c.mayRead():
	case c.wire().isBlocking() || c.input.unhandled != nil || c.wire().hasBuffered():
		c.input.reading = true
		c.Spawn(c.readOn)
	default:
		c.rearm()
	}
}

// mayRead reports whether a goroutine may begin to read. Locked.
func (c *Conn) mayRead() bool {
	return !c.input.reading && c.Paused() == 0 && !c.input.eof && c.state.Load() != closed
}

// readOn is the goroutine that reads.
func (c *Conn) readOn() {
	growStack()
	c.read(false)
}

// growStack gives a new goroutine the stack that a message needs. Growing it step by step, with all frames on it, took a
// tenth of the processor time of QoS 2.
//
//go:noinline
func growStack() {
	var frame [readStackBytes]byte
	useFrame(frame[:])
}

//go:noinline
func useFrame([]byte) {}

// read reads and passes input to the User, until there is nothing to read, or reading pauses or
// ends. inline says that it runs in the poller's goroutine: then it reads once, at most maxInlineBytes.
// If input is left, another goroutine continues.
func (c *Conn) read(inline bool) {
	maxBytes := ChunkBytes
	if inline {
		maxBytes = maxInlineBytes
	}
	began, largest := time.Now(), 0
	r := c.takeReader()
	v := c.handle(r, inline)
	for again := true; v == readMore && again; again = !inline {
		v = c.readChunk(r, maxBytes)
		largest = max(largest, r.read)
	}
	c.releaseReader(r)
	c.stopReading(v, largest >= maxInlineBytes || time.Since(began) > maxInlineTime)
}

// readChunk reads at most maxBytes from the wire, once, and handles the input.
func (c *Conn) readChunk(r *Reader, maxBytes int) readResult {
	lockorder.NoneHeld("a read from a connection")
	room := r.buf[r.n:min(len(r.buf), r.n+maxBytes)]
	w := c.wire()
	n, err := w.Read(room)
	r.read = n
	if w.unsentBytes() > 0 { // reading may have produced an answer that the socket did not take
		c.mu.Lock()
		c.scheduleFlush()
		c.mu.Unlock()
	}
	switch {
	case errors.Is(err, errNotReady) && w.hasBuffered():
		return readMore
	case errors.Is(err, errNotReady):
		return readWait
	case n == 0 && err != nil:
		c.endInput(err)
		return readEnded
	}
	drained := n < len(room) && !w.isBlocking() && !w.hasBuffered()
	r.n += n
	c.Heard.Store(now())
	c.hub.Received.Add(uint64(n))
	if v := c.handle(r, maxBytes == maxInlineBytes); v != readMore {
		return v
	}
	if drained {
		return readWait
	}
	return readMore
}

// handle passes the complete packets in the buffer to the User, and then writes the resulting
// output. If inline is set, it stops after maxInlineTime and leaves the other packets to
// another goroutine, because other clients wait for the poller.
func (c *Conn) handle(r *Reader, inline bool) readResult {
	if r.n == 0 {
		return readMore
	}
	c.hub.Enter()
	defer c.hub.Leave()
	off, size, largest, v, arrived := 0, 0, 0, readMore, r.n
	for packets, since := 1, time.Now(); off < r.n && c.state.Load() == open; packets++ {
		if c.Paused() != 0 { // packets are left, so stop even if the pause ends now
			v = readPaused
			break
		}
		if inline && packets%4 == 2 && time.Since(since) > maxInlineTime {
			v = readPaused
			break
		}
		if packets%packetsPerClockCheck == 0 && time.Since(since) > maxFlushDelay {
			c.user.Handled(r)
			c.hub.flusher.yield()
			since = time.Now()
			c.Heard.Store(Nanos(since)) // the client is not late: the broker has not caught up
			c.Begun.Store(0)
		}
		size = c.user.Receive(r, r.buf[off:r.n])
		if size > r.n-off {
			break
		}
		off, largest = off+size, max(largest, size)
	}
	c.user.Handled(r)
	if c.state.Load() != open {
		r.n = 0
		return readMore
	}
	r.n = copy(r.buf, r.buf[off:r.n])
	switch {
	case r.n == 0:
		c.Begun.Store(0)
	case off > 0 || c.Begun.Load() == 0:
		c.Begun.Store(c.Heard.Load())
	}
	if v == readMore {
		if c.wire().isBlocking() {
			r.largest = max(r.largest, largest)
			r.shrink(arrived)
		}
		if r.grow(size, !c.wire().isBlocking()); len(r.buf) > ChunkBytes || c.wire().isBlocking() {
			c.user.HoldsInput(len(r.buf))
		}
	}
	return c.pauseForOutput(v)
}

// pauseForOutput stops reading from a client that does not read its output.
func (c *Conn) pauseForOutput(v readResult) readResult {
	c.mu.Lock()
	defer c.mu.Unlock()
	if int(c.output.pending) > c.hub.maxOutput && c.state.Load() == open && !c.output.failed {
		c.Pause(PauseOutput)
	}
	if c.Paused() != 0 {
		return readPaused
	}
	return v
}

// grow makes room for a packet of needed bytes that is larger than the buffer. It only
// doubles the buffer, so that the memory depends on the bytes that have arrived, not on the
// size that the client announced, unless it has sent such a packet before.
func (r *Reader) grow(needed int, pooled bool) {
	if r.n < len(r.buf) {
		return
	}
	size := max(min(needed, max(2*len(r.buf), r.largest)), min(2*len(r.buf), ChunkBytes))
	buf := r.spare
	if cap(buf) < size {
		buf = make([]byte, size)
	}
	copy(buf[:size], r.buf)
	if r.spare = nil; len(r.buf) == ChunkBytes && pooled {
		r.spare = r.buf
	}
	r.buf = buf[:size]
}

// shrink frees the memory that a large packet needed, because the Reader of a blocking wire may be idle for hours. A
// buffer above ChunkBytes shrinks at once, a smaller one after smallReads small reads.
func (r *Reader) shrink(arrived int) {
	if r.small++; arrived > streamReadBytes {
		r.small = 0
	}
	if r.n > streamReadBytes || len(r.buf) <= streamReadBytes || len(r.buf) <= ChunkBytes && r.small < smallReads {
		return
	}
	buf := make([]byte, streamReadBytes)
	copy(buf, r.buf[:r.n])
	r.buf, r.Scratch = buf, nil
}

// takeReader returns a Reader whose buffer begins with the unhandled rest of the last one.
func (c *Conn) takeReader() *Reader {
	rest := c.input.take()
	if c.wire().isBlocking() {
		r := &Reader{buf: make([]byte, max(streamReadBytes, len(rest)))}
		r.n = copy(r.buf, rest)
		c.user.HoldsInput(len(r.buf))
		return r
	}
	r, _ := c.hub.readers.Get().(*Reader)
	if r == nil {
		r = &Reader{}
	}
	switch {
	case cap(rest) >= ChunkBytes:
		if r.spare == nil {
			r.spare = r.buf
		}
		r.buf, r.n = rest[:cap(rest)], len(rest)
		return r
	case r.buf == nil:
		r.buf = make([]byte, ChunkBytes)
	}
	r.n = copy(r.buf, rest)
	return r
}

// releaseReader returns the Reader to the pool. It copies the unhandled rest into a buffer of
// that size, or keeps the whole buffer if the rest is most of it.
func (c *Conn) releaseReader(r *Reader) {
	var rest []byte
	if r.n > ChunkBytes/2 {
		rest, r.buf = r.buf[:r.n], nil
	} else if r.n > 0 {
		rest = append([]byte(nil), r.buf[:r.n]...)
	}
	c.input.keep(rest)
	if len(r.buf) != ChunkBytes {
		r.putAside()
	}
	r.n = 0
	c.user.HoldsInput(cap(rest))
	if !c.wire().isBlocking() {
		c.hub.readers.Put(r)
	}
}

// putAside makes a buffer that has grown the spare one, unless it is too large for the pool.
func (r *Reader) putAside() {
	grown := r.buf
	if r.buf = nil; cap(r.spare) == ChunkBytes {
		r.buf, r.spare = r.spare[:ChunkBytes], nil
	}
	if ChunkBytes < cap(grown) && cap(grown) <= 2*ChunkBytes {
		r.spare = grown
	}
}

// stopReading ends this goroutine's reading. If a pause was lifted meanwhile, another
// goroutine continues.
func (c *Conn) stopReading(v readResult, heavy bool) {
	c.mu.Lock()
	defer c.Unlock()
	c.input.reading, c.input.heavy = false, heavy
	switch v {
	case readWait:
		c.rearm()
	case readPaused, readMore:
		c.wire().resetArm() // more may have arrived already
		c.Resume(0)
	}
}

// endInput handles the end of the client's input.
func (c *Conn) endInput(err error) {
	c.mu.Lock()
	last := c.state.Load() == finishing && c.output.pending > 0 && errors.Is(err, io.EOF)
	c.input.eof = c.input.eof || last // write closes the connection after the last byte
	c.Unlock()
	if !last {
		c.user.ReadFailed(err)
	}
}
