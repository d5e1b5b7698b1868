package transport

import (
	"net"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/lockorder"
)

// Conn carries the bytes of one connection, from Open until its last goroutine has ended. Its
// zero value is ready for Open.
//
// Its lock guards every field whose comment does not say otherwise, and also the state that
// the User keeps for the connection. "Locked" in a comment means that the caller holds this
// lock.
type Conn struct {
	// Times has the timestamps of the last reads and writes. Any goroutine may read it.
	Times

	hub  *Hub // immutable, like user, after Open
	user User
	// The wire is stream, or socket if stream is nil. A parked stream lies on socket. socket is a
	// value, because most connections are idle sockets and a second allocation would cost memory.
	stream *stream
	socket socket

	mu     lockorder.Mutex[Conn]
	input  input
	output output
	state  atomic.Int32 // changes only under the lock, and only grows
	// refs counts the goroutines of the connection, plus one for the connection itself until it is
	// closed. When it becomes 0, the connection is freed, and refs stays below 0.
	refs int32
}

// freed is the value of Conn.refs after the last goroutine has ended.
const freed = -1 << 30

func (c *Conn) wire() wire {
	switch {
	case c.stream == nil:
		return c.socket.wire()
	case c.stream.parked != nil:
		return c.stream.parked
	}
	return c.stream
}

// The states of a Conn.
const (
	open      int32 = iota
	finishing       // output is still written, input is discarded
	closed          // goroutines end
)

// User handles the input of a Conn and appends its output.
type User interface {
	// Receive handles the packet at the beginning of b and returns its size. If the packet is
	// incomplete, Receive returns its size, or a lower bound of it, which is more than
	// len(b). Then it is called again with more bytes. b is valid during the call. Only one
	// goroutine at a time calls Receive, with its Reader.
	Receive(r *Reader, b []byte) (size int)
	// Handled says that Receive will not be called for a while, so that the User can finish
	// what it has left for the end of a read.
	Handled(r *Reader)
	// Written says that output was written, so that there is room for more. It is called
	// locked, and must unlock.
	Written()
	// ReadFailed says that no more input will arrive.
	ReadFailed(err error)
	// WriteFailed says that the client accepts no more output. Input that it sent before may
	// still be unread.
	WriteFailed(err error)
	// HoldsInput reports the size of the buffer in which the connection keeps unhandled
	// input. The goroutine that reads calls it.
	HoldsInput(bytes int)
	// HoldsOutput reports how many bytes of output wait because the client does not read them
	// at once, without those of AppendPayload. It is called locked.
	HoldsOutput(bytes int)
	// Ended is called once, in a goroutine of the connection, after Finish or Close.
	Ended()
	// Released is called once, as the last method: no goroutine of the connection is left.
	Released()
}

// Times holds timestamps in the form that Nanos returns; 0 means never.
type Times struct {
	// Heard is when bytes last arrived from the client.
	Heard atomic.Int64
	// Begun is when the first bytes of a packet arrived that is still incomplete.
	Begun atomic.Int64
	// Stuck is since when the client has read nothing although output waits.
	Stuck atomic.Int64
}

// Incoming is a connection that was just accepted: a net.Conn, or a *Socket.
type Incoming interface {
	RemoteAddr() net.Addr
	Close() error
}

// Open takes ownership of nc. Nothing is read before Resume.
func (c *Conn) Open(h *Hub, u User, nc Incoming) (err error) {
	c.hub, c.user, c.refs = h, u, 1
	c.stream, err = h.adopt(&c.socket, nc)
	return err
}

// Replace continues on nc, the connection below TLS or WebSocket, because only plain bytes
// follow. read was read from nc already. If the Conn was closed meanwhile, Replace closes nc.
func (c *Conn) Replace(nc net.Conn, read []byte) error {
	s, err := c.hub.adopt(&c.socket, nc)
	if err != nil {
		return err
	}
	c.Lock()
	late := c.state.Load() != open
	if !late {
		c.stream = s
		c.input.keep(read)
	}
	c.Unlock()
	switch {
	case late && s != nil:
		s.Close()
	case late:
		c.socket.wire().Close()
	}
	return nil
}

// RemoteAddr returns the address of the remote end.
func (c *Conn) RemoteAddr() net.Addr { return c.wire().RemoteAddr() }

// HasCloseHandshake reports whether both ends send a closing message, as with WebSocket. Finish
// sends that message, Close does not. Locked.
func (c *Conn) HasCloseHandshake() bool {
	if c.stream == nil {
		return false
	}
	p, ok := c.stream.Conn.(interface{ Parts() bool })
	return ok && p.Parts()
}

// LastArrival returns when bytes last arrived, in the form of Times. Unlike Heard, it counts the
// bytes of an incomplete TLS record. Locked.
func (c *Conn) LastArrival() int64 {
	heard := c.Heard.Load()
	if c.stream != nil {
		if s, ok := c.stream.Conn.(interface{ Arriving() time.Time }); ok {
			if at := s.Arriving(); !at.IsZero() {
				return max(heard, Nanos(at))
			}
		}
	}
	return heard
}

// Lock takes the lock of the connection.
func (c *Conn) Lock() { c.mu.Lock() }

// Unlock releases the lock, and then does the work that must not be done under it.
func (c *Conn) Unlock() {
	interrupt, free := c.input.mustInterrupt, c.refs == 0
	c.input.mustInterrupt = false
	switch {
	case free:
		c.refs = freed
	case interrupt:
		c.refs++ // otherwise the descriptor could be closed and reused before interrupt
	}
	wire := c.wire()
	c.mu.Unlock()
	if interrupt {
		wire.interrupt()
	}
	if interrupt && !free {
		c.Drop()
	}
	if free {
		wire.Close()
		c.input.unhandled = nil // a reference to the connection may still exist
		c.user.Released()
	}
}

// Freed reports whether the last goroutine has ended. Locked.
func (c *Conn) Freed() bool { return c.refs < 0 }

// Hold keeps the connection's resources until Release or Drop. Locked.
func (c *Conn) Hold() { c.refs++ }

// Release undoes Hold. Locked.
func (c *Conn) Release() { c.refs-- }

// Drop undoes Hold for a caller that does not hold the lock.
func (c *Conn) Drop() {
	c.mu.Lock()
	c.refs--
	c.Unlock()
}

// Spawn runs f as a goroutine of the connection. Locked.
func (c *Conn) Spawn(f func()) {
	c.refs++
	go func() {
		f()
		c.Drop()
	}()
}

// Finish writes the rest of the output, discards input, and then closes the connection.
// Locked.
func (c *Conn) Finish() {
	if c.state.Load() != open {
		return
	}
	c.state.Store(finishing)
	c.Spawn(c.user.Ended)
	c.scheduleFlush()
	c.Resume(c.Paused())
}

// Close ends the goroutines of the connection. The last one frees it. Locked.
func (c *Conn) Close() {
	switch c.state.Load() {
	case closed:
		return
	case open:
		c.Spawn(c.user.Ended)
	}
	c.state.Store(closed)
	c.output.discard()
	c.output.blocked, c.input.mustInterrupt = false, true
	c.refs--
}

// ready is called by the poller when the socket can be read or written. It handles a few packets
// inline, because waking another goroutine for them would cost more.
func (c *Conn) ready(read, write, last bool) {
	c.mu.Lock()
	if c.Freed() { // its descriptor may belong to another connection by now
		c.Unlock()
		return
	}
	c.wire().reported()
	if write && c.output.blocked && c.state.Load() != closed {
		c.output.blocked = false
		if !c.output.writing { // else the writer was about to wait, and goes on instead
			c.output.writing = true
			c.Spawn(c.write)
		}
	}
	if !read || !c.mayRead() {
		c.rearm()
		c.Unlock()
		return
	}
	c.input.reading = true
	if last { // no further event will come, so the next arm must report the remaining input
		c.wire().resetArm()
	}
	if c.input.unhandled != nil || c.input.heavy {
		c.Spawn(c.readOn)
		c.rearm()
		c.Unlock()
		return
	}
	c.refs++
	c.Unlock()
	c.read(true)
	c.Drop()
}

// rearm tells a non-blocking wire which events to wait for. Locked.
func (c *Conn) rearm() {
	if c.state.Load() != closed {
		c.wire().arm(c, c.mayRead(), c.output.blocked, c.input.heavy)
	}
}

// HungUp reports whether the client has closed the connection and left nothing unread.
// Locked.
func (c *Conn) HungUp() bool {
	return !c.input.reading && c.input.unhandled == nil && c.wire().hungUp()
}

// Quiet reports whether everything that has arrived is read and handled. Locked.
func (c *Conn) Quiet() bool {
	reads := c.input.reading && !c.wire().isReading()
	return c.Paused() == 0 && !reads && !c.wire().hasUnread()
}

func now() int64 { return Nanos(time.Now()) }

// epoch is any time of this process. Times are counted from it with the monotonic clock: if they
// followed the wall clock and that jumps, all clients would seem to be late.
var epoch = time.Now()

// Nanos returns t as a value of Times. t must be from time.Now.
func Nanos(t time.Time) int64 { return epoch.UnixNano() + int64(t.Sub(epoch)) }

// At returns the time of a value of Times. Only compare it with times from time.Now.
func At(nanos int64) time.Time { return epoch.Add(time.Duration(nanos - epoch.UnixNano())) }
